package fault

import (
	"slices"
	"time"
)

// tracer tracks the timing of versions at a continuously traced point.
type tracer struct {
	last         Event
	unlogged     bool // last has not been logged
	maxVersion   uint64
	replaying    bool          // a version was repeated, and none above highest has followed
	meanInterval time.Duration // moving average of the time between versions
}

// observe records a visit to the point and reports whether to log it: on the first visit, after a long pause, for a
// repeated version, and for the first new version after repeated ones.
func (t *tracer) observe(e Event) bool {
	isFirst := t.last.At.IsZero()
	e.Since, e.Before = t.last.At, t.last.Version
	shouldLog := isFirst || e.Version <= e.Before || (t.replaying && e.Version > t.maxVersion)
	if !isFirst {
		gap := e.At.Sub(e.Since)
		shouldLog = shouldLog || gap >= max(e.Fault.For, t.meanInterval+t.meanInterval/2)
		// Cap the gap at twice the average, so that one fault does not mask the next.
		t.meanInterval += (min(gap, max(2*t.meanInterval, e.Fault.For)) - t.meanInterval) / 8
		t.replaying = e.Version <= t.maxVersion
	}
	t.last = e
	t.unlogged = !shouldLog
	t.maxVersion = max(t.maxVersion, e.Version)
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
	e := Event{At: p.env.Now(), Fault: p.faults[i], Version: version}
	if e.Fault.For == 0 {
		p.faults = slices.Delete(p.faults, i, i+1)
		p.env.Write(e.String())
	} else if p.tracer.observe(e) {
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
