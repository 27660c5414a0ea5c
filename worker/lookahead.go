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
type lookahead struct {
	dimension int // of a row
	// wanted is the union of the rows that this worker's replicas read in the last prepared step, sorted by key.
	wanted [1]paramserver.Rows

	// Scratch space over all keys of the dataset. An id is an index into keys.
	keys  []uint64 // ascending
	named []uint32 // by id: 1-based position in the list being built, or 0
	marks []uint64 // bit set of ids
	all   []uint32 // marked ids, ascending
}

// drawnBatch holds a replica's records for one training step, and the embedding rows that they use. Within a batch,
// rows are numbered in order of first use; on the wire they are sorted by key.
type drawn struct {
	batch  model.Batch
	memory model.Batch // buffer for records that must be copied
	short  model.Batch // buffer for lists that an embedding truncates to their last items
	places []uint32    // the batch's categories as row numbers
	table  []float32   // buffer for the rows
	ids    []uint32    // id of each row
	counts []uint32    // number of uses of each row
	among  []uint32    // position of each row in prefetcher.wanted
	order  []uint32    // row numbers sorted by key

	gradients shard.RowGradients
}

func newLookahead(keys []uint64, dimension int) *lookahead {
	return &lookahead{dimension: dimension, keys: keys, named: make([]uint32, len(keys)), marks: make([]uint64, (len(keys)+63)/64)}
}

// maxSharedValues limits each row buffer that a worker shares with servers. Rows that do not fit are copied instead.
const mostSharedValues = 4 << 20

// rowLengths returns the buffer sizes that useRowBuffers needs: one for pulled rows, and two for each contribution.
func (o *objective) rowLengths(carried []uint32) []int {
	tables := o.model.Tables()
	if len(tables) == 0 || o.table == nil {
		return nil
	}
	values := func(replicas int) int {
		rows := min(replicas*o.plan.Batch*o.table.NumCategories(), 2*len(o.table.Keys())) // A merge reserves space for the rows of both halves.
		return min(rows*tables[0].Dimension, mostSharedValues)
	}
	lengths := []int{values(len(carried))}
	for _, node := range o.cover(carried) {
		lengths = append(lengths, values(node.Hi-node.Lo), values(node.Hi-node.Lo))
	}
	return lengths
}

// useRowBuffers places rows and row gradients in buffers of the sizes that rowLengths returned.
func (s *share) keepRowsIn(rooms [][]float32) {
	if len(rooms) == 0 {
		return
	}
	s.ahead.wanted[0].Values, rooms = rooms[0], rooms[1:]
	for i, node := range s.cover {
		r := s.find(node.shard, node.Lo)
		if node.Hi-node.Lo == 1 {
			r.now.gradients.Values, r.next.gradients.Values = rooms[2*i], rooms[2*i+1]
		} else {
			r.sums[0].Values, r.sums[1].Values = rooms[2*i], rooms[2*i+1]
		}
	}
}

// prepare draws the records of training step t and returns the embedding rows to pull for it. It leaves the replicas'
// current batches untouched, because their gradients may be in flight. After the last step it draws no records. It
// returns nil for a model without an embedding table.
func (s *share) prepare(t uint64) []paramserver.Rows {
	a := s.ahead
	if a == nil {
		return nil
	}
	for _, r := range s.replicas {
		r.records = r.records[:0]
		if t < s.objective.plan.Steps() {
			r.records = s.objective.recordsOf(r, t)
		}
		r.next.batch = s.objective.model.Shorten(s.objective.table.View(r.records, &r.next.memory), &r.next.short)
		a.name(&r.next)
	}
	a.unite(s.replicas)
	return a.wanted[:]
}

// indexRows numbers the distinct rows of a batch, and replaces its categories with those numbers.
func (a *lookahead) name(d *drawn) {
	d.ids, d.counts = d.ids[:0], d.counts[:0]
	d.places = sparse.Resize(d.places, len(d.batch.Categories))
	for i, id := range d.batch.Categories {
		place := a.named[id]
		if place == 0 {
			d.ids, d.counts = append(d.ids, id), append(d.counts, 0)
			place = uint32(len(d.ids))
			a.named[id] = place
		}
		d.counts[place-1]++
		d.places[i] = place - 1
	}
	d.batch.Categories = d.places
	a.mark(d.ids)
	a.collect()
	d.order = sparse.Resize(d.order, len(d.ids))
	d.gradients.Resize(len(d.ids), a.dimension)
	for i, id := range a.all {
		row := a.named[id] - 1
		a.named[id] = 0
		d.order[i], d.gradients.Keys[i], d.gradients.Counts[i] = row, a.keys[id], d.counts[row]
	}
}

// mergeRows builds the union of the rows that the replicas use.
func (a *lookahead) unite(replicas []*replica) {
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
		wanted.Keys[i], a.named[id] = a.keys[id], uint32(i+1)
	}
	for _, r := range replicas {
		r.next.among = sparse.Resize(r.next.among, len(r.next.ids))
		for i, id := range r.next.ids {
			r.next.among[i] = a.named[id] - 1
		}
	}
	for _, id := range a.all {
		a.named[id] = 0
	}
}

func (a *lookahead) mark(ids []uint32) {
	for _, id := range ids {
		a.marks[id/64] |= 1 << (id % 64)
	}
}

// collect moves the marked ids to a.all.
func (a *lookahead) collect() {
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
func (a *lookahead) begin(r *replica) {
	r.now, r.next = r.next, r.now
	r.now.table = sparse.Resize(r.now.table, len(r.now.ids)*a.dimension)
	r.now.batch.Table = r.now.table
	copyRows(r.now.table, a.wanted[0].Values, r.now.among, a.dimension)
}

// end sorts a replica's row gradients by key.
func (a *lookahead) end(r *replica) {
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
