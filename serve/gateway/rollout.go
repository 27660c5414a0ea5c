package gateway

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net/http"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
)

// assign picks the rollout arm for a request by its routing key, or at random if it has none.
func assign(rollout *weirv1.Trial, r *protocol.Request) *traffic.Prediction {
	name, found := r.Key, r.Key != ""
	if !found && rollout.GetBy() != "" {
		name, found = protocol.Key(r, rollout.GetBy())
	}
	key := traffic.RandomKey(rand.Uint64())
	if found {
		key = traffic.NewKey(rollout, name)
	}
	return &traffic.Prediction{Arm: traffic.Assign(rollout, key), Key: key, Time: time.Now()}
}

// isClientError reports whether a response rejects the request as invalid.
func isClientError(a *protocol.Answer) bool {
	is4xx := a.Code >= http.StatusBadRequest && a.Code < http.StatusInternalServerError
	return is4xx && a.Code != http.StatusTooManyRequests && a.Code != protocol.CodeClientGone
}

// fallBack takes a request that the candidate rejected as invalid and retries it on the current version. If the retry
// succeeds, the rejection counts as a failure of the candidate and the client gets the current version's response. The
// key stays in its arm, which preserves the traffic split.
func (g *Gateway) fallBack(
	ctx context.Context, t *table, d *destination, r *protocol.Request, p *traffic.Prediction, rejection *protocol.Answer,
) *protocol.Answer {
	original := *r
	r.Version = d.Route.GetVersion()
	a := g.dispatch(ctx, t, d, r)
	if a.Code >= http.StatusBadRequest {
		r.Version = original.Version
		return rejection
	}
	g.load.recordResponse(d.Name, &original, &protocol.Answer{Code: http.StatusInternalServerError}, 0)
	p.Version = r.Version.GetVersion()
	r.Prediction = traffic.Sign(d.Route.GetTrial(), *p)
	return a
}

const (
	// maxShadows bounds the queue of shadow requests. Further ones are dropped, so clients never wait for them.
	maxShadows    = 64
	shadowWorkers = 4
	// shadowTimeout bounds one shadow request.
	shadowTimeout = 10 * time.Second
)

// shadowRequest is a copy of a request for a shadow candidate, with the current version's response.
type shadowRequest struct {
	destination *destination
	rollout     *weirv1.Trial
	request     protocol.Request
	control     feedback.Response
}

// mirror queues a copy of a request for the shadow candidate, or drops it if the queue is full.
func (g *Gateway) mirror(d *destination, rollout *weirv1.Trial, r *protocol.Request, a *protocol.Answer, elapsed time.Duration) {
	if len(g.shadows) == cap(g.shadows) {
		g.load.recordDropped(d.Name, &protocol.Request{Version: rollout.GetVersion(), Shadow: true})
		return
	}
	c := shadowRequest{destination: d, rollout: rollout, request: *r, control: feedbackResponse(r, a, elapsed)}
	c.request.Version = rollout.GetVersion()
	c.request.Shadow = true
	c.request.Keep = false
	c.request.ReturnRecords = false
	c.request.Body = bytes.Clone(r.Body) // The original's buffer is reused.
	select {
	case g.shadows <- c:
	default:
		g.load.recordDropped(d.Name, &c.request)
	}
}

// runShadows sends queued copies to shadow candidates until ctx is done.
func (g *Gateway) runShadows(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-g.shadows:
			shadowCtx, cancel := context.WithTimeout(ctx, shadowTimeout)
			start := time.Now()
			if p := c.destination.choose(nil); p != nil {
				if a, err := p.forward(shadowCtx, &c.request); err == nil {
					g.load.recordResponse(c.destination.Name, &c.request, a, time.Since(start))
					g.journal.Compare(c.rollout, c.control, feedbackResponse(&c.request, a, time.Since(start)))
				}
			}
			cancel()
		}
	}
}

func feedbackResponse(r *protocol.Request, a *protocol.Answer, elapsed time.Duration) feedback.Response {
	return feedback.Response{
		Code: a.Code, GRPC: r.Protocol == protocol.GRPC, ContentEncoding: a.Header.ContentEncoding, JSONBytes: a.Header.JSONBytes,
		Body: a.Body, Took: elapsed,
	}
}
