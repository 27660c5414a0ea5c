package sim

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// addLocalNorm adds the partial norm of one of this server's partitions.
func (s *simServer) addLocalNorm(version uint64, partition uint32, part shard.NormTerm) {
	out := s.out(0)
	s.norms.Add(version, partition, part, 0, nil, out)
	s.sendNormResponses(out)
	s.settleComplete()
}

// addRemoteNorm adds a partial norm from another server.
func (s *simServer) addRemoteNorm(from *link, h wire.Header) {
	if s.norms == nil || h.Lineage != s.gang.GetLineage() {
		return
	}
	out := s.out(0)
	s.norms.Add(h.Version, h.Partition, shard.NormTerm{Rounded: h.Loss}, training.Peer(from.id), &h, out)
	s.sendNormResponses(out)
	s.settleComplete()
}

// sendNormResponses sends the responses of server.Norms.
func (s *simServer) sendNormResponses(out *server.Out) {
	for i := range out.Responses {
		resp := out.Responses[i]
		for _, l := range s.links {
			if l.id == uint64(resp.To) {
				s.respond(l, &reply{header: resp.Header})
			}
		}
	}
	out.Reset()
	s.outs = append(s.outs, out)
}

// settleComplete settles the round or forwards the partial norms, once all that this server collects have arrived.
func (s *simServer) settleComplete() {
	version, parts, ok := s.norms.Complete()
	if !ok {
		return
	}
	if s.gang.Partitions[0].Primary() == s.id {
		s.settle(version, server.Total(parts))
		return
	}
	s.sendNorms()
}

// settle ends a round and applies the pending updates of this server's partitions.
func (s *simServer) settle(version uint64, total float64) {
	out := s.out(0)
	known := s.norms.Settle(version, total, out)
	s.sendNormResponses(out)
	if !known {
		return
	}
	for _, p := range s.leads {
		s.call(int(p), afterSettle, func(part *server.Partition, out *server.Out) error { return part.Settle(version, total, out) })
	}
}

// restartNorms adds this server's partial norms again, because the previous collector may have failed.
func (s *simServer) restartNorms() {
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
	s.sendNormResponses(out)
	s.settleComplete()
	s.sendNorms()
}

// sendNorms sends this server's partial norms to the server with partition 0.
func (s *simServer) sendNorms() {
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
		h := wire.Header{
			Type: training.FrameNorm, Version: version, Partition: p, Lineage: s.gang.GetLineage(), Fence: training.FenceOf(s.gang.Fence),
			Loss: part.Rounded,
		}
		l := s.collector
		l.send(s.process, func() { collector.handleServerFrame(l, s.id, h, nil) })
	}
}
