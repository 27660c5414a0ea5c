package sim

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// workerSide is a worker process: one client that makes training steps, and now and then others that compute what another worker has lost.
type workerSide struct {
	*process
	gang    *training.Gang
	clients []*client
	wished  uint64 // version of the last checkpoint that it asked for
	// committed is the newest checkpoint of which it knows.
	committed uint64
	lineage   uint32
	ended     bool // it has read the last version
	askAgain  bool // for the last checkpoint, since a partition has another primary

	// The leader has sent the order to yield, it has arrived, and the worker waits at a checkpoint for the end. See yield.go.
	askedToYield, preempted, standsStill bool
}

// client is the shell around a worker's half of the training steps: it does what package paramserver's Client does, without sockets.
type client struct {
	*workerSide
	machine *worker.Worker
	help    []uint32 // replicas that it computes once; nil for the client that makes training steps
	links   map[string]*link
	memory  *memory
	epoch   int  // grows when what it waits for is of no more use
	begun   bool // it carries replicas, and has joined the others
	version uint64
	sent    uint64 // version that the last gradients make
}

// memory is what a worker lends to servers on its machine.
type memory struct {
	values []float32   // parameters, the room for answers
	rows   [][]float32 // by partition: values for the keys that were asked for
	keys   [][]uint64
	pushes []contribution
}

// contribution is the gradient of a subtree in memory that is used again for each step.
type contribution struct {
	shard.Subtree
	*gradient
	values []float32
	lent   []float32 // gradients of all rows, one after the other
}

func (s *workerSide) contribute(subtree shard.Subtree, g *gradient) contribution {
	return contribution{Subtree: subtree, gradient: g, values: slices.Clone(g.values), lent: slices.Concat(g.rows...)}
}

func (w *world) newWorker(task, node string) *workerSide {
	s := &workerSide{process: &process{world: w, id: task, node: node}}
	s.process.lost = s.disconnected
	w.workers[task] = s
	s.clients = []*client{s.newClient(nil)}
	return s
}

func (s *workerSide) newClient(help []uint32) *client {
	c := &client{
		workerSide: s, help: help, links: make(map[string]*link), machine: worker.New(worker.Config{Task: s.id, Async: s.model.async, Staleness: s.model.staleness}),
	}
	c.memory = s.newMemory()
	return c
}

func (s *workerSide) newMemory() *memory {
	m := &memory{values: make([]float32, len(s.model.initial)), rows: make([][]float32, s.model.partitions), keys: make([][]uint64, s.model.partitions)}
	garbage(m.values)
	return m
}

// garbage is what a room may have until the header of an answer is there.
func garbage(values []float32) {
	for i := range values {
		values[i] = float32(math.NaN())
	}
}

// assign tells all clients of an assignment.
func (s *workerSide) assign(g *training.Gang) {
	if s.gang != nil && !training.Newer(g.Assignment, s.gang.Assignment) {
		return
	}
	if s.lineage != g.GetLineage() {
		s.lineage, s.wished = g.GetLineage(), 0
	}
	first := s.gang == nil
	moved := !first && g.Moved(s.gang)
	if moved && !planted.Is(planted.FrozenIsLost) { // What was frozen there may have died with it.
		s.wished = 0
	}
	s.gang = g
	s.reach(beforeAssign, s.process)
	for _, c := range slices.Clone(s.clients) {
		c.next(&worker.Event{Kind: worker.Assigned, Gang: g})
	}
	s.askAgain = s.askAgain || moved && s.model.async && s.ended
	if first || s.idle() || s.standsStill || s.askAgain && !s.clients[0].asks() {
		s.clients[0].begin()
	}
}

// idle reports whether the worker carries replicas and does nothing, since it had none before.
func (s *workerSide) idle() bool {
	return !s.clients[0].begun && len(worker.Carried(s.gang, s.id)) > 0
}

// asks reports whether some partition has not answered.
func (c *client) asks() bool {
	for p := range c.model.partitions {
		if c.machine.Open(p) {
			return true
		}
	}
	return false
}

