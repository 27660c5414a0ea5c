package gateway

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
)

const (
	// limitTime is how long a window keeps its limit after the last rejection. In that time, a process works off a full queue.
	limitTime = 250 * time.Millisecond
	// probeInterval is the number of requests that must be served for the limit to grow by one request.
	probeInterval = 16
	// shortDeadline is a threshold on a request's remaining time. Below it, a process may reject the request even if the
	// queue is not full.
	shortDeadline = time.Second
)

// window limits the bytes of the large requests that are in flight to one version of a destination (X10). It has no limit
// until the processes reject a request as overloaded. The limit is then set below the load at the time of the rejection
// and grows slowly, until nothing has been rejected for limitTime. The zero value is ready to use, and its methods are
// safe for concurrent use.
type window struct {
	mu       sync.Mutex // guards the fields below
	inFlight int64
	limit    int64
	expires  time.Time
}

// rejects reports whether enter would fail.
func (w *window) rejects(size int64, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.exceeds(size, now)
}

// exceeds reports whether a request would exceed the limit, and if so, prolongs the limit. An empty window takes any
// request. The caller holds mu.
func (w *window) exceeds(size int64, now time.Time) bool {
	if w.inFlight == 0 || w.inFlight+size <= w.limit || !now.Before(w.expires) {
		return false
	}
	w.expires = now.Add(limitTime)
	return true
}

// enter adds a request if it fits, and reports whether it did. The caller must then call leave.
func (w *window) enter(size int64, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.exceeds(size, now) {
		return false
	}
	w.inFlight += size
	return true
}

// leave removes a request, and sets the limit if the request met an overload.
func (w *window) leave(size int64, overloaded bool, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if overloaded {
		w.limit, w.expires = w.inFlight-size/2, now.Add(limitTime)
	} else {
		w.limit += size / probeInterval
	}
	w.inFlight -= size
}

// shed rejects a request based on its headers alone, if forward would reject it and dispatch would not hold it. It
// implements front.Config.Shed.
func (g *Gateway) shed(r *protocol.Request, size int64) *protocol.Answer {
	t := g.routes.table()
	if t == nil {
		return nil
	}
	d, err := t.find(r)
	if err != nil || !r.Visitor.Sees(d.Teams...) || !d.window.rejects(size, time.Now()) || d.mayScaleUp() {
		return nil
	}
	version := d.Version
	if version == nil {
		if rollout := d.Route.GetTrial(); rollout.GetReady() && !rollout.GetShadow() { // The body may choose the version.
			return nil
		}
		version = d.Route.GetVersion()
	}
	r.Version = version
	a := g.overloaded(r)
	g.load.enter(d.Name).leave()
	g.load.recordResponse(d.Name, r, a, 0)
	g.metrics.record(r, a, 0)
	return a
}

// forward sends a request to the destination's processes, unless it is large and they have no capacity for it.
func (g *Gateway) forward(ctx context.Context, d *destination, r *protocol.Request) *protocol.Answer {
	size := int64(len(r.Body))
	if size <= mux.SmallBytes || !r.IsPrediction() {
		return d.forward(ctx, r)
	}
	w := &d.window
	if d.Version == nil && r.Version.GetVersion() != d.Route.GetVersion().GetVersion() {
		w = &d.candidateWindow
	}
	if !w.enter(size, time.Now()) {
		return g.overloaded(r)
	}
	a := d.forward(ctx, r)
	w.leave(size, isOverload(ctx, r, a), time.Now())
	return a
}

// isOverload reports whether a response shows that other large requests would be rejected too. A rejection does not show
// this if the request had a short deadline, or if it was an explanation or a search, which have their own queues (Z4). a
// may be nil.
func isOverload(ctx context.Context, r *protocol.Request, a *protocol.Answer) bool {
	if a == nil || !a.Untouched || a.Code != http.StatusTooManyRequests {
		return false
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < shortDeadline {
		return false
	}
	return !protocol.MayExplain(r, maxBodyBytes) && !protocol.MayRank(r, maxBodyBytes)
}

// maxBodyBytes bounds a request, before and after decompression.
const maxBodyBytes = 16 << 20

// overloaded counts a request as shed, and returns the response that a process would have sent.
func (g *Gateway) overloaded(r *protocol.Request) *protocol.Answer {
	g.metrics.recordShed(r)
	a := protocol.ErrOverloaded.Response()
	a.Untouched, a.RetryAfter = true, 1
	return a
}
