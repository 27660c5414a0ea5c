package sim

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// The checkers know what is right from the truth and from the log, and never ask the code that they check.
// They verify rules I1 to I6 of the top-level DESIGN.md, and that partitions differ by at most one version (P3).

// checker has what was seen of a training so far.
type checker struct {
	published []uint64 // by partition, in this lineage
	holds     map[hold]uint64
	written   map[hold]uint64 // newest part of a checkpoint, whoever wrote it
	acked     [][]uint64      // async: steps of each replica that a partition has answered for
	computed  map[work]bool
	repeated  map[uint64]bool // steps that a worker has computed again
	// What primaries have said to joining copies, and what these have heard of it in time.
	vouchSent, vouchHeard map[vouch]bool
}

// vouch is the word of a primary that a task has joined a partition.
type vouch struct {
	task      string
	partition int
	fence     wire.Fence
}

// work is what a worker does for a training step.
type work struct {
	task    string
	lineage uint32
	step    uint64
	replica uint32
}

// hold names a copy.
type hold struct {
	task      string
	partition int
	lineage   uint32
}

func newChecker(m *model) checker {
	c := checker{
		holds: make(map[hold]uint64), written: make(map[hold]uint64), computed: make(map[work]bool), repeated: make(map[uint64]bool),
		vouchSent: make(map[vouch]bool), vouchHeard: make(map[vouch]bool),
	}
	c.reset(m)
	return c
}

// reset begins with a lineage.
func (c *checker) reset(m *model) {
	c.published = make([]uint64, m.partitions)
	c.acked = make([][]uint64, m.partitions)
	for p := range c.acked {
		c.acked[p] = make([]uint64, m.replicas)
	}
}

// violate ends the simulation.
func (w *world) violate(format string, args ...any) {
	if w.violation == "" {
		w.violation = sprintf(format, args...)
		w.say("VIOLATION: %s", w.violation)
	}
}

// counts reports whether a server has a listed copy of a partition, as the log says now.
func (w *world) counts(task string, p int) bool {
	return slices.Contains(w.control.copies[p].Listed, task)
}

// look compares a copy that counts with the truth (I1, I2, I4).
func (w *world) look(s *serverSide, p int) {
	part := s.partitions[p]
	if part == nil || part.State() == nil || !w.counts(s.id, p) || s.gang.GetLineage() != w.control.lineage {
		return
	}
	state := part.State()
	values := state.Newest()
	defer state.Release(values)
	if w.model.async {
		marks, ok := w.model.marksIn(values.Data)
		if !ok || !slices.Equal(marks, state.Marks()) {
			w.violate("%s: partition %d has marks %v, and its values have %v", s.id, p, state.Marks(), marks)
		}
		return
	}
	first, end := w.model.span(p)
	if !same(values.Data, w.truth.at(values.Version).values[first:end]) {
		w.violate("%s: partition %d has other bits at version %d", s.id, p, values.Version)
	}
}

// doomed reports whether the log has made a copy the primary that was never vouched for. All partitions are about to go back then.
func (w *world) doomed(p int) bool {
	c := &w.control.copies[p]
	return c.Inherited != wire.Fence{} && !w.vouchSent[vouch{c.Primary(), p, c.Inherited}]
}

// goesBack checks that all partitions go back for a reason: one of them has no copy left that is known to have everything (I3).
func (w *world) goesBack() {
	for p, c := range w.control.copies {
		has := func(task string) bool {
			s := w.servers[task]
			if s == nil || s.dead || w.control.late[task] || !slices.Contains(w.control.tasks, s.process) {
				return false
			}
			return s.partitions[p] != nil && s.partitions[p].State() != nil
		}
		if !slices.ContainsFunc(c.Listed, has) && !(has(c.Joining) && w.vouchHeard[vouch{c.Joining, p, c.Fence}]) {
			return
		}
	}
	w.violate("all partitions go back to a checkpoint, although each has a copy with everything")
}

// publishes checks what a primary says that all copies have (I3, I4).
func (w *world) publishes(s *serverSide, p int, version uint64) {
	if s.gang.GetLineage() != w.control.lineage || w.model.async {
		return
	}
	for _, task := range w.control.copies[p].Listed {
		if task != s.id && !w.doomed(p) && w.holds[hold{task, p, w.control.lineage}] < version && version > w.control.restored {
			w.violate("%s publishes version %d of partition %d, which %s does not hold", s.id, version, p, task)
		}
	}
	w.checker.published[p] = max(w.checker.published[p], version)
	for q, other := range w.checker.published {
		if other+1 < version && version > w.control.restored+1 {
			w.violate("partition %d has published version %d, partition %d only %d", p, version, q, other)
		}
	}
}

