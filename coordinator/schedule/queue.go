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

	sources map[string]*source
	classes map[string]*class
	shapes  map[string]*shape
	waiting int // number of waiting gangs
	// running holds the main allocation of each running step, by key.
	running map[string]*alloc

	accounts
	// urgent holds the gangs that precede all other lines: serving replicas and the missing processes of running steps.
	urgent line
	// pinned lists the gangs for which capacity has been held, in the order in which they were pinned.
	pinned []*entry
	// evictable counts the allocations that can be preempted.
	evictable struct {
		immediate  int // spare and leaving allocations
		byPriority [numLevels]int
	}
	// keys holds the sort keys of all allocations except Permanent ones, in no particular order.
	keys []sortKey
	// Counters of allocations, passes and searches for capacity.
	serial, passes, searches uint64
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
	member   *member // nil for serving replicas
	line     *line   // nil once it has left the queue
	priority level

	// stalledSince is when a Stalled gang first failed to start.
	stalledSince time.Time
	// reserved lists the nodes of the gang's last reservation.
	reserved []string
	pinned   bool
	cause    weirv1.WaitCause // as of the last pass that considered the gang
	seen     uint64           // the number of that pass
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
func (q *Queue) HasWaiting() bool { return q.waiting > 0 }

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
	q.cluster, q.index, q.capacity, q.serving = newCluster(nodes), make(map[string]int32, len(nodes)), amount{}, amount{}
	q.layout++
	for n, node := range q.cluster.nodes {
		q.index[node.Name] = int32(n)
		q.capacity.add(amountOf(node.Capacity), 1)
	}
	for _, s := range q.sources {
		for _, h := range s.allocs {
			q.attach(h)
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
		for _, h := range q.sources[name].allocs {
			allocs = append(allocs, *h.Allocation)
		}
		q.Put(name, gangs, allocs)
	}
}

// Put replaces the waiting gangs and the allocations of the named run or deployment. The queue and its plans retain
// both slices, so the caller must not modify them. A gang with the same key as an earlier one inherits its reservation.
func (q *Queue) Put(name string, gangs []Gang, allocs []Allocation) {
	var next source
	known := make(map[string]*entry)
	if before := q.sources[name]; before != nil {
		for _, h := range before.allocs {
			q.removeAlloc(h)
		}
		for _, e := range before.entries {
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
	if key = e.shape.key(key); q.shapes[key] == nil {
		q.shapes[key] = e.shape
	}
	e.shape = q.shapes[key]
	e.shape.gangs++
	c.gangs++

	e.needs, e.member, e.priority, e.line = amountOf(e.Needs()), nil, normal, &q.urgent
	if !e.serves() {
		e.member = q.memberOf(e.Team, e.User, &q.settings)
		e.member.gangs++
		e.priority = e.member.capPriority(e.Priority)
		switch e.Kind {
		case Start:
			e.needs[steps], e.line = 1, &e.member.lines[e.priority]
		case Spare:
			e.line = &e.member.lines[spare]
		}
	}
	e.line.insert(e)
	q.waiting++
}

func (q *Queue) dequeue(e *entry) {
	e.line.remove(e)
	e.line = nil
	e.shape.gangs--
	e.shape.class.gangs--
	if e.member != nil {
		e.member.gangs--
	}
	q.waiting--
}

func (q *Queue) addAlloc(spec *Allocation) *alloc {
	q.serial++
	h := &alloc{Allocation: spec, serial: q.serial}
	for _, usage := range h.Held {
		h.total.add(amountOf(usage.Resources), 1)
	}
	if h.Preemptibility == UntilEnd || h.Preemptibility == UntilPreempted {
		h.total[steps] = 1
	}
	if h.Preemptibility != Permanent {
		h.member = q.memberOf(h.Team, h.User, &q.settings)
		h.priority = h.member.capPriority(h.Priority)
		h.slot, q.keys = len(q.keys), append(q.keys, sortKeyOf(h))
	}
	q.count(h, 1)
	q.attach(h)
	return h
}

func (q *Queue) removeAlloc(h *alloc) {
	q.count(h, -1)
	if last := len(q.keys) - 1; h.Preemptibility != Permanent {
		q.keys[last].slot = h.slot
		q.keys[h.slot], q.keys[last] = q.keys[last], sortKey{}
		q.keys = q.keys[:last]
	}
	for i, n := range h.nodes {
		if n >= 0 {
			q.cluster.held[n] = slices.DeleteFunc(slices.Clone(q.cluster.held[n]), func(t nodeAlloc) bool { return t.alloc == h })
			q.adjustFree(h, n, h.Held[i].Resources, -1)
		}
	}
}

// attach adds an allocation to its nodes.
func (q *Queue) attach(h *alloc) {
	h.nodes = h.nodes[:0]
	for _, usage := range h.Held {
		n, known := q.index[usage.Node]
		if !known {
			h.nodes = append(h.nodes, -1)
			continue
		}
		h.nodes = append(h.nodes, n)
		q.cluster.held[n] = append(slices.Clip(q.cluster.held[n]), nodeAlloc{h, usage.Resources})
		q.adjustFree(h, n, usage.Resources, 1)
	}
}

func (q *Queue) adjustFree(h *alloc, n int32, r Resources, sign int64) {
	q.cluster.free[n] = q.cluster.free[n].plusTimes(r, -sign)
	if h.Preemptibility == Permanent {
		q.cluster.permanent[n] = q.cluster.permanent[n].plusTimes(r, sign)
		q.serving.add(amountOf(r), sign)
		q.layout++
	}
}

// count adds an allocation to the totals if sign is 1, and removes it if sign is -1.
func (q *Queue) count(h *alloc, sign int) {
	switch h.Preemptibility {
	case Permanent:
		return
	case UntilNeeded, Leaving:
		q.evictable.immediate += sign
	case UntilPreempted:
		q.evictable.byPriority[h.priority] += sign
	}
	if h.total[steps] > 0 && sign > 0 {
		q.running[h.Key] = h
	} else if q.running[h.Key] == h {
		delete(q.running, h.Key)
	}
	h.member.count(h, sign)
}
