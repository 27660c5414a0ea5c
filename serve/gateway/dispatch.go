package gateway

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

const (
	// maxRefusals is how many processes may refuse a request before the caller hears of it.
	maxRefusals = 3
	// A request that no process answers is tried again after a pause, which doubles, and whenever there is a new table.
	firstPause = 20 * time.Millisecond
	lastPause  = 500 * time.Millisecond
	// growTime is how long a deployment may take to get more replicas.
	growTime = 8 * time.Second
)

// dispatch asks processes until one answers. A prediction has no effects, so it can be asked again wherever a process breaks. While there
// is none, because the deployment had nothing to do or its processes are replaced, the request waits as long as its caller. It also waits,
// for some seconds, while all are busy and the deployment may get more of them.
func (g *Gateway) dispatch(ctx context.Context, t *table, d *destination, r *mux.Request) *mux.Answer {
	entered := g.load.enter(d.Name)
	defer entered.leave()
	pause := firstPause
	growing := time.Now().Add(growTime)
	for {
		a := d.ask(ctx, r)
		if a != nil && a.Untouched && a.Code == http.StatusTooManyRequests && d.grows() && time.Now().Before(growing) {
			a = nil
		}
		if a != nil {
			entered.computed(a.Took)
			return a
		}
		if ctx.Err() != nil {
			break
		}
		entered.wait()
		change := g.routes.change()
		if next := g.routes.table(); next != t {
			t = next
		} else {
			select {
			case <-change:
				t = g.routes.table()
			case <-time.After(pause):
				pause = min(2*pause, lastPause)
			case <-ctx.Done():
			}
		}
		entered.work()
		next, err := t.find(r)
		if err != nil {
			return protocol.Refuse(http.StatusNotFound, "%v", err).Answer()
		}
		d = next
		if r.Version == nil {
			r.Version = d.Route.GetVersion()
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return protocol.Refuse(protocol.CodeClientGone, "the client disconnected").Answer()
	}
	if len(d.processes) == 0 {
		return later("%s has no replica yet; try again", d.Name)
	}
	return later("%s: no replica responded in time; retry, or send fewer records per request", d.Name)
}

// grows reports whether more replicas than now may answer soon: since there may be more, or since some that are wished still begin. Those that
// have just begun count as well, as they have much to do that has waited for them.
func (d *destination) grows() bool {
	most, wished := d.Route.GetMostReplicas(), d.Route.GetReplicas()
	if most == 0 {
		return false
	}
	return most > wished || int(wished) > len(d.processes) ||
		slices.ContainsFunc(d.processes[:d.holders], (*process).isNew)
}

// ask asks one process after the other. It returns nil if none has answered.
func (d *destination) ask(ctx context.Context, r *mux.Request) *mux.Answer {
	var triedSpace [4]*process
	tried := triedSpace[:0]
	var refusal *mux.Answer
	refusals := 0
	for ctx.Err() == nil && len(tried) < len(d.processes) {
		p := d.choose(tried)
		if p == nil {
			break
		}
		a, err := p.ask(ctx, r)
		if err == nil && !a.Untouched {
			return a
		}
		if err == nil {
			refusal = a
			if refusals++; refusals == maxRefusals || a.Code == http.StatusTooManyRequests && len(tried)+1 >= d.holders {
				break // The others do not have the model, and would only load it for want of a better one.
			}
		}
		tried = append(tried, p)
	}
	return refusal
}
