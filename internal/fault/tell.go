package fault

import (
	"slices"
	"time"
)

// pace is how versions have followed each other at a point.
type pace struct {
	last    Happened
	untold  bool // last was not worth a line
	highest uint64
	behind  bool          // a version came again, and none above highest since
	usual   time.Duration // between two versions: a moving average
}

// next notes that the point was reached, and reports whether that is worth a line: the first time, after a long pause, when a version comes again, and
// when the first new one follows.
func (p *pace) next(h Happened) bool {
	first := p.last.At.IsZero()
	h.Since, h.Before = p.last.At, p.last.Version
	worth := first || h.Version <= h.Before || p.behind && h.Version > p.highest
	if !first {
		pause := h.At.Sub(h.Since)
		worth = worth || pause >= max(h.Fault.For, p.usual+p.usual/2)
		// A pause counts as twice the usual at most, so that one fault does not hide the next.
		p.usual += (min(pause, max(2*p.usual, h.Fault.For)) - p.usual) / 8
		p.behind = h.Version <= p.highest
	}
	p.last, p.untold, p.highest = h, !worth, max(p.highest, h.Version)
	return worth
}

// tell writes a line if the point is to be told, and was reached in an unusual way.
func (p *Plan) tell(point Point, version uint64) {
	version = p.known(version)
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.faults, func(f Fault) bool { return f.Kind == Tell && f.Point == point && version >= f.Version })
	if i < 0 {
		return
	}
	h := Happened{At: p.world.Now(), Fault: p.faults[i], Version: version}
	if h.Fault.For == 0 {
		p.faults = slices.Delete(p.faults, i, i+1)
		p.world.Write(h.String())
	} else if p.pace.next(h) {
		p.world.Write(p.pace.last.String())
	}
}

// Conclude is called when no version follows. It tells of the last one, so that a reader knows that there was no pause before.
func (p *Plan) Conclude() {
	if p.Planned() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.tellLast()
	}
}

// tellLast writes the newest version if that was not told. p.mu is held.
func (p *Plan) tellLast() {
	if p.pace.untold {
		p.pace.untold = false
		p.world.Write(p.pace.last.String())
	}
}
