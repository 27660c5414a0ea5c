package paramserver

import (
	"fmt"
	"sync"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// norms finds the norm of the gradient over all partitions. It belongs to a lineage and outlives the assignments within it, like the partitions.
type norms struct {
	mu   sync.Mutex // guards the fields below
	core *server.Norms
	// gang is the one that core was assigned last. It alone says who adds the parts up: a caller's may be older, and core has not collected for that.
	gang *gang
}

func (s *host) beginNorms(old, next *gang) {
	if old != nil && old.norms != nil && old.GetLineage() == next.GetLineage() {
		next.norms = old.norms
	} else {
		next.norms = &norms{core: server.NewNorms(len(next.Partitions))}
	}
	next.norms.mu.Lock()
	defer next.norms.mu.Unlock()
	next.norms.gang = next
	next.norms.core.Assign(leads(next.Gang, s.cfg.TaskID))
}

// tellNorms tells the parts of this server's partitions again: whoever added them up may be gone.
func (s *host) tellNorms(g *gang, woken *wakeList) error {
	if g.norms == nil {
		return nil
	}
	for _, index := range leads(g.Gang, s.cfg.TaskID) {
		p := g.partitions[index]
		p.mu.Lock()
		version, part := p.core.Norm()
		p.mu.Unlock()
		if version > 0 {
			if err := s.tellNorm(g, index, version, part, woken); err != nil {
				return err
			}
		}
	}
	return nil
}

// tellNorm takes the part of a partition of this server.
func (s *host) tellNorm(g *gang, index uint32, version uint64, part float64, woken *wakeList) error {
	return s.addNorm(g, woken, func(core *server.Norms, out *server.Out) { core.Add(version, index, part, 0, nil, out) })
}

// askNorm takes the part that another server tells, with its question for the total.
func (r *reader) askNorm(g *gang) error {
	h := &r.frame.Header
	if g.Followed && g.Partitions[0].Primary() != r.host.cfg.TaskID {
		return r.frames.Discard() // Partition 0 has moved. Its sender will hear of that, and tell the new primary.
	}
	if g.norms == nil || g.Partitions[0].Primary() != r.host.cfg.TaskID || h.Lineage != g.GetLineage() || h.Partition >= g.GetPartitions() {
		return fmt.Errorf("received a gradient norm for partition %d (training lineage %d), but this server does not aggregate that partition's norms", h.Partition, h.Lineage)
	}
	r.host.cfg.Faults.At(fault.NormReceived, h.Version)
	if err := r.frames.Discard(); err != nil {
		return err
	}
	return r.host.addNorm(g, &r.woken, func(core *server.Norms, out *server.Out) {
		core.Add(h.Version, h.Partition, h.Loss, r.conn.peer, h, out)
	})
}

// addNorm changes what is known of a round. If that was the last part, the server with partition 0 settles it, and all others ask that one.
func (s *host) addNorm(g *gang, woken *wakeList, add func(core *server.Norms, out *server.Out)) error {
	out := s.out()
	defer putBack(out)
	n := g.norms
	n.mu.Lock()
	g = n.gang
	add(n.core, out)
	version, parts, complete := n.core.Complete()
	var total float64
	first := g.Partitions[0].Primary()
	if complete && first == s.cfg.TaskID {
		total = server.Total(parts)
	} else if complete {
		for _, index := range leads(g.Gang, s.cfg.TaskID) {
			s.send(first, &wire.Header{
				Type: training.FrameNorm, Fence: g.fence, Lineage: g.GetLineage(), Version: version, Partition: index, Loss: parts[index], Request: uint64(index) + 1,
			})
		}
		complete = false
	}
	n.mu.Unlock()
	s.deliver(nil, g, out, woken)
	if !complete {
		return nil
	}
	return s.settleNorm(g, version, total, woken)
}

// settleNorm ends a round: this server's partitions make their next version.
func (s *host) settleNorm(g *gang, version uint64, total float64, woken *wakeList) error {
	out := s.out()
	defer putBack(out)
	n := g.norms
	n.mu.Lock()
	settled := n.core.Settle(version, total, out)
	n.mu.Unlock()
	s.deliver(nil, g, out, woken)
	if !settled {
		return nil
	}
	woken.wake()
	for _, p := range g.partitions {
		if err := s.call(p, woken, func(core *server.Partition, out *server.Out) error {
			err := core.Settle(version, total, out)
			if err == nil && core.Leads() && core.State() != nil && core.State().Version() == version {
				s.reachApplied(p, version)
			}
			return err
		}); err != nil {
			return err
		}
		woken.wake()
	}
	return nil
}
