package schedule

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Depth specifies how much of the queue a pass examines.
type Depth int

const (
	// Quick is the depth of the pass after a change. If more than QuickGangs gangs wait, it skips those that are
	// certain to keep waiting.
	Quick Depth = iota
	// Full examines the whole queue.
	Full
)

const (
	// QuickGangs is the number of gangs that a quick pass tries to place, plus one for each member with waiting gangs. If
	// several gangs of a cohort do not start, only the first counts.
	QuickGangs = 1000
	// quickVisits limits the gangs that a quick pass visits, including those that wait for a limit or a start time.
	quickVisits = 20_000
	// quickWork and fullWork are budgets of visits to nodes and allocations. A pass that exceeds its budget ends if it
	// has made a decision, and otherwise stops searching for victims. A million visits take about 10 ms.
	quickWork, fullWork = 1_500_000, 30_000_000
	// maxPlacements bounds a plan, which becomes a single log entry. A gang that is larger is still placed.
	maxPlacements = 4096
	// stallTimeout is how long a step may hold resources while it waits for more (QU5).
	stallTimeout = 2 * time.Second
)

// Plan is the result of a pass. It is deeply immutable and safe for concurrent use.
type Plan struct {
	// Placements holds the placements of the Started gangs, in the same order.
	Placements []*weirv1.Placement
	Started    []*Gang
	// Preemptions free resources for gangs that start in a later plan.
	Preemptions []Preemption
	// Waiting lists the gangs that do not start, in queue order. It omits spare workers.
	Waiting []Waiting
	// Changed lists the keys of the gangs whose wait cause has changed.
	Changed []string
	// Partial is set if the pass skipped gangs or stopped before the end of the queue, so that Waiting is incomplete.
	// Inconclusive is set if it stopped, or skipped a search. Another pass may then find more to do.
	Partial, Inconclusive bool
	// WakeAt is the next time at which the plan may change without any event, or zero if there is none.
	WakeAt time.Time

	now        time.Time
	cluster    *cluster
	unredacted bool
	// quarantined is a copy of Queue.quarantined.
	quarantined []Node
}

// Waiting describes a gang that does not start.
type Waiting struct {
	*Gang
	Cause weirv1.WaitCause
	Tier  Tier
	// Priority is the effective priority, which may be lower than the requested one.
	Priority weirv1.Priority
	// Pinned is set if capacity has been held for the gang. Fair share then moves no other gang ahead of it.
	Pinned bool
	// Reservation is the gang's own reservation or, with WAIT_CAUSE_TURN, the one that blocks it.
	Reservation *Reservation

	violation violation
	shape     *shape
	nodes     []int32 // the nodes of its class
	// deniedVictims is set if the gang lacks the permission to preempt lower-priority work that other teams are running.
	deniedVictims bool
}

// pass is the state of one scheduling pass. It modifies only a snapshot of the cluster, and the per-pass fields of
// accounts, shapes, classes and cohorts.
type pass struct {
	*Queue
	*cluster
	plan *Plan
	now  time.Time
	// The budgets of the pass.
	gangsLeft, visitsLeft, maxWork int
	// stopped is set once the pass considers no more gangs.
	stopped bool

	// skips is set if the pass may skip refused cohorts, and hasSkipped once it has.
	skips, hasSkipped bool
	// outOfTurn lists the pinned and overdue gangs that were considered, by line. It is nil unless skips is set.
	outOfTurn map[*gangQueue][]*entry
	// charged is set whenever a gang is counted against limits and quotas.
	charged bool

	reservations []*nodeReservation // indexed by node; nil until the first reservation
	sim          *simulation
	// existing holds the allocations that predate the pass, and added holds those that the pass has created.
	existing allocSet
	added    []sortKey
	peers    map[string]map[Location]int // keyed by spread group
	// borrowed is the protected usage of all teams beyond their quotas. quotaBlocked marks the resources of which a
	// gang is waiting to borrow more.
	borrowed     amount
	quotaBlocked [numMeasures]bool
	preempted    map[*alloc]bool
	// elastic lists the elastic commands that have started in this pass, and growing lists those that request more
	// processes.
	elastic, growing []*entry
}

