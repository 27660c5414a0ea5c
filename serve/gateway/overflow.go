package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/serve/mux"
)

const (
	// capacityWait is how long requests wait for the overflow pool to get a process of the size that they need.
	capacityWait = 20 * time.Second
	// shortageGap ends a shortage that no request has met for this long. The retries of a client thus share one wait.
	shortageGap = 5 * time.Second
)

// overflowDemand accumulates the demand for the overflow pool between two reports to the agent (OV2).
type overflowDemand struct {
	mu   sync.Mutex           // guards the fields below
	load *weirv1.OverflowLoad // nil without demand
	// shortages has the periods in which requests have lacked a process, by the memory that they need.
	shortages map[uint64]shortage
}

type shortage struct{ first, last time.Time }

// request records that a request needs the pool. memoryBytes is 0 if the size of its version is unknown.
func (o *overflowDemand) request(memoryBytes uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.load = &weirv1.OverflowLoad{MemoryBytes: max(memoryBytes, o.load.GetMemoryBytes())}
}

// lack records that the pool has no process for a version of this size, and returns for how long that has been so.
func (o *overflowDemand) lack(memoryBytes uint64, now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.shortages, func(_ uint64, s shortage) bool { return now.Sub(s.last) > shortageGap })
	s, isKnown := o.shortages[memoryBytes]
	if !isKnown {
		s.first = now
	}
	s.last = now
	o.shortages[memoryBytes] = s
	return now.Sub(s.first)
}

// report returns the demand since the last report, or nil.
func (o *overflowDemand) report() *weirv1.OverflowLoad {
	o.mu.Lock()
	defer o.mu.Unlock()
	load := o.load
	o.load = nil
	return load
}

// send is like dispatch, but continues with the overflow pool if the destination's processes refuse an undeployed version.
func (g *Gateway) send(ctx context.Context, t *table, d *destination, r *protocol.Request) *protocol.Answer {
	var memoryBytes uint64
	if !d.OnlyOverflow {
		a := g.dispatch(ctx, t, d, r)
		var isRefused bool
		if memoryBytes, isRefused = mux.NeededMemory(a); !isRefused {
			return a
		}
	}
	if d.Unverified { // The version of the request also has the caller's teams.
		r.Version = proto.CloneOf(r.Version)
		r.Version.NoProgram = false
	} else {
		r.Version = d.OverflowVersion
	}
	return g.overflow(ctx, r, memoryBytes)
}

// overflow sends a request to the overflow pool, and holds it while the leader starts or resizes the pool's process. The
// request does not count toward the load of any deployment.
func (g *Gateway) overflow(ctx context.Context, r *protocol.Request, memoryBytes uint64) *protocol.Answer {
	name := r.Deployment + "@" + r.Named
	for attempt := 1; ; attempt++ {
		changed := g.routes.changeChan()
		g.overflowDemand.request(memoryBytes)
		a := g.routes.table().overflow.forward(ctx, r)
		needed, isRefused := mux.NeededMemory(a)
		switch {
		case isRefused:
			memoryBytes = needed
			g.overflowDemand.request(memoryBytes)
		case a != nil:
			return a
		case errors.Is(ctx.Err(), context.Canceled):
			return protocol.Errorf(protocol.CodeClientGone, "the client disconnected").Response()
		case ctx.Err() != nil:
			return retryLater("%s: no response in time, probably because the version is still loading; retry", name)
		}
		if g.overflowDemand.lack(memoryBytes, time.Now()) > capacityWait {
			return noProcessResponse(name, memoryBytes)
		}
		select {
		case <-changed:
		case <-time.After(retryBackoff.Delay(attempt)):
		case <-ctx.Done():
		}
	}
}

// noProcessResponse rejects a request for which the overflow pool has not got a process.
func noProcessResponse(name string, memoryBytes uint64) *protocol.Answer {
	process := "a separate process"
	if memoryBytes > 0 {
		process = fmt.Sprintf("a separate process with more than %s of memory", humanize.Bytes(memoryBytes))
	}
	return protocol.Errorf(http.StatusInsufficientStorage,
		"%s: an undeployed version needs %s, but none became available within %v; check 'weir node ls', and free or add memory",
		name, process, capacityWait).Response()
}
