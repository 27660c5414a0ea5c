package paramserver

import (
	"slices"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// handleWithFaults is handle with fault injection points at every stage of a frame.
func (s *host) handleWithFaults(p *partition, f *server.Frame, wakeups *wakeList) error {
	h, faults := f.Header, s.cfg.Faults
	s.meter.BeginWork()
	defer s.meter.EndWork()
	out := s.getOut()
	defer putOut(out)
	if h.Type == training.FramePull && !p.hasTables {
		faults.At(fault.PullReceived, h.Version)
	}
	if h.Type == training.FrameOffer {
		faults.At(fault.OfferReceived, h.Version)
	}
	if h.Type == training.FramePush {
		p.mu.Lock()
		last := completesStep(p.core, &h)
		p.mu.Unlock()
		if last {
			faults.At(fault.Reduced, h.Version)
		}
	}
	p.mu.Lock()
	err := p.core.Handle(f, out)
	g, state := p.gang, p.core.State()
	advanced := state != nil && state.Version() > h.Version
	p.mu.Unlock()
	switch {
	case h.Type != training.FramePush:
	case advanced:
		s.reachApplied(p, h.Version+1)
	default:
		faults.At(fault.PushCounted, h.Version)
	}
	return s.finishCall(p, g, out, wakeups, err)
}

// reachApplied passes the fault points after a partition has produced a version.
func (s *host) reachApplied(p *partition, version uint64) {
	if p.hasTables {
		s.cfg.Faults.At(fault.RowsChanged, version)
	}
	s.cfg.Faults.At(fault.Applied, version)
}

// reachPulled passes the fault points after a pull's response is sent. The pull may have arrived in an earlier call.
func (s *host) reachPulled(p *partition, out *server.Out, wakeups *wakeList) {
	i := slices.IndexFunc(out.Responses, func(resp server.Response) bool { return resp.Header.Type == training.FrameValues })
	if i < 0 {
		return
	}
	wakeups.wake()
	s.cfg.Faults.At(fault.Pulled, out.Responses[i].Header.Version)
	if p.hasTables {
		s.cfg.Faults.At(fault.RowsRead, out.Responses[i].Header.Version)
	}
}

// completesStep reports whether a push is the last one of its training step.
func completesStep(core *server.Partition, h *wire.Header) bool {
	if core.State() == nil || !core.Leads() {
		return false
	}
	missing := core.State().Missing(h.Version)
	return len(missing) > 0 && slices.Min(missing) >= h.Lo && slices.Max(missing) < h.Hi
}

// publishedVersion returns the version that a call has published, if any.
func publishedVersion(out *server.Out) (version uint64, ok bool) {
	for i := range out.Events {
		if out.Events[i].Kind == server.Published {
			return out.Events[i].Version, true
		}
	}
	return 0, false
}

// faultPointAfter returns the fault point that is reached once a frame is sent to another server.
func faultPointAfter(h *wire.Header) fault.Point {
	switch h.Type {
	case training.FrameSum, training.FrameRowSums:
		return fault.UpdateHalfSent
	case training.FrameUpdate:
		return fault.UpdateSent
	case training.FrameNorm:
		return fault.NormSent
	}
	return ""
}
