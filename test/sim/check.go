package sim

import (
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// The checkers take the expected values from the reference model and the Raft log, never from the code under test. They
// verify rules I1 to I6 of the top-level DESIGN.md, and that partitions differ by at most one version (P3).

// checker holds the observations that the invariants are checked against.
type checker struct {
	published []uint64 // by partition, in this lineage
	holds     map[copyKey]uint64
	written   map[copyKey]uint64 // latest checkpoint part written by any server
	acked     [][]uint64         // async: acknowledged steps, by partition and replica
	computed  map[workKey]bool
	repeated  map[uint64]bool // steps that a worker has recomputed
	// In-sync notices that primaries sent to joining copies, and those that arrived in time.
	noticeSent, noticeReceived map[syncNotice]bool
}

// syncNotice is a primary's notice that a task is in sync for a partition (B9).
type syncNotice struct {
	task      string
	partition int
	fence     wire.Fence
}

// workKey identifies one gradient computation by one worker.
type workKey struct {
	task    string
	lineage uint32
	step    uint64
	replica uint32
}

// copyKey identifies a copy of a partition.
type copyKey struct {
	task      string
	partition int
	lineage   uint32
}

func newChecker(m *model) checker {
	c := checker{
		holds: make(map[copyKey]uint64), written: make(map[copyKey]uint64), computed: make(map[workKey]bool), repeated: make(map[uint64]bool),
		noticeSent: make(map[syncNotice]bool), noticeReceived: make(map[syncNotice]bool),
	}
	c.reset(m)
	return c
}

// reset starts a new lineage.
func (c *checker) reset(m *model) {
	c.published = make([]uint64, m.partitions)
	c.acked = make([][]uint64, m.partitions)
	for p := range c.acked {
		c.acked[p] = make([]uint64, m.replicas)
	}
}

// violate records an invariant violation, which ends the simulation.
func (w *world) violate(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
		w.tracef("VIOLATION: %s", w.violation)
	}
}

// isListed reports whether the log currently lists task as a copy of partition p.
func (w *world) isListed(task string, p int) bool {
	return slices.Contains(w.control.copies[p].Listed, task)
}

