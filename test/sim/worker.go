package sim

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// simWorker is a simulated worker process. Its first client runs the training steps, and temporary clients compute the
// replicas of lost workers.
type simWorker struct {
	*process
	gang      *training.Gang
	clients   []*client
	routes    map[string]*simRoute // the routes of the relay that this worker hosts, by server
	requested uint64               // version of the last checkpoint that it requested
	// committed is the latest checkpoint that it has learned of.
	committed   uint64
	lineage     uint32
	finished    bool // it has read the final version
	repeatFinal bool // it must request the final checkpoint again, because a primary changed

	// The stages of a preemption: the order was sent, it has arrived, and the worker is paused at a checkpoint. See
	// yield.go.
	askedToYield, preempted, paused bool
}

// client drives a worker.Worker as paramserver.Client does, but without sockets.
type client struct {
	*simWorker
	machine       *worker.Worker
	extraReplicas []uint32 // replicas that it computes for one step; nil for the main client
	links         map[string]*link
	memory        *memory
	direct        map[string]bool // servers to which the next connection avoids the relay
	early         *earlyStep      // nil unless it pushes while it computes
	epoch         int             // incremented to cancel a pending computation
	joined        bool            // it has replicas and has joined
	version       uint64
	sent          uint64              // version that the last gradients produce
	lenders       []*server.Partition // the partitions that use memory.values
}

// memory is the memory that a worker shares with servers on its node.
type memory struct {
	values []float32   // parameters, which responses are written to
	rows   [][]float32 // by partition, the rows of the requested keys
	keys   [][]uint64
	pushes []contribution
}

// contribution is the gradient of a subtree, in memory that is overwritten after each step.
type contribution struct {
	shard.Subtree
	*gradient
	values    []float32
	rowValues []float32 // gradients of all rows, concatenated
}

func (s *simWorker) contribute(subtree shard.Subtree, g *gradient) contribution {
	return contribution{Subtree: subtree, gradient: g, values: slices.Clone(g.values), rowValues: slices.Concat(g.rows...)}
}

func (w *world) newWorker(task, node string) *simWorker {
	s := &simWorker{process: &process{world: w, id: task, node: node}, routes: make(map[string]*simRoute)}
	s.process.onDisconnect = s.disconnected
	w.workers[task] = s
	s.clients = []*client{s.newClient(nil)}
	return s
}

func (s *simWorker) newClient(extraReplicas []uint32) *client {
	c := &client{
		simWorker: s, extraReplicas: extraReplicas, links: make(map[string]*link), direct: make(map[string]bool),
		machine: worker.New(worker.Config{Task: s.id, Async: s.model.async, Staleness: s.model.staleness}),
	}
	c.memory = s.newMemory()
	return c
}

func (s *simWorker) newMemory() *memory {
	m := &memory{values: make([]float32, len(s.model.initial)), rows: make([][]float32, s.model.partitions), keys: make([][]uint64, s.model.partitions)}
	poison(m.values)
	return m
}

// poison fills memory whose contents are undefined with NaN, so that any use of it is detected.
func poison(values []float32) {
	for i := range values {
		values[i] = float32(math.NaN())
	}
}

// assign delivers an assignment to all clients.
func (s *simWorker) assign(g *training.Gang) {
	if s.gang != nil && !training.Newer(g.Assignment, s.gang.Assignment) {
		return
	}
	if s.lineage != g.GetLineage() {
		s.lineage = g.GetLineage()
		s.requested = 0
	}
	isFirst := s.gang == nil
	moved := !isFirst && g.Moved(s.gang)
	if moved { // The frozen version may have been lost with the old primary.
		s.requested = 0
	}
	s.gang = g
	s.reach(beforeAssign, s.process)
	for _, c := range slices.Clone(s.clients) {
		c.next(&worker.Event{Kind: worker.Assigned, Gang: g})
	}
	s.reassignRelay()
	s.repeatFinal = s.repeatFinal || (moved && s.model.async && s.finished)
	if isFirst || s.idle() || s.paused || (s.repeatFinal && !s.clients[0].hasPending()) {
		s.clients[0].begin()
	}
}

// idle reports whether the worker has been given replicas but has not joined yet.
func (s *simWorker) idle() bool {
	return !s.clients[0].joined && len(worker.Replicas(s.gang, s.id)) > 0
}

// hasPending reports whether any partition has yet to respond.
func (c *client) hasPending() bool {
	for p := range c.model.partitions {
		if c.machine.Pending(p) {
			return true
		}
	}
	return false
}

// begin joins or rejoins the job. A temporary client is dropped instead.
func (c *client) begin() {
	if c.extraReplicas != nil {
		c.drop()
		return
	}
	c.paused = false
	c.epoch++
	c.joined = len(worker.Replicas(c.gang, c.id)) > 0
	if !c.joined {
		return
	}
	c.finished = false
	c.repeatFinal = false
	c.sent = 0
	c.next(&worker.Event{Kind: worker.Begin})
}

