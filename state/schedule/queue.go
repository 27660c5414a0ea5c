package schedule

import (
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Queue tracks waiting gangs, running allocations and their owners' usage. The cost of a change is independent of the
// queue length (QU1). A Queue is not safe for concurrent use.
type Queue struct {
	settings     settings
	cluster      *cluster
	index        map[string]int32 // node index by name
	unresponsive []string
	// quarantined lists the nodes that are excluded from the cluster because of faults.
	quarantined []Node
	// layout is incremented whenever the nodes or their Permanent allocations change. It invalidates shape.possible.
	layout uint64

	sources    map[string]*source
	classes    map[string]*class
	shapes     map[string]*shape
	numWaiting int // number of waiting gangs
	// reserved is the total of the allocations on schedulable nodes.
	reserved amount
	// running holds the main allocation of each running step, by key.
	running map[string]*alloc

	accounts
	// urgent holds the gangs that precede all other lines: serving replicas and the missing processes of running steps.
	urgent gangQueue
	// pinned lists the gangs for which capacity has been held, in the order in which they were pinned.
	pinned []*entry
	// numEvictable counts the allocations that can be preempted.
	numEvictable struct {
		numImmediate int // spare and leaving allocations
		byPriority   [numLevels]int
	}
	// keys holds the sort keys of all allocations except Permanent ones, in no particular order.
	keys []sortKey
	// Counters of allocations, passes and searches for capacity.
	serial, numPasses, numSearches uint64
}

// source holds the gangs and allocations of one run or deployment, as passed to Put.
type source struct {
	entries []*entry
	allocs  []*alloc
}

// entry is a gang in the queue.
type entry struct {
	*Gang
	shape    *shape
	needs    amount
	member   *member    // nil for serving replicas
	queue    *gangQueue // nil once it has left the queue
	cohort   *cohort    // nil unless it is of kind Start and has a member
	priority level

	// stalledSince is when a Stalled gang first failed to start.
	stalledSince time.Time
	// fitsSince is the time since which an elastic command has had the capacity to grow.
	fitsSince time.Time
	// reserved lists the nodes of the gang's last reservation.
	reserved []string
	pinned   bool
	cause    weirv1.WaitCause // as of the last pass that considered the gang
	seen     uint64           // the number of the last pass that considered the gang
}

// alloc is an Allocation with the fields that the queue derives from it.
type alloc struct {
	*Allocation
	nodes      []int32 // node indexes, parallel to Held; -1 for an unschedulable node
	total      amount
	member     *member // nil for Permanent allocations
	priority   level
	serial     uint64
	slot       int    // index in Queue.keys
	lastSearch uint64 // the last search that visited or removed it
}

// New returns a queue without nodes and with the default settings.
func New() *Queue {
	return &Queue{
		settings: settingsOf(nil), cluster: newCluster(nil), layout: 1, accounts: newAccounts(),
		sources: make(map[string]*source), classes: make(map[string]*class), shapes: make(map[string]*shape), running: make(map[string]*alloc),
	}
}

// HasWaiting reports whether any gang is waiting.
func (q *Queue) HasWaiting() bool { return q.numWaiting > 0 }

// InUse reports whether any team held resources in the last pass.
func (q *Queue) InUse() bool {
	for _, t := range q.teams {
		if t.now > 0 {
			return true
		}
	}
	return false
}

// SetNodes sets the nodes that accept new processes.
func (q *Queue) SetNodes(nodes []Node) {
	q.cluster = newCluster(nodes)
	q.index = make(map[string]int32, len(nodes))
	q.capacity = amount{}
	q.serving = amount{}
	q.reserved = amount{}
	q.layout++
	for n, node := range q.cluster.nodes {
		q.index[node.Name] = int32(n)
		q.capacity.add(amountOf(node.Capacity), 1)
	}
	for _, s := range q.sources {
		for _, al := range s.allocs {
			q.attach(al)
		}
	}
	for _, c := range q.classes {
		c.selectNodes(q.cluster)
	}
}

// SetUnresponsive sets the nodes that have missed recent heartbeats. Nothing starts on them, but reservations still
// include them, because most recover quickly.
func (q *Queue) SetUnresponsive(names []string) { q.unresponsive = names }

// Configure applies settings; nil selects the defaults. The caller must not modify s afterwards.
func (q *Queue) Configure(s *weirv1.QueueSettings) {
	q.settings = settingsOf(s)
	q.accounts.configure(&q.settings)
	for _, name := range slices.Sorted(maps.Keys(q.sources)) { // Add everything again, because priority caps may have changed.
		var gangs []Gang
		var allocs []Allocation
		for _, e := range q.sources[name].entries {
			gangs = append(gangs, *e.Gang)
		}
		for _, al := range q.sources[name].allocs {
			allocs = append(allocs, *al.Allocation)
		}
		q.Put(name, gangs, allocs)
	}
}

// Put replaces the waiting gangs and the allocations of the named run or deployment. The queue and its plans retain
// both slices, so the caller must not modify them. A gang with the same key as an earlier one inherits its reservation.
func (q *Queue) Put(name string, gangs []Gang, allocs []Allocation) {
	var next source
	known := make(map[string]*entry)
	if old := q.sources[name]; old != nil {
		for _, al := range old.allocs {
			q.removeAlloc(al)
		}
		for _, e := range old.entries {
			q.dequeue(e)
			known[e.Key] = e
		}
	}
	for i := range gangs {
		if len(gangs[i].Tasks) == 0 {
			continue
		}
		e := known[gangs[i].Key]
		delete(known, gangs[i].Key)
		if e == nil || e.Kind != gangs[i].Kind {
			e = new(entry)
		}
		e.Gang = &gangs[i]
		q.enqueue(e)
		next.entries = append(next.entries, e)
	}
	for i := range allocs {
		next.allocs = append(next.allocs, q.addAlloc(&allocs[i]))
	}
	if len(next.entries)+len(next.allocs) == 0 {
		delete(q.sources, name)
	} else {
		q.sources[name] = &next
	}
}

func (q *Queue) enqueue(e *entry) {
	key := classKey(e.Gang)
	c := q.classes[key]
	if c == nil {
		c = newClass(e.Gang, q.cluster)
		q.classes[key] = c
	}
	e.shape = newShape(e.Gang, c)
	key = e.shape.key(key)
	if q.shapes[key] == nil {
		q.shapes[key] = e.shape
	}
	e.shape = q.shapes[key]
	e.shape.gangs++
	c.gangs++

	e.needs = amountOf(e.Needs())
	e.member = nil
	e.priority = normal
	e.queue = &q.urgent
	if !e.isServing() {
		e.member = q.memberOf(e.Team, e.User, &q.settings)
		e.member.gangs++
		e.priority = e.member.capPriority(e.Priority)
		switch e.Kind {
		case Start:
			e.needs[steps], e.queue = 1, &e.member.queues[e.priority]
			e.member.team.waiting.add(e.needs, 1)
		case Spare:
			e.queue = &e.member.queues[spare]
		}
	}
	e.queue.insert(e)
	q.numWaiting++
}

func (q *Queue) dequeue(e *entry) {
	e.queue.remove(e)
	e.queue = nil
	e.shape.gangs--
	e.shape.class.gangs--
	if e.member != nil {
		e.member.gangs--
		if e.Kind == Start {
			e.member.team.waiting.add(e.needs, -1)
		}
	}
	q.numWaiting--
}

func (q *Queue) addAlloc(spec *Allocation) *alloc {
	q.serial++
	al := &alloc{Allocation: spec, serial: q.serial}
	for _, usage := range al.Held {
		al.total.add(amountOf(usage.Resources), 1)
	}
	if al.Preemptibility == UntilEnd || al.Preemptibility == UntilPreempted {
		al.total[steps] = 1
	}
	if al.Preemptibility != Permanent {
		al.member = q.memberOf(al.Team, al.User, &q.settings)
		al.priority = al.member.capPriority(al.Priority)
		al.slot, q.keys = len(q.keys), append(q.keys, sortKeyOf(al))
	}
	q.count(al, 1)
	q.attach(al)
	return al
}

func (q *Queue) removeAlloc(al *alloc) {
	q.count(al, -1)
	last := len(q.keys) - 1
	if al.Preemptibility != Permanent {
		q.keys[last].slot = al.slot
		q.keys[al.slot], q.keys[last] = q.keys[last], sortKey{}
		q.keys = q.keys[:last]
	}
	for i, n := range al.nodes {
		if n >= 0 {
			q.cluster.allocsByNode[n] = slices.DeleteFunc(slices.Clone(q.cluster.allocsByNode[n]), func(t nodeAlloc) bool { return t.alloc == al })
			q.adjustFree(al, n, al.Held[i].Resources, -1)
		}
	}
}

// attach adds an allocation to its nodes.
func (q *Queue) attach(al *alloc) {
	al.nodes = al.nodes[:0]
	for _, usage := range al.Held {
		n, known := q.index[usage.Node]
		if !known {
			al.nodes = append(al.nodes, -1)
			continue
		}
		al.nodes = append(al.nodes, n)
		q.cluster.allocsByNode[n] = append(slices.Clip(q.cluster.allocsByNode[n]), nodeAlloc{al, usage.Resources})
		q.adjustFree(al, n, usage.Resources, 1)
	}
}

func (q *Queue) adjustFree(al *alloc, n int32, r Resources, sign int64) {
	q.cluster.free[n] = q.cluster.free[n].plusTimes(r, -sign)
	q.reserved.add(amountOf(r), sign)
	if al.Preemptibility == Permanent {
		q.cluster.permanent[n] = q.cluster.permanent[n].plusTimes(r, sign)
		q.serving.add(amountOf(r), sign)
		q.layout++
	}
}

// count adds an allocation to the totals if sign is 1, and removes it if sign is -1.
func (q *Queue) count(al *alloc, sign int) {
	switch al.Preemptibility {
	case Permanent:
		return
	case UntilNeeded, Leaving:
		q.numEvictable.numImmediate += sign
	case UntilPreempted:
		q.numEvictable.byPriority[al.priority] += sign
	}
	if al.total[steps] > 0 && sign > 0 {
		q.running[al.Key] = al
	} else if q.running[al.Key] == al {
		delete(q.running, al.Key)
	}
	al.member.count(al, sign)
}
