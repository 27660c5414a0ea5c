package sim

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// measured takes the part that a partition of this server has in the norm of an update.
func (s *serverSide) measured(version uint64, partition uint32, part float64) {
	out := s.out(0)
	s.norms.Add(version, partition, part, 0, nil, out)
	s.tell(out)
	s.settleComplete()
}

// asked takes one from another server.
func (s *serverSide) asked(from *link, h wire.Header) {
	if s.norms == nil || h.Lineage != s.gang.GetLineage() {
		return
	}
	out := s.out(0)
	s.norms.Add(h.Version, h.Partition, h.Loss, training.Peer(from.number), &h, out)
	s.tell(out)
	s.settleComplete()
}

// tell sends the answers of Norms.
func (s *serverSide) tell(out *server.Out) {
	for i := range out.Answers {
		a := out.Answers[i]
		for _, l := range s.links {
			if l.number == uint64(a.To) {
				s.respond(l, &reply{header: a.Header})
			}
		}
	}
	out.Reset()
	s.outs = append(s.outs, out)
}

// settleComplete goes on when all parts are there that this server collects.
func (s *serverSide) settleComplete() {
	version, parts, ok := s.norms.Complete()
	if !ok {
		return
	}
	if s.gang.Partitions[0].Primary() == s.id {
		s.settle(version, server.Total(parts))
		return
	}
	s.tellNorms()
}

// settle ends a round: the partitions of this server make their next version.
func (s *serverSide) settle(version uint64, total float64) {
	out := s.out(0)
	known := s.norms.Settle(version, total, out)
	s.tell(out)
	if !known {
		return
	}
	for _, p := range s.leads {
		s.call(int(p), afterSettle, func(part *server.Partition, out *server.Out) error { return part.Settle(version, total, out) })
	}
}

// beginNorms tells the parts of this server's partitions again: whoever added them up may be gone.
func (s *serverSide) beginNorms() {
	if s.model.clip == 0 {
		return
	}
	s.norms.Assign(s.leads)
	out := s.out(0)
	for _, p := range s.leads {
		if version, part := s.partitions[p].Norm(); version > 0 {
			s.norms.Add(version, p, part, 0, nil, out)
		}
	}
	s.tell(out)
	s.settleComplete()
	s.tellNorms()
}

// tellNorms sends the parts of this server to the one with partition 0.
func (s *serverSide) tellNorms() {
	if s.gang == nil || s.norms == nil || s.model.clip == 0 || s.dead {
		return
	}
	collector := s.servers[s.gang.Partitions[0].Primary()]
	if collector == nil || collector == s {
		return
	}
	if s.collector == nil || s.collector.other(s.process) != collector.process {
		s.collector = s.connect(s.process, collector.process)
	}
	for _, p := range s.leads {
		version, part := s.partitions[p].Norm()
		if version == 0 {
			continue
		}
		h := wire.Header{Type: training.FrameNorm, Version: version, Partition: p, Lineage: s.gang.GetLineage(), Fence: training.FenceOf(s.gang.Fence), Loss: part}
		l := s.collector
		l.send(s.process, func() { collector.update(l, s.id, h, nil) })
	}
}