func (c *client) drop() {
	c.epoch++
	if i := slices.Index(c.clients, c); i >= 0 {
		c.clients = slices.Delete(c.clients, i, i+1)
	}
	for _, l := range c.links {
		l.close()
	}
}

// next passes an event to the state machine and performs the resulting actions.
func (c *client) next(e *worker.Event) {
	if c.dead {
		return
	}
	if c.early.defers(e) {
		return
	}
	var out worker.Out
	c.machine.Next(e, &out)
	if out.Move || len(out.Requests) > 0 {
		c.reclaim()
	}
	if out.Move {
		c.move()
	}
	for i := range out.Requests {
		l := c.connectTo(out.Requests[i].To)
		l.outbox.Add(out.Requests[i])
		c.flush(l)
	}
	if len(out.Help) > 0 && c.extraReplicas == nil && c.joined {
		c.startHelper(out.Help)
	}
	switch {
	case out.Done && out.Join && c.extraReplicas == nil: // The step completed, but the worker's replicas have changed.
		c.version = c.machine.Version()
		c.recordAcked()
		c.checkFrozen()
		c.checkRead(c, c.version)
		c.begin()
	case out.Done:
		c.complete()
	case out.Join:
		c.begin()
	}
}

// move switches to new memory and copies the completed responses, because a server may still use the old memory (W3).
func (c *client) move() {
	c.tracef("%s moves its parameters to other memory", c.id)
	old := c.memory
	c.memory = c.newMemory()
	for _, push := range old.pushes { // A server may still read the old gradients.
		push.values = slices.Clone(push.values)
		push.rowValues = slices.Clone(push.rowValues)
		c.memory.pushes = append(c.memory.pushes, push)
	}
	for p := range c.model.partitions {
		if !c.machine.Pending(p) {
			first, end := c.model.span(p)
			copy(c.memory.values[first:end], old.values[first:end])
			c.memory.rows[p] = old.rows[p]
			c.memory.keys[p] = old.keys[p]
		}
	}
	for _, task := range slices.Sorted(maps.Keys(c.links)) {
		if l := c.links[task]; l.unix() {
			delete(c.links, task)
			l.close()
		}
	}
}

// connectTo returns the connection to a server, and opens one if there is none.
func (c *client) connectTo(task string) *link {
	if l := c.links[task]; l != nil {
		return l
	}
	l := c.connectToRelay(task)
	if l == nil {
		l = c.connect(c.process, c.servers[task].process)
	}
	l.client = c
	l.server = task
	l.sharedMemory = make(map[uint64]*memory)
	c.links[task] = l
	if l.unix() {
		c.next(&worker.Event{Kind: worker.Connected, From: task})
	}
	return l
}

// flush sends the requests that a connection's outbox releases.
func (c *client) flush(l *link) {
	l.outbox.Retain(c.machine)
	for _, r := range l.outbox.Take(nil, gate{c, l}) {
		c.reach(beforeRequest, c.process)
		c.request(l, &r)
	}
}

// gate is the worker.Gate of a connection.
type gate struct {
	*client
	link *link
}

func (g gate) IsComputing() bool              { return g.early != nil }
func (g gate) IsFinal(partition uint32) bool  { return int(partition) >= g.early.final }
func (g gate) SharesMemory() bool             { return g.link.unix() }
func (g gate) MustOffer(*worker.Request) bool { return g.window > 0 && g.link.relay == nil }

// request sends a frame.
func (c *client) request(l *link, r *worker.Request) {
	to := c.servers[r.To]
	h, m := r.Header, c.memory
	p := int(h.Partition)
	if r.Contribution >= 0 {
		h.Digest = noise(h.Version, uint64(h.Lo), uint64(h.Hi)).next()
	}
	if l.relay != nil {
		c.requestOfRelay(l, r, h)
		return
	}
	if h.Type == training.FramePush {
		push := &m.pushes[r.Contribution]
		first, end := c.model.span(p)
		dense := push.values[first:end]
		l.queue(c.process, func() {
			if !l.unix() {
				c.sendPush(l, h, slices.Clone(dense), func(rows []shard.RowGradients) { push.fillRows(c.model, p, rows, false) })
				return
			}
			l.sendFrame(c.process, true, func() {
				to.serve(l, c.id, h, func(part *server.Partition, payload *server.Payload) {
					*payload = part.PushBuffer(false)
					payload.Dense = dense
					payload.Borrowed = true
					payload.Release = func() {}
					push.fillRows(c.model, p, payload.Rows, true)
				})
			})
		}, nil)
		return
	}
	var keys []uint64
	if h.Type == training.FramePull && c.model.keys != nil {
		keys = c.keysOf(h.Version, p)
		m.keys[p] = keys
		m.rows[p] = make([]float32, len(keys)*c.model.dimension)
		poison(m.rows[p])
	}
	if h.Type == training.FramePull && l.unix() {
		h.ResponseOffset = h.Request
		l.sharedMemory[h.ResponseOffset] = m
	} else if !r.Whole {
		h.Flags |= c.shortcuts(&h)
	}
	l.queue(c.process, func() {
		l.send(c.process, func() {
			to.serve(l, c.id, h, func(_ *server.Partition, payload *server.Payload) {
				if h.Type != training.FramePull {
					return
				}
				if l.unix() {
					first, end := c.model.span(p)
					poison(m.values[first:end]) // From now on the server may write to this memory.
				}
				if c.model.keys == nil {
					return
				}
				lookup := &server.Lookup{Names: make([]shard.Names, 1), Into: [][]float32{make([]float32, len(keys)*c.model.dimension)}}
				if l.unix() {
					lookup.Into[0] = m.rows[p]
				}
				lookup.Names[0].Reset(slices.Clone(keys))
				payload.Lookup = lookup
			})
		})
	}, nil)
}

