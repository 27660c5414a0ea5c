package worker

import (
	"github.com/weir-ml/weir/internal/kernel/cores"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// A worker passes over the dense gradients of its replicas once. It adds, checks and hashes each block while that is in the
// CPU cache, and spreads the partitions over its CPUs (C12).

// span is the range of a partition within the gradient of its shard.
type span struct{ shard, first, end int }

func (o *objective) spans() []span {
	ends := make([]int, o.division.NumShards())
	for m := range ends {
		_, ends[m] = o.division.Range(m)
	}
	spans := make([]span, max(o.partitions, len(ends)))
	for p := range spans {
		m, first, end := shard.Cut(ends, len(spans), p)
		start, _ := o.division.Range(m)
		spans[p] = span{m, first - start, end - start}
	}
	return spans
}

// summer has the buffers with which one thread adds gradients.
type summer struct {
	adder shard.Adder
	parts []shard.Contribution
}

// members returns the replicas of a subtree, and prepares the first one to receive their sum.
func (s *replicaSet) members(node subtree) []*replica {
	first := s.find(node.shard, node.Lo)
	if first.scans == nil {
		first.scans = make([]shard.Scan, len(s.spans))
	}
	return s.replicas[first.position:][:node.Hi-node.Lo]
}

// addRest adds the dense gradients of a subtree, except in the partitions that were added for an early push.
func (s *replicaSet) addRest(node subtree) {
	members := s.members(node)
	threads := cores.For(len(s.spans), len(members)*len(members[0].gradient))
	for len(s.summers) < threads {
		s.summers = append(s.summers, summer{})
	}
	if threads > 1 {
		cores.Each(threads, len(s.spans), func(thread, p int) { s.addIfNeeded(&s.summers[thread], members, p) })
		return
	}
	for p := range s.spans { // A small model's step allocates nothing.
		s.addIfNeeded(&s.summers[0], members, p)
	}
}

func (s *replicaSet) addIfNeeded(u *summer, members []*replica, partition int) {
	if s.spans[partition].shard == members[0].shard && !s.overlap.hasAdded(partition) {
		s.addPartition(u, members, partition)
	}
}

// addPartition adds the gradients of a subtree's members for one partition, as that partition would (C11).
func (s *replicaSet) addPartition(u *summer, members []*replica, partition int) {
	first, end := s.spans[partition].first, s.spans[partition].end
	u.parts = u.parts[:0]
	for _, r := range members {
		leaf := shard.Subtree{Lo: r.index, Hi: r.index + 1}
		u.parts = append(u.parts, shard.Contribution{Name: shard.Name{Subtree: leaf}, Gradient: r.gradient[first:end]})
	}
	sum := members[0]
	averages := shard.AveragesIn(first, end, len(sum.total), s.objective.model.NumAverages())
	u.adder.Format = s.objective.precision.Of(end - first - averages)
	sum.scans[partition] = u.adder.SumAndScan(u.parts, sum.total[first:end], averages)
}

// isRejected reports whether the servers would find that the gradient of a contribution is not finite. It omits the
// partitions that were added for an early push, which overlap has checked.
func (s *replicaSet) isRejected(c paramserver.Contribution) bool {
	for p, span := range s.spans {
		if span.shard == c.Shard && !s.overlap.hasAdded(p) && !c.Scans[p].IsFinite {
			return true
		}
	}
	return len(c.Tables) > 0 && shard.Rejects(nil, 0, 0, rowValues(c.Tables))
}

// rowValues returns the gradients of the rows of all tables. It copies them only if there are several tables.
func rowValues(tables []shard.RowGradients) (values []float32) {
	if len(tables) == 1 {
		return tables[0].Values
	}
	for i := range tables {
		values = append(values, tables[i].Values...)
	}
	return values
}