// Pass runs one scheduling pass and returns its plan. It also accounts for past usage, so it must be called after every
// change, even if no gang is waiting.
func (q *Queue) Pass(now time.Time, depth Depth) *Plan {
	q.numPasses++
	q.accrue(now, q.settings.halfLife)
	maps.DeleteFunc(q.shapes, func(_ string, s *shape) bool { return s.gangs == 0 })
	maps.DeleteFunc(q.classes, func(_ string, c *class) bool { return c.gangs == 0 })
	if len(q.shapes) == 0 {
		return &Plan{now: now}
	}
	p := &pass{
		Queue: q, cluster: q.cluster.snapshot(), now: now, gangsLeft: QuickGangs,
		visitsLeft: quickVisits, maxWork: quickWork, peers: make(map[string]map[Location]int),
	}
	p.plan = &Plan{now: now, cluster: p.cluster, quarantined: q.quarantined}
	p.existing.keys = q.keys
	if depth == Full {
		p.gangsLeft = math.MaxInt
		p.visitsLeft = math.MaxInt
		p.maxWork = fullWork
		p.plan.Waiting = make([]Waiting, 0, q.numWaiting)
	} else if q.numWaiting > QuickGangs {
		p.skips, p.outOfTurn = true, make(map[*gangQueue][]*entry)
		p.gangsLeft = p.gangsLeft + len(q.queued)
		p.visitsLeft = p.visitsLeft + 2*len(q.queued)
	}
	for _, c := range q.classes {
		c.least, c.open, c.head = c.least[:0], nil, nil
	}
	for _, s := range q.shapes {
		s.refusedFrom = -1
		s.displaceFailsFrom = unlimitedBorrow
		s.failedScopes = s.failedScopes[:0]
		s.blockerAt = -1
		for _, g := range s.groups {
			s.class.lowerLeast(g.perProcess)
		}
	}
	for _, t := range q.teams {
		for m := range steps {
			p.borrowed[m] += t.borrowed(m, 0)
		}
	}
	p.blockUnresponsive()
	p.candidates = q.cluster.candidates
	p.walk()
	p.resizeCommands()
	q.cluster.candidates, p.candidates = p.candidates, nil
	return p.plan
}

func (p *pass) wakeAt(at time.Time) {
	if p.plan.WakeAt.IsZero() || at.Before(p.plan.WakeAt) {
		p.plan.WakeAt = at
	}
}

// visit charges one gang to the budget and reports whether the pass may continue.
func (p *pass) visit() bool {
	decided := len(p.plan.Started)+len(p.plan.Preemptions) > 0
	if p.stopped || p.gangsLeft == 0 || p.visitsLeft == 0 || (decided && p.visits > p.maxWork) || len(p.plan.Placements) >= maxPlacements {
		p.stop()
		return false
	}
	p.visitsLeft--
	return true
}

func (p *pass) stop() { p.stopped, p.plan.Partial, p.plan.Inconclusive = true, true, true }

// consider starts a gang or records why it waits.
func (p *pass) consider(e *entry, tier Tier) {
	if !p.visit() {
		return
	}
	e.seen = p.numPasses
	if !e.Saved.IsZero() {
		p.growing = append(p.growing, e)
		return
	}
	c := e.cohort
	isRepeat := c != nil && c.seen == p.numPasses
	if c != nil && !isRepeat {
		c.seen, c.next = p.numPasses, 0
	}
	w := Waiting{Gang: e.Gang, Tier: tier, Priority: e.priority.priority(), shape: e.shape, nodes: e.shape.class.nodes}
	eligible := false // whether it can eventually start with the current nodes and limits
	switch {
	case e.NotBefore.After(p.now):
		w.Cause = weirv1.WaitCause_WAIT_CAUSE_PAUSE
		p.wakeAt(e.NotBefore)
	case !p.isPossible(e):
		w.Cause = weirv1.WaitCause_WAIT_CAUSE_NODES
	default:
		w.violation = p.checkLimits(e, e.needs)
		eligible = !w.violation.permanent
		if eligible && e.member != nil {
			part := e.needs.dominantShare(p.capacity)
			e.member.pendingShare += part
			e.member.team.pendingShare += part
		}
		if w.violation.cause != 0 {
			p.block(e, w.violation)
		} else if p.tryStart(e, &w) {
			p.gangsLeft--
			return
		} else if !isRepeat {
			p.gangsLeft--
		}
		w.Cause = cmp.Or(w.violation.cause, w.Cause)
	}
	if e.Kind != Spare {
		p.addWaiting(e, w, eligible)
	}
}

// addWaiting records in the plan that a gang does not start.
func (p *pass) addWaiting(e *entry, w Waiting, eligible bool) {
	// A gang does not age while it waits for its own user's limit.
	e.queue.updateFront(e, eligible && w.Cause != weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT, p.now)
	if due := e.queue.frontSince.Add(p.settings.maxWait); e.queue.front == e && due.After(p.now) {
		p.wakeAt(due)
	}
	isDemand := w.Cause == weirv1.WaitCause_WAIT_CAUSE_ROOM || w.Cause == weirv1.WaitCause_WAIT_CAUSE_TURN || w.Cause == weirv1.WaitCause_WAIT_CAUSE_QUOTA
	if e.member != nil && isDemand {
		for _, a := range e.member.accounts() {
			a.requested.add(e.needs, 1)
		}
	}
	if e.Kind == Stalled && w.Cause != weirv1.WaitCause_WAIT_CAUSE_PREEMPTION && w.Cause != weirv1.WaitCause_WAIT_CAUSE_PAUSE {
		p.preemptStalled(e)
	}
	if e.cause != w.Cause {
		e.cause, p.plan.Changed = w.Cause, append(p.plan.Changed, e.Key)
	}
	w.Pinned, w.deniedVictims = e.pinned, p.isDeniedVictims(e, w.Tier)
	p.plan.Waiting = append(p.plan.Waiting, w)
}

