package gateway

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net/http"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/protocol"
	"github.com/weir-ml/weir/serve/traffic"
)

// assign says which side of a trial answers a request.
func assign(trial *weirv1.Trial, r *mux.Request) *traffic.Prediction {
	name, found := r.Key, r.Key != ""
	if !found && trial.GetBy() != "" {
		name, found = protocol.Key(r, trial.GetBy())
	}
	key := traffic.RandomKey(rand.Uint64())
	if found {
		key = traffic.NewKey(trial, name)
	}
	return &traffic.Prediction{Arm: traffic.Assign(trial, key), Key: key, Time: time.Now()}
}

// blamesCaller reports whether an answer says that the request is wrong.
func blamesCaller(a *mux.Answer) bool {
	return a.Code >= http.StatusBadRequest && a.Code < http.StatusInternalServerError && a.Code != http.StatusTooManyRequests && a.Code != protocol.CodeClientGone
}

// doubt asks the version in place about a request that the one on trial calls wrong. If it answers, the caller is right: the new version has
// failed, and the caller gets the answer of the old one. The key stays on its side, so that both have their shares.
func (g *Gateway) doubt(ctx context.Context, t *table, d *destination, r *mux.Request, p *traffic.Prediction, refusal *mux.Answer) *mux.Answer {
	tried := *r
	r.Version = d.Route.GetVersion()
	a := g.dispatch(ctx, t, d, r)
	if a.Code >= http.StatusBadRequest {
		r.Version = tried.Version
		return refusal
	}
	g.load.answered(d.Name, &tried, &mux.Answer{Code: http.StatusInternalServerError}, 0)
	p.Version = r.Version.GetVersion()
	r.Prediction = traffic.Sign(d.Route.GetTrial(), *p)
	return a
}

const (
	// maxShadows is how many copies may wait. Further ones are dropped: no caller ever waits for a copy.
	maxShadows    = 64
	shadowWorkers = 4
	// shadowTimeout is how long a copy may take.
	shadowTimeout = 10 * time.Second
)

// copied is a request that a version in the shadow gets after the caller has its answer.
type copied struct {
	destination *destination
	trial       *weirv1.Trial
	request     mux.Request
	control     feedback.Reply
}

// cast sends a copy to the version in the shadow, if there is room.
func (g *Gateway) cast(d *destination, trial *weirv1.Trial, r *mux.Request, a *mux.Answer, took time.Duration) {
	if len(g.shadows) == cap(g.shadows) {
		g.load.dropped(d.Name, &mux.Request{Version: trial.GetVersion(), Shadow: true})
		return
	}
	c := copied{destination: d, trial: trial, request: *r, control: reply(r, a, took)}
	c.request.Version, c.request.Shadow, c.request.Keep = trial.GetVersion(), true, false
	c.request.Body = bytes.Clone(r.Body) // The caller's is used again.
	select {
	case g.shadows <- c:
	default:
		g.load.dropped(d.Name, &c.request)
	}
}

// shadow asks versions in the shadow until ctx ends.
func (g *Gateway) shadow(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-g.shadows:
			asking, cancel := context.WithTimeout(ctx, shadowTimeout)
			began := time.Now()
			if p := c.destination.choose(nil); p != nil {
				if a, err := p.ask(asking, &c.request); err == nil {
					g.load.answered(c.destination.Name, &c.request, a, time.Since(began))
					g.journal.Compare(c.trial, c.control, reply(&c.request, a, time.Since(began)))
				}
			}
			cancel()
		}
	}
}

func reply(r *mux.Request, a *mux.Answer, took time.Duration) feedback.Reply {
	return feedback.Reply{
		Code: a.Code, GRPC: r.Protocol == mux.GRPC, ContentEncoding: a.Header.ContentEncoding, JSONBytes: a.Header.JSONBytes,
		Body: a.Body, Took: took,
	}
}
