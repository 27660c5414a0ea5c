package fault

import (
	"slices"
	"time"
)

// tracer tracks the timing of versions at a continuously traced point.
type tracer struct {
	last      Event
	unlogged  bool // last has not been logged
	highest   uint64
	replaying bool          // a version was repeated, and none above highest has followed
	average   time.Duration // moving average of the time between versions
}

// observe records a visit to the point and reports whether to log it: on the first visit, after a long pause, for a
// repeated version, and for the first new version after repeated ones.
func (p *tracer) observe(h Event) bool {
	first := p.last.At.IsZero()
	h.Since, h.Before = p.last.At, p.last.Version
	shouldLog := first || h.Version <= h.Before || p.replaying && h.Version > p.highest
	if !first {
		pause := h.At.Sub(h.Since)
		shouldLog = shouldLog || pause >= max(h.Fault.For, p.average+p.average/2)
		// Cap the pause at twice the average, so that one fault does not mask the next.
		p.average += (min(pause, max(2*p.average, h.Fault.For)) - p.average) / 8
		p.replaying = h.Version <= p.highest
	}
	p.last, p.unlogged, p.highest = h, !shouldLog, max(p.highest, h.Version)
	return shouldLog
}

// trace logs an event if the point is traced and this visit is the first or is unusual.
func (p *Plan) trace(point Point, version uint64) {
	version = p.resolveVersion(version)
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.faults, func(f Fault) bool { return f.Kind == Trace && f.Point == point && version >= f.Version })
	if i < 0 {
		return
	}
	h := Event{At: p.env.Now(), Fault: p.faults[i], Version: version}
	if h.Fault.For == 0 {
		p.faults = slices.Delete(p.faults, i, i+1)
		p.env.Write(h.String())
	} else if p.tracer.observe(h) {
		p.env.Write(p.tracer.last.String())
	}
}

// Conclude is called after the final version. It logs that version, which shows a log reader that no pause preceded it.
func (p *Plan) Conclude() {
	if p.Planned() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.flushTrace()
	}
}

// flushTrace logs the latest visit if it has not been logged. p.mu must be held.
func (p *Plan) flushTrace() {
	if p.tracer.unlogged {
		p.tracer.unlogged = false
		p.env.Write(p.tracer.last.String())
	}
}