// begin joins the others.
func (c *client) begin() {
	if c.help != nil {
		c.drop()
		return
	}
	c.standsStill = false
	c.epoch++
	if c.begun = len(worker.Carried(c.gang, c.id)) > 0; !c.begun {
		return
	}
	c.ended, c.askAgain, c.sent = false, false, 0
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

// next tells the machine of an event and does what follows.
func (c *client) next(e *worker.Event) {
	if c.dead {
		return
	}
	var out worker.Out
	c.machine.Next(e, &out)
	if out.Move {
		c.move()
	}
	for i := range out.Requests {
		c.reach(beforeRequest, c.process)
		c.request(&out.Requests[i])
	}
	if len(out.Help) > 0 && c.help == nil && c.begun {
		c.compensate(out.Help)
	}
	switch {
	case out.Done && out.Join && c.help == nil: // It has other replicas from now on.
		c.version = c.machine.Version()
		c.acknowledged()
		c.checkWish()
		c.read(c, c.version)
		c.begin()
	case out.Done:
		c.complete()
	case out.Join:
		c.begin()
	}
}

// move leaves memory alone that a server may still use (W3), with what has arrived.
func (c *client) move() {
	c.say("%s moves its parameters to other memory", c.id)
	old := c.memory
	c.memory = c.newMemory()
	for _, push := range old.pushes { // A server may still read the old ones.
		push.values, push.lent = slices.Clone(push.values), slices.Clone(push.lent)
		c.memory.pushes = append(c.memory.pushes, push)
	}
	for p := range c.model.partitions {
		if !c.machine.Open(p) {
			first, end := c.model.span(p)
			copy(c.memory.values[first:end], old.values[first:end])
			c.memory.rows[p], c.memory.keys[p] = old.rows[p], old.keys[p]
		}
	}
	for _, task := range sortedKeys(c.links) {
		if l := c.links[task]; l.unix() {
			delete(c.links, task)
			l.close()
		}
	}
}

// connect returns the connection to a server, and opens one if there is none.
func (c *client) connectTo(task string) *link {
	if l := c.links[task]; l != nil {
		return l
	}
	l := c.connect(c.process, c.servers[task].process)
	l.client, l.rooms = c, make(map[uint64]*memory)
	c.links[task] = l
	if l.unix() {
		c.next(&worker.Event{Kind: worker.Connected, From: task})
	}
	return l
}

// request sends a frame.
func (c *client) request(r *worker.Request) {
	to := c.servers[r.To]
	l := c.connectTo(r.To)
	h, m := r.Header, c.memory
	p := int(h.Partition)
	if r.Contribution >= 0 {
		push := &m.pushes[r.Contribution]
		first, end := c.model.span(p)
		dense := push.values[first:end]
		h.Digest = noise(h.Version, uint64(h.Lo), uint64(h.Hi)).next()
		l.queue(c.process, func() {
			if !l.unix() {
				dense = slices.Clone(dense)
			}
			l.send(c.process, func() {
				to.serve(l, c.id, h, func(part *server.Partition, payload *server.Payload) {
					*payload = part.Place(!l.unix())
					if l.unix() {
						payload.Dense, payload.Lent, payload.GiveBack = dense, true, func() {}
					} else {
						copy(payload.Dense, dense)
					}
					push.fillRows(c.model, p, payload.Rows, l.unix())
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
		garbage(m.rows[p])
	}
	if h.Type == training.FramePull && l.unix() {
		h.Room = h.Request
		l.rooms[h.Room] = m
	}
	l.queue(c.process, func() {
		l.send(c.process, func() {
			to.serve(l, c.id, h, func(_ *server.Partition, payload *server.Payload) {
				if h.Type != training.FramePull {
					return
				}
				if l.unix() {
					first, end := c.model.span(p)
					garbage(m.values[first:end]) // From here on the server may write there.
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

// answered takes what a server says.
func (s *workerSide) answered(l *link, r *reply) {
	c := l.client
	s.frame(l.other(s.process).id, s.id, &r.header)
	if c.links[l.other(s.process).id] != l {
		return
	}
	if r.gang != nil {
		s.assign(r.gang)
	}
	if !c.machine.Expects(&r.header) {
		return
	}
	p := int(r.header.Partition)
	e := worker.Event{Kind: worker.Answered, From: l.other(s.process).id, Header: r.header}
	switch r.header.Type {
	case training.FrameValues:
		if !l.unix() {
			first, end := c.model.span(p)
			copy(c.memory.values[first:end], r.values)
			for _, rows := range r.rows {
				copy(c.memory.rows[p], rows)
			}
		}
		for _, push := range c.memory.pushes { // The partition has made the version: it needs no gradient any more.
			first, end := c.model.span(p)
			garbage(push.values[first:end])
			for i, key := range push.keys {
				if c.model.owner(key) == p {
					garbage(push.lent[i*c.model.dimension : (i+1)*c.model.dimension])
				}
			}
		}
	case training.FrameMarked:
		for b := r.bytes; len(b) > 0; b = b[8:] {
			e.Marks = append(e.Marks, binary.LittleEndian.Uint64(b))
		}
	}
	s.reach(beforeAnswered, s.process)
	c.next(&e)
}

// complete goes on when all that was asked is answered.
func (c *client) complete() {
	c.epoch++
	if c.help != nil {
		c.backUp()
		return
	}
	if c.ended { // It has read the last version once more.
		if c.askAgain {
			c.begin()
		}
		return
	}
	c.version = c.machine.Version()
	replicas := worker.Carried(c.gang, c.id)
	c.acknowledged()
	c.checkWish()
	c.read(c, c.version)
	if c.version >= c.steps {
		if c.ended = true; c.model.async && slices.Contains(replicas, 0) {
			c.next(&worker.Event{Kind: worker.Asked, Question: worker.Question{Type: training.FramePull, Flags: training.FlagLast, Version: c.steps}})
		}
		return
	}
	if c.yields() {
		return
	}
	epoch := c.epoch
	c.later(c.computing(), func() {
		if c.epoch != epoch {
			return
		}
		c.reach(afterCompute, c.process)
		c.read(c, c.version) // Nothing has changed while it computed.
		c.compute(c.version, replicas)
		c.sent = c.version + 1
		freeze := slices.Contains(replicas, 0) && c.wants(c.version+1)
		c.next(&worker.Event{Kind: worker.Computed, Contributions: c.names(), Freeze: freeze})
	})
}

// acknowledged notes which steps of replicas all partitions have answered for.
func (c *client) acknowledged() {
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

// checkWish forgets a wish for the version just read unless all partitions have frozen it. A former worker's contribution without the wish may have come first.
func (c *client) checkWish() {
	for p := range c.model.partitions {
		if !c.model.async && c.wished == c.version && c.machine.Answer(p).Flags&training.FlagFreeze == 0 {
			c.wished = 0
		}
	}
}

// wants reports whether a version shall become a checkpoint: some in regular distances, while none is on its way, and the last one (H1).
func (s *workerSide) wants(version uint64) bool {
	if version == s.steps && s.model.async {
		return false // A pull asks for it, when all replicas have ended.
	}
	wanted := version%s.checkpointEvery == 0 && s.wished <= s.committed
	if wanted || s.preempted || version == s.steps {
		s.wished = version
		return true
	}
	if version%s.checkpointEvery == 0 && s.wished < version {
		s.waitsFor(s, s.wished)
	}
	return s.wished == version // The step is repeated.
}

// compute makes the gradients of replicas, each subtree in one piece if it can.
func (c *client) compute(step uint64, replicas []uint32) {
	v, m := c.truth.at(step), c.memory
	carried := func(r int) bool { return slices.Contains(replicas, uint32(r)) }
	if c.uneven(step, replicas) {
		m.pushes = m.pushes[:0]
		for _, r := range replicas {
			g := v.leaves[r]
			m.pushes = append(m.pushes, c.contribute(shard.Subtree{Lo: int(r), Hi: int(r) + 1}, g))
		}
		return
	}
	m.pushes = m.pushes[:0]
	for _, r := range replicas {
		c.computes(work{c.id, c.gang.GetLineage(), step, r})
	}
	for _, subtree := range c.model.cover(carried) {
		g := c.truth.sum(v, subtree.Lo, subtree.Hi)
		m.pushes = append(m.pushes, c.contribute(subtree, g))
	}
}

// uneven reports whether some partition has later steps of some replica already: then no gradients can be added up.
func (c *client) uneven(step uint64, replicas []uint32) bool {
	_, highest := c.machine.Marks()
	return c.model.async && slices.ContainsFunc(replicas, func(r uint32) bool { return highest[r] > step })
}

func (c *client) names() (names []worker.Contribution) {
	for _, push := range c.memory.pushes {
		names = append(names, worker.Contribution{Subtree: push.Subtree, Records: push.records, Loss: push.loss})
	}
	return names
}

// compensate computes replicas that another worker has lost, for the training step in hand.
func (c *client) compensate(replicas []uint32) {
	c.say("%s helps with replicas %v in step %d", c.id, replicas, c.machine.Version())
	h := c.newClient(replicas)
	h.version = c.machine.Version()
	c.clients = append(c.clients, h)
	h.next(&worker.Event{Kind: worker.Assigned, Gang: c.gang})
	h.next(&worker.Event{Kind: worker.Asked, Question: worker.Question{Type: training.FramePull, Version: h.version}})
}

// backUp goes on with that: it has read the version, or what it sent was taken.
func (c *client) backUp() {
	if c.memory.pushes != nil {
		c.drop()
		return
	}
	epoch, version := c.epoch, c.version
	c.later(c.computing(), func() {
		if c.epoch != epoch {
			return
		}
		c.compute(version, c.help)
		c.next(&worker.Event{
			Kind: worker.Asked, Contributions: c.names(), Freeze: slices.Contains(c.help, 0) && c.wants(version+1),
			Question: worker.Question{Type: training.FramePull, Flags: training.FlagEmpty, Version: version + 1},
		})
	})
}

// keysOf returns the rows that the training step behind a version needs of a partition.
func (c *client) keysOf(version uint64, p int) (keys []uint64) {
	replicas := c.help
	if replicas == nil {
		replicas = worker.Carried(c.gang, c.id)
	}
	for _, r := range replicas {
		for _, key := range c.truth.at(version).leaves[r].keys {
			if c.model.owner(key) == p {
				keys = append(keys, key)
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// disconnected is called when a connection has ended.
func (s *workerSide) disconnected(l *link) {
	c, server := l.client, l.other(s.process).id
	if c.links[server] != l {
		return
	}
	delete(c.links, server)
	c.next(&worker.Event{Kind: worker.Broken, From: server})
}

// fillRows sets the gradients for rows of a partition.
func (c *contribution) fillRows(m *model, p int, dst []shard.RowGradients, lend bool) {
	if m.keys == nil {
		return
	}
	n := 0
	first := -1
	for i, key := range c.keys {
		if m.owner(key) == p {
			if first < 0 {
				first = i * m.dimension
			}
			n++
		}
	}
	rows := &dst[0]
	rows.Resize(n, m.dimension)
	if lend && n > 0 {
		rows.Lend(c.lent[first : first+n*m.dimension])
	}
	n = 0
	for i, key := range c.keys {
		if m.owner(key) == p {
			rows.Keys[n], rows.Counts[n] = key, c.counts[i]
			copy(rows.Values[n*m.dimension:], c.lent[i*m.dimension:(i+1)*m.dimension])
			n++
		}
	}
}

// decodeRowSums reads the sums for rows as one server sends them to another.
func decodeRowSums(m *model, b []byte, dst []shard.RowGradients) {
	n := int(binary.LittleEndian.Uint64(b))
	dst[0].Resize(n, m.dimension)
	b = b[8:]
	b = b[copy(wire.Bytes(dst[0].Keys), b):]
	b = b[copy(wire.Bytes(dst[0].Counts), b):]
	copy(wire.Bytes(dst[0].Values), b)
}
