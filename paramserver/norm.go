package paramserver

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel/cores"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// norms guards the computation of the global gradient norm (P4). Like the partitions, it persists across the
// assignments of a lineage.
type norms struct {
	mu   sync.Mutex // guards the fields below
	core *server.Norms
	// gang is the assignment for which core collects partial norms. Only this field determines the collector. A caller's
	// gang may be older, and using it could mistake a partial sum for the total.
	gang *gang
}

func (s *host) assignNorms(old, next *gang) {
	if old != nil && old.norms != nil && old.GetLineage() == next.GetLineage() {
		next.norms = old.norms
	} else {
		next.norms = &norms{core: server.NewNorms(len(next.Partitions))}
	}
	next.norms.mu.Lock()
	defer next.norms.mu.Unlock()
	next.norms.gang = next
	next.norms.core.Assign(primaryPartitions(next.Gang, s.cfg.TaskID))
}

// resendNorms submits this server's partial norms again, because the previous collector may have failed.
func (s *host) resendNorms(g *gang, wakeups *wakeList) error {
	if g.norms == nil {
		return nil
	}
	for _, index := range primaryPartitions(g.Gang, s.cfg.TaskID) {
		p := g.partitions[index]
		p.mu.Lock()
		version, part := p.core.Norm()
		p.mu.Unlock()
		if version > 0 {
			if err := s.addLocalNorm(g, index, version, part, wakeups); err != nil {
				return err
			}
		}
	}
	return nil
}

// addLocalNorm adds the partial norm of one of this server's partitions.
func (s *host) addLocalNorm(g *gang, index uint32, version uint64, part shard.NormTerm, wakeups *wakeList) error {
	return s.addNorm(g, wakeups, func(core *server.Norms, out *server.Out) { core.Add(version, index, part, 0, nil, out) })
}

// handleNorm handles another server's partial norm, which is also its request for the total.
func (r *reader) handleNorm(g *gang) error {
	h := &r.frame.Header
	if g.Replicated && g.Partitions[0].Primary() != r.host.cfg.TaskID {
		return r.frames.Discard() // Partition 0 has moved. The sender will resend when it gets the assignment.
	}
	if g.norms == nil || g.Partitions[0].Primary() != r.host.cfg.TaskID || h.Lineage != g.GetLineage() || h.Partition >= g.GetPartitions() {
		return fmt.Errorf("received a gradient norm for partition %d (training lineage %d), but this server does not aggregate that partition's norms",
			h.Partition, h.Lineage)
	}
	r.host.cfg.Faults.At(fault.NormReceived, h.Version)
	if h.PayloadBytes != 0 && h.PayloadBytes != shard.ExactBytes {
		return fmt.Errorf("%w: invalid gradient norm size: %d bytes for partition %d", wire.ErrCorrupt, h.PayloadBytes, h.Partition)
	}
	exact := make([]byte, h.PayloadBytes)
	if err := r.frames.Payload(exact); err != nil {
		return err
	}
	return r.host.addNorm(g, &r.wakeups, func(core *server.Norms, out *server.Out) {
		core.Add(h.Version, h.Partition, shard.NormTerm{Rounded: h.Loss, Exact: string(exact)}, r.conn.peer, h, out)
	})
}

// addNorm applies add to the current round. Once the round is complete, the server with partition 0 settles it, and any
// other server forwards its partial norms there.
func (s *host) addNorm(g *gang, wakeups *wakeList, add func(core *server.Norms, out *server.Out)) error {
	out := s.getOut()
	defer putOut(out)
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
		for _, index := range primaryPartitions(g.Gang, s.cfg.TaskID) {
			s.send(first, &wire.Header{
				Type: training.FrameNorm, Fence: g.fence, Lineage: g.GetLineage(), Version: version,
				Partition: index, Loss: parts[index].Rounded, Request: uint64(index) + 1,
			}, []byte(parts[index].Exact))
		}
		complete = false
	}
	n.mu.Unlock()
	s.deliver(nil, g, out, wakeups)
	if !complete {
		return nil
	}
	return s.settleNorm(g, version, total, wakeups)
}

// settleNorm ends a round and applies the pending updates of this server's partitions.
func (s *host) settleNorm(g *gang, version uint64, total float64, wakeups *wakeList) error {
	out := s.getOut()
	defer putOut(out)
	n := g.norms
	n.mu.Lock()
	settled := n.core.Settle(version, total, out)
	n.mu.Unlock()
	s.deliver(nil, g, out, wakeups)
	if !settled {
		return nil
	}
	wakeups.wake()
	defer s.meter.End(s.meter.Begin(timing.Update))
	values := 0
	for _, p := range g.partitions {
		values += p.length
	}
	if threads := cores.For(len(g.partitions), values); threads > 1 {
		partitions := slices.Collect(maps.Values(g.partitions))
		errs := make([]error, len(partitions))
		cores.Each(threads, len(partitions), func(_, i int) { errs[i] = s.settle(partitions[i], version, total, new(wakeList)) })
		return cmp.Or(errs...)
	}
	for _, p := range g.partitions {
		if err := s.settle(p, version, total, wakeups); err != nil {
			return err
		}
	}
	return nil
}

// settle applies the update of a partition that waits for the global norm, and sends the responses.
func (s *host) settle(p *partition, version uint64, total float64, wakeups *wakeList) error {
	defer wakeups.wake()
	return s.withPartition(p, wakeups, func(core *server.Partition, out *server.Out) error {
		err := core.Settle(version, total, out)
		if err == nil && core.Leads() && core.State() != nil && core.State().Version() == version {
			s.reachApplied(p, version)
		}
		return err
	})
}
