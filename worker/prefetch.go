package worker

import (
	"math/bits"

	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// prefetcher computes which embedding rows the next training step reads. The data plan determines them, so the pull of
// a version can also request the rows of the step that starts from it, and a step needs only one round trip.
type prefetcher struct {
	dimension int // of a row
	// wanted is the union of the rows that this worker's replicas read in the last prepared step, sorted by key.
	wanted [1]paramserver.Rows

	// Scratch space over all keys of the dataset. An id is an index into keys.
	keys     []uint64 // ascending
	position []uint32 // by id: 1-based position in the list being built, or 0
	marks    []uint64 // bit set of ids
	all      []uint32 // marked ids, ascending
}

// drawnBatch holds a replica's records for one training step, and the embedding rows that they use. Within a batch,
// rows are numbered in order of first use; on the wire they are sorted by key.
type drawnBatch struct {
	batch     model.Batch
	buffer    model.Batch // buffer for records that must be copied
	truncated model.Batch // buffer for lists that an embedding truncates to their last items
	indices   []uint32    // the batch's categories as row numbers
	table     []float32   // buffer for the rows
	ids       []uint32    // id of each row
	counts    []uint32    // number of uses of each row
	positions []uint32    // position of each row in prefetcher.wanted
	order     []uint32    // row numbers sorted by key

	gradients shard.RowGradients
}

func newPrefetcher(keys []uint64, dimension int) *prefetcher {
	return &prefetcher{dimension: dimension, keys: keys, position: make([]uint32, len(keys)), marks: make([]uint64, (len(keys)+63)/64)}
}

// maxSharedValues limits each row buffer that a worker shares with servers. Rows that do not fit are copied instead.
const maxSharedValues = 4 << 20

// rowLengths returns the buffer sizes that useRowBuffers needs: one for pulled rows, and two for each contribution.
func (o *objective) rowLengths(assigned []uint32) []int {
	tables := o.model.Tables()
	if len(tables) == 0 || o.table == nil {
		return nil
	}
	values := func(replicas int) int {
		rows := min(replicas*o.plan.Batch*o.table.NumCategories(), 2*len(o.table.Keys())) // A merge reserves space for the rows of both halves.
		return min(rows*tables[0].Dimension, maxSharedValues)
	}
	lengths := []int{values(len(assigned))}
	for _, node := range o.cover(assigned) {
		lengths = append(lengths, values(node.Hi-node.Lo), values(node.Hi-node.Lo))
	}
	return lengths
}

// useRowBuffers places rows and row gradients in buffers of the sizes that rowLengths returned.
func (s *replicaSet) useRowBuffers(buffers [][]float32) {
	if len(buffers) == 0 {
		return
	}
	s.prefetch.wanted[0].Values, buffers = buffers[0], buffers[1:]
	for i, node := range s.cover {
		r := s.find(node.shard, node.Lo)
		if node.Hi-node.Lo == 1 {
			r.now.gradients.Values, r.next.gradients.Values = buffers[2*i], buffers[2*i+1]
		} else {
			r.sums[0].Values, r.sums[1].Values = buffers[2*i], buffers[2*i+1]
		}
	}
}

// prepare draws the records of training step t and returns the embedding rows to pull for it. It leaves the replicas'
// current batches untouched, because their gradients may be in flight. After the last step it draws no records. It
// returns nil for a model without an embedding table.
func (s *replicaSet) prepare(t uint64) []paramserver.Rows {
	a := s.prefetch
	if a == nil {
		return nil
	}
	for _, r := range s.replicas {
		r.records = r.records[:0]
		if t < s.objective.plan.Steps() {
			r.records = s.objective.recordsOf(r, t)
		}
		r.next.batch = s.objective.model.Shorten(s.objective.table.View(r.records, &r.next.buffer), &r.next.truncated)
		a.indexRows(&r.next)
	}
	a.mergeRows(s.replicas)
	return a.wanted[:]
}

// indexRows numbers the distinct rows of a batch, and replaces its categories with those numbers.
func (a *prefetcher) indexRows(d *drawnBatch) {
	d.ids, d.counts = d.ids[:0], d.counts[:0]
	d.indices = sparse.Resize(d.indices, len(d.batch.Categories))
	for i, id := range d.batch.Categories {
		index := a.position[id]
		if index == 0 {
			d.ids, d.counts = append(d.ids, id), append(d.counts, 0)
			index = uint32(len(d.ids))
			a.position[id] = index
		}
		d.counts[index-1]++
		d.indices[i] = index - 1
	}
	d.batch.Categories = d.indices
	a.mark(d.ids)
	a.collect()
	d.order = sparse.Resize(d.order, len(d.ids))
	d.gradients.Resize(len(d.ids), a.dimension)
	for i, id := range a.all {
		row := a.position[id] - 1
		a.position[id] = 0
		d.order[i], d.gradients.Keys[i], d.gradients.Counts[i] = row, a.keys[id], d.counts[row]
	}
}

// mergeRows builds the union of the rows that the replicas use.
func (a *prefetcher) mergeRows(replicas []*replica) {
	if len(replicas) > 1 {
		for _, r := range replicas {
			a.mark(r.next.ids)
		}
		a.collect()
	} // With a single replica, indexRows has left its list in a.all.
	wanted := &a.wanted[0]
	wanted.Keys = sparse.Resize(wanted.Keys, len(a.all))
	wanted.Values = sparse.Resize(wanted.Values, len(a.all)*a.dimension)
	for i, id := range a.all {
		wanted.Keys[i], a.position[id] = a.keys[id], uint32(i+1)
	}
	for _, r := range replicas {
		r.next.positions = sparse.Resize(r.next.positions, len(r.next.ids))
		for i, id := range r.next.ids {
			r.next.positions[i] = a.position[id] - 1
		}
	}
	for _, id := range a.all {
		a.position[id] = 0
	}
}

func (a *prefetcher) mark(ids []uint32) {
	for _, id := range ids {
		a.marks[id/64] |= 1 << (id % 64)
	}
}

// collect moves the marked ids to a.all.
func (a *prefetcher) collect() {
	a.all = a.all[:0]
	for i, word := range a.marks {
		if word == 0 {
			continue
		}
		a.marks[i] = 0
		for ; word != 0; word &= word - 1 {
			a.all = append(a.all, uint32(64*i+bits.TrailingZeros64(word)))
		}
	}
}

// begin makes the prefetched batch the replica's current one, and copies in its pulled rows.
func (a *prefetcher) begin(r *replica) {
	r.now, r.next = r.next, r.now
	r.now.table = sparse.Resize(r.now.table, len(r.now.ids)*a.dimension)
	r.now.batch.Table = r.now.table
	copyRows(r.now.table, a.wanted[0].Values, r.now.positions, a.dimension)
}

// end sorts a replica's row gradients by key.
func (a *prefetcher) end(r *replica) {
	copyRows(r.now.gradients.Values, r.workspace.TableGradient(), r.now.order, a.dimension)
	r.rows = r.now.gradients
}

// copyRows sets row i of dst to row from[i] of src.
func copyRows(dst, src []float32, from []uint32, dimension int) {
	if dimension == 1 {
		for i, row := range from {
			dst[i] = src[row]
		}
		return
	}
	for i, row := range from {
		copy(dst[i*dimension:(i+1)*dimension], src[int(row)*dimension:])
	}
}