// checkCopy compares a listed copy with the reference (I1, I2, I4).
func (w *world) checkCopy(s *simServer, p int) {
	part := s.partitions[p]
	if part == nil || part.State() == nil || !w.isListed(s.id, p) || s.gang.GetLineage() != w.control.lineage {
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
	if !sameBits(values.Data, w.reference.at(values.Version).values[first:end]) {
		w.violate("%s: partition %d has other bits at version %d", s.id, p, values.Version)
	}
	w.checkNorms(s, p)
}

// checkNorms checks that a copy has its terms of the gradient norm for all versions of its lineage (P9).
func (w *world) checkNorms(s *simServer, p int) {
	history := s.partitions[p].NormHistory()
	for version := s.partitions[p].State().Version(); version > w.control.restored; version-- {
		want := w.reference.squaredNorm(w.reference.sum(w.reference.at(version-1), 0, w.model.replicas), p)
		if term, known := history.At(version); !known || term.Rounded != want {
			w.violate("%s: partition %d has the squared norm %v for version %d, want %v", s.id, p, term, version, want)
		}
	}
}

// willRollBack reports whether the log has promoted a copy that was never in sync, which forces a rollback.
func (w *world) willRollBack(p int) bool {
	c := &w.control.copies[p]
	return c.Inherited != wire.Fence{} && !w.noticeSent[syncNotice{c.Primary(), p, c.Inherited}]
}

// checkRollback checks that a rollback is justified: some partition has no copy left that is known to be in sync (I3).
func (w *world) checkRollback() {
	for p, c := range w.control.copies {
		hasCopy := func(task string) bool {
			s := w.servers[task]
			if s == nil || s.dead || w.control.late[task] || !slices.Contains(w.control.tasks, s.process) {
				return false
			}
			return s.partitions[p] != nil && s.partitions[p].State() != nil
		}
		if !slices.ContainsFunc(c.Listed, hasCopy) && !(hasCopy(c.Joining) && w.noticeReceived[syncNotice{c.Joining, p, c.Fence}]) {
			return
		}
	}
	w.violate("all partitions go back to a checkpoint, although each has a copy with everything")
}

// checkPublished checks that all listed copies hold a version that the primary publishes (I3, I4).
func (w *world) checkPublished(s *simServer, p int, version uint64) {
	if s.gang.GetLineage() != w.control.lineage || w.model.async {
		return
	}
	for _, task := range w.control.copies[p].Listed {
		if task != s.id && !w.willRollBack(p) && w.holds[copyKey{task, p, w.control.lineage}] < version && version > w.control.restored {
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

// checkPromoted checks that a new primary has every update that was published (I3).
func (w *world) checkPromoted(s *simServer, p int) {
	part := s.partitions[p]
	if now := &w.control.copies[p]; part == nil || !part.Leads() || now.Primary() != s.id || now.Fence != s.gang.Partitions[p].Fence {
		return
	}
	if part.State() == nil {
		return // It reports itself lost, and checkRollback verifies the reason.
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

// checkRead checks the parameters that a worker computes with (I1, I6).
func (w *world) checkRead(c *client, version uint64) {
	if c.gang.GetLineage() != w.control.lineage {
		return // The work of an old lineage is discarded.
	}
	if w.model.async {
		w.checkReadAsync(c, version)
		return
	}
	want := w.reference.at(version)
	for p := range w.model.partitions {
		first, end := w.model.span(p)
		if !sameBits(c.memory.values[first:end], want.values[first:end]) {
			w.violate("%s computes with other values than version %d of partition %d has", c.id, version, p)
		}
		d := w.model.dimension
		for i, key := range c.memory.keys[p] {
			if !sameBits(c.memory.rows[p][i*d:(i+1)*d], want.row(w.model, key)) {
				w.violate("%s computes with other values than row %016x has in version %d", c.id, key, version)
			}
		}
	}
}

func (w *world) checkReadAsync(c *client, version uint64) {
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

// checkPart compares a checkpoint part with the reference (I5).
func (w *world) checkPart(version uint64, p int, written *part) {
	if w.model.async {
		marks, ok := w.model.marksIn(written.state.Slots[0])
		if !ok || !slices.Equal(marks, written.state.Marks) || slices.Min(marks) != version {
			w.violate("the checkpoint %d has values of partition %d with marks %v, and says %v", version, p, marks, written.state.Marks)
		}
		return
	}
	want := w.reference.at(version)
	first, end := w.model.span(p)
	ok := sameBits(written.state.Slots[0], want.values[first:end])
	for i, slot := range written.state.Slots[1:] {
		ok = ok && sameBits(slot, want.slots[i][first:end])
	}
	if !ok {
		w.violate("the checkpoint %d has other values in partition %d", version, p)
	}
	for _, rows := range written.rows {
		for i, key := range rows.Keys {
			if !sameBits(rows.Row(i)[:w.model.dimension], want.row(w.model, key)) {
				w.violate("the checkpoint %d has another row %016x", version, key)
			}
		}
	}
}

// checkPendingCheckpoint is called when a worker skips a checkpoint because another is in flight. It checks that the
// other can still complete (I5).
func (w *world) checkPendingCheckpoint(s *simWorker, version uint64) {
	if s.gang != w.control.gang || w.model.async {
		return // The worker is yet to receive the new assignment.
	}
	for p, c := range w.control.copies {
		primary := w.servers[c.Primary()]
		if primary.dead || primary.gang != w.control.gang || w.willRollBack(p) || w.written[copyKey{"", p, w.control.lineage}] >= version {
			continue
		}
		part := primary.partitions[p]
		hasMovedOn := part.State() != nil && part.State().Version() > version
		if hasMovedOn && (part.Frozen() == nil || part.Frozen().Version < version) {
			w.violate("%s waits for the checkpoint %d, whose part %d is lost", s.id, version, p)
		}
	}
}

// recordWork records a computation. Only a repeat by the same worker counts, because duplicates on other workers run in
// parallel.
func (w *world) recordWork(done workKey) {
	if w.computed[done] {
		w.repeated[done.step] = true
	}
	w.computed[done] = true
}

func sameBits(a, b []float32) bool {
	return slices.EqualFunc(a, b, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) })
}

// recordAck records a follower's acknowledgment.
func (w *world) recordAck(s *simServer, resp *server.Response) {
	if resp.Header.Type == training.FrameAck {
		key := copyKey{s.id, int(resp.Header.Partition), s.gang.GetLineage()}
		w.holds[key] = max(w.holds[key], resp.Header.Version)
	}
}

// marksIn derives each replica's number of applied steps from the values of an async job; see model.asyncLeaf.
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

// span returns the range of a partition.
func (m *model) span(p int) (first, end int) { return shard.Range(len(m.initial), m.partitions, p) }
