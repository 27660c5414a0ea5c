package paramserver

import (
	"fmt"
	"slices"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// activations guards the relay for model-parallel activations. Like the partitions, it persists across the assignments
// of a lineage.
type activations struct {
	mu   sync.Mutex // guards core
	core *server.Activations
}

// assignActivations carries the relay over to the next gang. If the relaying servers change, it refuses the waiting
// requests, because their parts may now be posted elsewhere.
func (s *host) assignActivations(old, next *gang, wakeups *wakeList) {
	if old == nil || old.activations == nil || old.GetLineage() != next.GetLineage() {
		next.activations = &activations{core: server.NewActivations(int64(tieBytes(s.spec)))}
		return
	}
	next.activations = old.activations
	if !next.Replicated || !slices.Equal(relayServers(old.Assignment), relayServers(next.Assignment)) {
		s.refuseActivations(old, next, wakeups)
	}
}

func (s *host) refuseActivations(old, next *gang, wakeups *wakeList) {
	out := s.getOut()
	defer putOut(out)
	old.activations.mu.Lock()
	old.activations.core.Assign(next.fence, out)
	old.activations.mu.Unlock()
	s.deliver(nil, next, out, wakeups)
}

// handleActivation handles FramePost and FrameFetch.
func (r *reader) handleActivation(g *gang) error {
	h := &r.frame.Header
	if g.activations == nil || h.Lineage != g.GetLineage() {
		return fmt.Errorf("received unexpected activations: this server does not relay activations for training lineage %d", h.Lineage)
	}
	r.frame.Payload = server.Payload{}
	if h.Type == training.FramePost {
		r.frame.Payload.Bytes = make([]byte, h.PayloadBytes)
		if err := r.frames.Payload(r.frame.Payload.Bytes); err != nil {
			return err
		}
		r.host.cfg.Faults.At(fault.ActivationPosted, h.Version)
	} else if err := r.frames.Discard(); err != nil {
		return err
	}
	out := r.host.getOut()
	defer putOut(out)
	g.activations.mu.Lock()
	err := g.activations.core.Handle(&r.frame, out)
	g.activations.mu.Unlock()
	r.host.deliver(nil, r.host.currentGang(g), out, &r.wakeups)
	if err != nil {
		return permanentError{g.nameSuspects(err)}
	}
	if h.Type == training.FrameFetch {
		r.host.cfg.Faults.At(fault.ActivationTaken, h.Version)
	}
	return nil
}

// relayServers returns the servers that relay activations. A model group selects one by its replica index.
func relayServers(a *weirv1.Assignment) (tasks []string) {
	for _, server := range a.GetServers() {
		if len(server.GetIndices()) > 0 {
			tasks = append(tasks, server.GetTaskId())
		}
	}
	return tasks
}