// promoted checks that a new primary has all that was answered (I3).
func (w *world) promoted(s *serverSide, p int) {
	part := s.partitions[p]
	if now := &w.control.copies[p]; part == nil || !part.Leads() || now.Primary() != s.id || now.Fence != s.gang.Partitions[p].Fence {
		return
	}
	if part.State() == nil {
		return // It reports itself lost, and goesBack looks at the reason.
	}
	if w.model.async {
		for r, clock := range w.acked[p] {
			if part.State().Marks()[r] < clock {
				w.violate("%s leads partition %d with %d steps of replica %d, and %d were answered for", s.id, p, part.State().Marks()[r], r, clock)
			}
		}
	} else if version := part.State().Version(); version < w.checker.published[p] {
		w.violate("%s leads partition %d with version %d, and %d was published", s.id, p, version, w.checker.published[p])
	}
}

// read checks what a worker computes with (I1, I6).
func (w *world) read(c *client, version uint64) {
	if c.gang.GetLineage() != w.control.lineage {
		return // What it does comes to nothing.
	}
	if w.model.async {
		w.readAsync(c, version)
		return
	}
	truth := w.truth.at(version)
	for p := range w.model.partitions {
		first, end := w.model.span(p)
		if !same(c.memory.values[first:end], truth.values[first:end]) {
			w.violate("%s computes with other values than version %d of partition %d has", c.id, version, p)
		}
		d := w.model.dimension
		for i, key := range c.memory.keys[p] {
			if !same(c.memory.rows[p][i*d:(i+1)*d], truth.row(w.model, key)) {
				w.violate("%s computes with other values than row %016x has in version %d", c.id, key, version)
			}
		}
	}
}

func (w *world) readAsync(c *client, version uint64) {
	for p := range w.model.partitions {
		first, end := w.model.span(p)
		marks, ok := w.model.marksIn(c.memory.values[first:end])
		if !ok {
			w.violate("%s computes with values of partition %d that no steps make", c.id, p)
			return
		}
		if slices.Min(marks)+w.model.staleness < version {
			w.violate("%s makes step %d with partition %d at %v: the bound is %d", c.id, version, p, marks, w.model.staleness)
		}
	}
}

// checkPart compares a part of a checkpoint with the truth (I5).
func (w *world) checkPart(version uint64, p int, written *part) {
	if w.model.async {
		marks, ok := w.model.marksIn(written.state.Slots[0])
		if !ok || !slices.Equal(marks, written.state.Marks) || slices.Min(marks) != version {
			w.violate("the checkpoint %d has values of partition %d with marks %v, and says %v", version, p, marks, written.state.Marks)
		}
		return
	}
	truth := w.truth.at(version)
	first, end := w.model.span(p)
	ok := same(written.state.Slots[0], truth.values[first:end])
	for i, slot := range written.state.Slots[1:] {
		ok = ok && same(slot, truth.slots[i][first:end])
	}
	if !ok {
		w.violate("the checkpoint %d has other values in partition %d", version, p)
	}
	for _, rows := range written.rows {
		for i, key := range rows.Keys {
			if !same(rows.Row(i)[:w.model.dimension], truth.row(w.model, key)) {
				w.violate("the checkpoint %d has another row %016x", version, key)
			}
		}
	}
}

// waitsFor checks a worker that wishes for no checkpoint since one is on its way: that one can still come about (I5).
func (w *world) waitsFor(s *workerSide, version uint64) {
	if s.gang != w.control.gang || w.model.async {
		return // It will hear what has changed.
	}
	for p, c := range w.control.copies {
		primary := w.servers[c.Primary()]
		if primary.dead || primary.gang != w.control.gang || w.doomed(p) || w.written[hold{"", p, w.control.lineage}] >= version {
			continue
		}
		if part := primary.partitions[p]; part.State() != nil && part.State().Version() > version && (part.Frozen() == nil || part.Frozen().Version < version) {
			w.violate("%s waits for the checkpoint %d, whose part %d is lost", s.id, version, p)
		}
	}
}

// computes notes what a worker does. Others may do it, too: that takes nobody's time.
func (w *world) computes(done work) {
	if w.computed[done] {
		w.repeated[done.step] = true
	}
	w.computed[done] = true
}

func same(a, b []float32) bool {
	return slices.EqualFunc(a, b, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) })
}

// confirms notes what a follower confirms.
func (w *world) confirms(s *serverSide, a *server.Answer) {
	if a.Header.Type == training.FrameHeld {
		key := hold{s.id, int(a.Header.Partition), s.gang.GetLineage()}
		w.holds[key] = max(w.holds[key], a.Header.Version)
	}
}

// marksIn reads from values of an async training how many steps of each replica are in them, see model.asyncLeaf.
func (m *model) marksIn(values []float32) (marks []uint64, ok bool) {
	marks = make([]uint64, m.replicas)
	for i, x := range values {
		if !(x <= 0 && x > -1e6) {
			return marks, false
		}
		steps := uint64(math.Round((math.Sqrt(1-8*float64(x)) - 1) / 2)) // 1 + 2 + … + steps = −x
		if i < m.replicas {
			marks[i] = steps
		}
		if float32(steps*(steps+1)/2) != -x || marks[i%m.replicas] != steps {
			return marks, false
		}
	}
	return marks, true
}

// span returns the values of a partition.
func (m *model) span(p int) (first, end int) { return shard.Range(len(m.initial), m.partitions, p) }