// handleResponse handles a response from a server.
func (s *simWorker) handleResponse(l *link, r *reply) {
	c := l.client
	s.traceFrame(l.other(s.process).id, s.id, &r.header)
	if l.onReply != nil {
		l.onReply(r)
		return
	}
	if !s.resolve(l, r) {
		return
	}
	if c == nil {
		l.route.receive(r)
		return
	}
	if c.links[l.server] != l {
		return
	}
	if r.gang != nil {
		s.assign(r.gang)
	}
	if !c.machine.Expects(&r.header) {
		return
	}
	p := int(r.header.Partition)
	e := worker.Event{Kind: worker.Responded, From: l.server, Header: r.header}
	switch r.header.Type {
	case training.FramePublished:
		e.Kind = worker.Unresolved
		if c.early == nil {
			first, end := c.model.span(p)
			poison(c.memory.values[first:end])
		}
	case training.FrameGrant:
		s.reach(beforeResponse, s.process)
		l.outbox.Grant(&r.header)
		c.flush(l)
		return
	case training.FrameValues:
		if !l.unix() {
			first, end := c.model.span(p)
			if c.early != nil {
				c.early.staged[first] = r.values
			} else {
				copy(c.memory.values[first:end], r.values)
			}
			for _, rows := range r.rows {
				copy(c.memory.rows[p], rows)
			}
		}
		for _, push := range c.memory.pushes { // The partition has produced the version, so it must not read the gradients again.
			first, end := c.model.span(p)
			poison(push.values[first:end])
			for i, key := range push.keys {
				if c.model.owner(key) == p {
					poison(push.rowValues[i*c.model.dimension : (i+1)*c.model.dimension])
				}
			}
		}
	case training.FrameMarksReply:
		for b := r.bytes; len(b) > 0; b = b[8:] {
			e.Marks = append(e.Marks, binary.LittleEndian.Uint64(b))
		}
	}
	s.reach(beforeResponse, s.process)
	c.next(&e)
}

// complete continues after all partitions have responded.
func (c *client) complete() {
	c.epoch++
	if c.extraReplicas != nil {
		c.continueHelper()
		return
	}
	if c.finished { // The final version was read again.
		if c.repeatFinal {
			c.begin()
		}
		return
	}
	c.enterRelay()
	c.version = c.machine.Version()
	c.recordAcked()
	c.checkFrozen()
	c.checkRead(c, c.version)
	c.continueTraining()
}

// continueTraining starts the step that reads c.version, unless the job ends or yields there.
func (c *client) continueTraining() {
	replicas := worker.Replicas(c.gang, c.id)
	if c.version >= c.steps {
		c.finished = true
		if c.model.async && slices.Contains(replicas, 0) {
			c.next(&worker.Event{Kind: worker.Queried, Query: worker.Query{Type: training.FramePull, Flags: training.FlagLast, Version: c.steps}})
		}
		return
	}
	if c.mustYield() {
		return
	}
	epoch := c.epoch
	c.doAfter(c.computeTime(), func() {
		if c.epoch != epoch {
			return
		}
		c.reach(afterCompute, c.process)
		c.checkRead(c, c.version) // The parameters must not have changed during the computation.
		c.compute(c.version, replicas)
		c.sent = c.version + 1
		freeze := slices.Contains(replicas, 0) && c.wantsCheckpoint(c.version+1)
		switch {
		case c.mayStepDirectly(replicas):
			c.stepDirectly(freeze)
		case c.machine.Version() != c.version:
			c.pushAfterDirectSteps(freeze)
		default:
			c.push(&worker.Event{Kind: worker.Computed, Contributions: c.contributions(), Freeze: freeze})
		}
	})
}