// isPossible reports whether a gang fits once all runs have finished. For a gang that needs exclusive nodes, it also
// sets e.needs to the size of the smallest suitable nodes.
func (p *pass) isPossible(e *entry) bool {
	s := e.shape
	if s.layout != p.layout {
		bindings, _ := p.fit(s, s.class.nodes, p.emptyOn, preference{})
		s.possible, s.total, s.layout = bindings != nil, totalOf(bindings), p.layout
	}
	if s.possible && s.wholeNodes {
		copy(e.needs[:steps], s.total[:])
	}
	return s.possible
}

// tryStart tries to start a gang and reports whether it did. Otherwise it preempts or reserves as far as the gang is
// entitled to, and records the outcome in w.
func (p *pass) tryStart(e *entry, w *Waiting) (started bool) {
	class := e.shape.class
	if class.head != nil && p.settings.NoBackfill && e.Kind == Start {
		w.Cause, w.Reservation = weirv1.WaitCause_WAIT_CAUSE_TURN, class.head
		return false
	}
	// Try its previously reserved nodes first, which leaves the others for the next reservation.
	if bindings, _ := p.fit(e.shape, p.lastReserved(e), p.freeOn, preference{}); bindings != nil {
		return p.start(e, w, p.balance(e.shape, bindings, p.freeOn, p.preferenceOf(e)), false)
	}
	if bindings := p.findFree(e, unlimitedBorrow); bindings != nil {
		return p.start(e, w, bindings, false)
	}
	if p.reservations != nil && borrowTime(e) != unlimitedBorrow {
		if bindings := p.findFree(e, borrowTime(e)); bindings != nil {
			return p.start(e, w, bindings, true)
		}
	}
	w.Cause = weirv1.WaitCause_WAIT_CAUSE_ROOM
	if e.Kind == Spare {
		return false
	}
	if bindings := p.preemptOrReserve(e, w); bindings != nil {
		return p.start(e, w, bindings, false)
	}
	if w.Reservation == nil && w.violation.cause == 0 && p.reservations != nil && !p.displaceSpares(e, w) {
		w.Reservation = p.blockingReservation(e.shape)
		if w.Reservation != nil {
			w.Cause = weirv1.WaitCause_WAIT_CAUSE_TURN
		}
	}
	return false
}

// findFree places a gang on resources that are free now, including reserved ones that it may borrow for the given
// duration. It returns nil if the gang does not fit.
func (p *pass) findFree(e *entry, borrowFor time.Duration) []binding {
	s := e.shape
	if s.refusedFrom >= 0 && borrowFor >= s.refusedFrom {
		return nil
	}
	avail := p.freeOn
	if p.reservations != nil {
		avail = func(n int32) Resources { return p.availableOn(n, borrowFor) }
	}
	bindings, _ := p.fit(s, p.openNodes(s.class), avail, p.preferenceOf(e))
	if bindings == nil {
		s.refusedFrom = borrowFor
	}
	return p.balance(s, bindings, avail, p.preferenceOf(e))
}

// openNodes returns the nodes on which a process of the class might fit. A busy cluster has few of them.
func (p *pass) openNodes(c *class) []int32 {
	if c.open == nil {
		c.open = []int32{}
		for _, n := range c.nodes {
			if slices.ContainsFunc(c.least, p.free[n].Covers) {
				c.open = append(c.open, n)
			}
		}
		p.visits += len(c.nodes)
	}
	return c.open
}

// preemptStalled preempts a stalled step that has found no capacity for stallTimeout. This prevents a deadlock in which
// two steps wait for each other's resources (QU5).
func (p *pass) preemptStalled(e *entry) {
	if e.stalledSince.IsZero() {
		e.stalledSince = p.now
	}
	if due := e.stalledSince.Add(stallTimeout); due.After(p.now) {
		p.wakeAt(due)
		return
	}
	// Resources on unresponsive nodes are useless to other gangs, and the step can continue if the nodes return.
	responsive := func(n int32) bool { return n >= 0 && !slices.Contains(p.unresponsive, p.nodes[n].Name) }
	if al := p.running[e.Work()]; e.Preemptible && al != nil && slices.ContainsFunc(al.nodes, responsive) {
		p.preempt(al, e, WhyStalled)
	}
}
