package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

func (f fault) String() string {
	text := fmt.Sprintf("%v at %v %d", f.kind, f.at, f.nth)
	if f.duration > 0 {
		text += fmt.Sprintf(" for %v", f.duration)
	}
	return text
}

// reach injects the faults that are planned for a point. p is the process that reached it, or nil for the coordinators.
func (w *world) reach(at point, p *process) {
	if p != nil && (p.dead || p.frozen > 0) {
		return // The rest of the current call counts as having run before the fault.
	}
	w.reached[at]++
	for i := range w.faults {
		f := &w.faults[i]
		isDue := f.nth == w.reached[at]
		if f.task != "" {
			isDue = p != nil && p.id == f.task && w.control.progress >= f.version
		}
		if f.at != at || f.fired || !isDue {
			continue
		}
		f.fired = true
		w.inject(*f, p)
	}
}

// inject injects a fault into p, or into a member of the gang if p is nil.
func (w *world) inject(f fault, p *process) {
	if p == nil {
		members := w.control.members()
		if len(members) == 0 {
			return
		}
		p = members[f.nth%len(members)]
	}
	w.lastFault = max(w.lastFault, w.now+f.duration)
	w.injected++
	switch f.kind {
	case crash:
		w.tracef("%s dies (%v)", p.id, f.at)
		p.kill()
		w.control.after(w.detectionTime(), func() { w.control.proposeLoss(p) })
	case freeze:
		w.tracef("%s freezes for %v (%v)", p.id, f.duration, f.at)
		p.freeze(f.duration)
	case outage:
		w.tracef("the coordinators have no quorum for %v (%v)", f.duration, f.at)
		w.control.leader.freeze(f.duration)
		w.after(f.duration, func() { w.tracef("the outage ends at version %d", w.control.progress) })
	case memoryPressure:
		if s := w.servers[p.id]; s != nil {
			s.doAfter(0, s.dropBackup)
		}
	case cut:
		if len(p.links) > 0 {
			l := p.links[f.nth%len(p.links)]
			w.tracef("the connection between %s and %s breaks (%v)", l.ends[0].id, l.ends[1].id, f.at)
			l.close()
		}
	case oneWay:
		w.failLink(f, p)
	case blackHole:
		w.tracef("%s receives no payload for %v (%v)", p.node, f.duration, f.at)
		w.blackHoles[p.node] = max(w.blackHoles[p.node], w.now+f.duration)
	case congestion:
		w.tracef("the link of %s is congested for %v (%v)", p.node, f.duration, f.at)
		w.congested[p.node] = max(w.congested[p.node], w.now+f.duration)
	case drain:
		w.control.after(0, func() { w.control.drain(p.node) })
	case preempt:
		w.control.after(0, w.control.preempt)
	case grow:
		w.control.after(0, func() { w.control.scale(1) })
	case shrink:
		w.control.after(0, func() { w.control.scale(-1) })
	}
}

// numFaults draws the number of planned faults; not all their points are reached. Some plans are short, so that a
// needlessly repeated step is not masked by other faults.
func numFaults(random *rand.Rand) int {
	if random.IntN(5) == 0 {
		return random.IntN(4)
	}
	return 8 + random.IntN(7)
}

// plan draws n faults. All points are equally likely, regardless of how often they are reached.
func plan(random *rand.Rand, n int) (faults []fault) {
	for range n {
		f := fault{at: point(random.IntN(int(numPoints)))}
		f.nth = 1 + random.IntN(max(typicalHits[f.at], 10))
		f.kind = drawKind(random)
		if f.kind == freeze || f.kind == outage {
			f.duration = time.Duration(1+random.IntN(30)) * time.Millisecond
			if random.IntN(3) == 0 {
				f.duration *= 5
			}
		}
		faults = append(faults, f)
	}
	return faults
}

// weights has the relative frequency of each kind. Link failures are drawn by planLinks.
var weights = [numKinds]int{crash: 8, freeze: 5, cut: 3, drain: 2, grow: 1, shrink: 1, memoryPressure: 1, outage: 1, preempt: 1}

func drawKind(random *rand.Rand) kind {
	total := 0
	for _, weight := range weights {
		total += weight
	}
	k := kind(0)
	for remaining := random.IntN(total); remaining >= weights[k]; k++ {
		remaining -= weights[k]
	}
	return k
}