// recordAcked records the steps that all partitions have acknowledged.
func (c *client) recordAcked() {
	if c.gang.GetLineage() != c.control.lineage {
		return
	}
	for i := range c.memory.pushes {
		push := &c.memory.pushes[i]
		for r := push.Lo; c.model.async && c.sent == c.version && r < push.Hi; r++ {
			for p := range c.acked {
				c.acked[p][r] = max(c.acked[p][r], c.version)
			}
		}
	}
}

// checkFrozen cancels the checkpoint request for the version just read unless all partitions froze it. A previous
// worker's contribution without the request may have arrived first.
func (c *client) checkFrozen() {
	for p := range c.model.partitions {
		if !c.model.async && c.requested == c.version && c.machine.Response(p).Flags&training.FlagFreeze == 0 {
			c.requested = 0
		}
	}
}

// wantsCheckpoint reports whether to checkpoint a version: at regular intervals if none is in flight, on preemption,
// and at the end (H1).
func (s *simWorker) wantsCheckpoint(version uint64) bool {
	if version == s.steps && s.model.async {
		return false // A pull requests the checkpoint once all replicas have finished.
	}
	wanted := version%s.checkpointEvery == 0 && s.requested <= s.committed
	if wanted || s.preempted || version == s.steps {
		s.requested = version
		return true
	}
	if version%s.checkpointEvery == 0 && s.requested < version {
		s.checkPendingCheckpoint(s, s.requested)
	}
	return s.requested == version // The step is being repeated.
}

// compute produces the gradients of replicas, summed by subtree where possible.
func (c *client) compute(step uint64, replicas []uint32) {
	v, m := c.reference.at(step), c.memory
	owned := func(r int) bool { return slices.Contains(replicas, uint32(r)) }
	if c.hasUnevenMarks(step, replicas) {
		m.pushes = m.pushes[:0]
		for _, r := range replicas {
			g := v.leaves[r]
			m.pushes = append(m.pushes, c.contribute(shard.Subtree{Lo: int(r), Hi: int(r) + 1}, g))
		}
		return
	}
	m.pushes = m.pushes[:0]
	for _, r := range replicas {
		c.recordWork(workKey{c.id, c.gang.GetLineage(), step, r})
	}
	for _, subtree := range c.model.cover(owned) {
		g := c.reference.sum(v, subtree.Lo, subtree.Hi)
		m.pushes = append(m.pushes, c.contribute(subtree, g))
	}
}

// hasUnevenMarks reports whether a partition has already applied this step for one of the replicas, in which case their
// gradients cannot be summed.
func (c *client) hasUnevenMarks(step uint64, replicas []uint32) bool {
	_, highest := c.machine.Marks()
	return c.model.async && slices.ContainsFunc(replicas, func(r uint32) bool { return highest[r] > step })
}

func (c *client) contributions() (names []worker.Contribution) {
	for _, push := range c.memory.pushes {
		names = append(names, worker.Contribution{Subtree: push.Subtree, Records: push.records, Loss: push.loss})
	}
	return names
}

// startHelper computes a lost worker's replicas for the current step, in a temporary client.
func (c *client) startHelper(replicas []uint32) {
	c.tracef("%s helps with replicas %v in step %d", c.id, replicas, c.machine.Version())
	h := c.newClient(replicas)
	h.version = c.machine.Version()
	c.clients = append(c.clients, h)
	h.next(&worker.Event{Kind: worker.Assigned, Gang: c.gang})
	h.next(&worker.Event{Kind: worker.Queried, Query: worker.Query{Type: training.FramePull, Version: h.version}})
}

// continueHelper advances a temporary client: it computes after the pull, and exits after the push.
func (c *client) continueHelper() {
	if c.memory.pushes != nil {
		c.drop()
		return
	}
	epoch, version := c.epoch, c.version
	c.doAfter(c.computeTime(), func() {
		if c.epoch != epoch {
			return
		}
		c.compute(version, c.extraReplicas)
		c.next(&worker.Event{
			Kind: worker.Queried, Contributions: c.contributions(), Freeze: slices.Contains(c.extraReplicas, 0) && c.wantsCheckpoint(version+1),
			Query: worker.Query{Type: training.FramePull, Flags: training.FlagEmpty | training.FlagStandIn, Version: version + 1},
		})
	})
}

// disconnected is called when a connection has closed.
func (s *simWorker) disconnected(l *link) {
	if l.route != nil && l.route.host == s {
		l.route.disconnected(l)
	}
	if c := l.client; c != nil && c.simWorker == s && c.links[l.server] == l {
		c.direct[l.server] = l.relay != nil
		delete(c.links, l.server)
		c.next(&worker.Event{Kind: worker.Broken, From: l.server})
	}
}
