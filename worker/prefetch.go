package worker

import (
	"math/bits"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/model/sparse"
	"github.com/weir-ml/weir/internal/runtime/retrieval"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// prefetcher computes which embedding rows the next training step reads. The data plan determines them, so the pull of
// a version can also request the rows of the step that starts from it, and a step needs only one round trip.
type prefetcher struct {
	dimension int // the length of a row
	// needed is the union of the rows that this worker's replicas read in the last prepared step, sorted by key.
	needed [1]paramserver.Rows

	// narrowed is non-nil if the dataset has too many keys for scratch space over all of them.
	narrowed *stepKeys

	// Scratch space over all keys of the dataset or, if narrowed is set, over the keys of the step. An id is an index
	// into keys.
	keys     []uint64 // ascending
	position []uint32 // by id: a count or a position while a list is built, and otherwise 0
	marks    []uint64 // bit set of ids
	all      []uint32 // marked ids, ascending
}

// loadedBatch holds a replica's records for one training step, and the embedding rows that they use. The rows are
// numbered in the order of their keys.
type loadedBatch struct {
	batch     model.Batch
	buffer    model.Batch // buffer for records that must be copied
	truncated model.Batch // buffer for lists that an embedding truncates to their last items
	keys      []uint64    // key of each category value before truncation, or empty; see stepKeys
	indices   []uint32    // the batch's categories as row numbers
	table     []float32   // buffer for the rows
	ids       []uint32    // id of each row
	positions []uint32    // position of each row in prefetcher.needed, unless the batch uses all of them

	pairs     *retrieval.Pairs // the inputs of the towers; nil unless the model has a catalog
	gradients shard.RowGradients
}

func newPrefetcher(keys []uint64, dimension int) *prefetcher {
	if len(keys) > maxIndexedKeys {
		return &prefetcher{dimension: dimension, narrowed: &stepKeys{dataset: keys}}
	}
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
	s.prefetch.needed[0].Values, buffers = buffers[0], buffers[1:]
	for i, node := range s.cover {
		r := s.find(node.shard, node.Lo)
		if node.Hi-node.Lo == 1 {
			r.current.gradients.Values, r.next.gradients.Values = buffers[2*i], buffers[2*i+1]
		} else {
			r.sums[0].Values, r.sums[1].Values = buffers[2*i], buffers[2*i+1]
		}
	}
}

// prepare draws the records of training step t and returns the embedding rows to pull for it. It leaves the replicas'
// current batches untouched, because their gradients may be in flight. After the last step it draws no records. It
// returns nil for a model without an embedding table.
func (s *replicaSet) prepare(t uint64) []paramserver.Rows {
	exists := s.seek(t) && t < s.objective.plan.Steps()
	a := s.prefetch
	if a == nil {
		return nil
	}
	defer s.objective.meter.End(s.objective.meter.Begin(timing.Compute)) // Most of it is indexing.
	for _, r := range s.replicas {
		r.records = r.records[:0]
		if exists {
			r.records = s.objective.recordsOf(r, t)
		}
		if s.objective.sampler != nil {
			s.objective.addNegatives(r, t)
			continue
		}
		r.next.batch = s.objective.model.Shorten(s.objective.table.View(r.records, &r.next.buffer), &r.next.truncated)
		if a.narrowed != nil {
			r.next.keys = s.objective.table.AppendInlineKeys(r.next.keys[:0], r.records)
		}
	}
	a.index(s.replicas)
	return a.needed[:]
}

// index numbers the rows of the replicas' next batches. It leaves the dataset's indices of their union in p.all.
func (p *prefetcher) index(replicas []*replica) {
	if p.narrowed != nil {
		p.keys = p.narrowed.renumber(replicas)
		// All of both buffers is zero between steps.
		p.position, p.marks = sparse.Resize(p.position, len(p.keys)), sparse.Resize(p.marks, (len(p.keys)+63)/64)
	}
	for _, r := range replicas {
		p.indexRows(&r.next)
	}
	p.mergeRows(replicas)
	if p.narrowed != nil {
		copy(p.all, p.narrowed.ids)
	}
}

// indexRows numbers the distinct rows of a batch, and replaces its categories with those numbers.
func (p *prefetcher) indexRows(d *loadedBatch) {
	categories, position := d.batch.Categories, p.position
	ids, distinct := sparse.Resize(d.ids, len(categories)), 0
	for _, id := range categories { // In this loop, position counts the uses.
		uses, isNew := position[id], 0
		if uses == 0 { // This compiles without a branch, which would be unpredictable.
			isNew = 1
		}
		ids[distinct], position[id] = id, uses+1
		distinct += isNew
	}
	p.mark(ids[:distinct])
	p.collect()
	d.ids = append(ids[:0], p.all...)
	d.gradients.Resize(distinct, p.dimension)
	for row, id := range d.ids {
		d.gradients.Keys[row], d.gradients.Counts[row], position[id] = p.keys[id], position[id], uint32(row)
	}
	indices := sparse.Resize(d.indices, len(categories))
	for i, id := range categories {
		indices[i] = position[id]
	}
	for _, id := range d.ids {
		position[id] = 0
	}
	d.indices, d.batch.Categories = indices, indices
}

// mergeRows builds the union of the rows that the replicas use.
func (p *prefetcher) mergeRows(replicas []*replica) {
	needed := &p.needed[0]
	if len(replicas) == 1 { // indexRows has left its list in p.all.
		needed.Keys = append(needed.Keys[:0], replicas[0].next.gradients.Keys...)
		needed.Values = sparse.Resize(needed.Values, len(p.all)*p.dimension)
		return
	}
	for _, r := range replicas {
		p.mark(r.next.ids)
	}
	p.collect()
	needed.Keys = sparse.Resize(needed.Keys, len(p.all))
	needed.Values = sparse.Resize(needed.Values, len(p.all)*p.dimension)
	for i, id := range p.all {
		needed.Keys[i], p.position[id] = p.keys[id], uint32(i)
	}
	for _, r := range replicas {
		r.next.positions = sparse.Resize(r.next.positions, len(r.next.ids))
		for i, id := range r.next.ids {
			r.next.positions[i] = p.position[id]
		}
	}
	for _, id := range p.all {
		p.position[id] = 0
	}
}

func (p *prefetcher) mark(ids []uint32) {
	for _, id := range ids {
		p.marks[id/64] |= 1 << (id % 64)
	}
}

// collect moves the marked ids to p.all.
func (p *prefetcher) collect() {
	p.all = p.all[:0]
	for i, word := range p.marks {
		if word == 0 {
			continue
		}
		p.marks[i] = 0
		for ; word != 0; word &= word - 1 {
			p.all = append(p.all, uint32(64*i+bits.TrailingZeros64(word)))
		}
	}
}

// begin makes the prefetched batch the replica's current one, and copies in its pulled rows.
func (p *prefetcher) begin(r *replica) {
	r.current, r.next = r.next, r.current
	r.current.table = sparse.Resize(r.current.table, len(r.current.ids)*p.dimension)
	r.current.batch.Table = r.current.table
	switch table, pulled, d := r.current.table, p.needed[0].Values, p.dimension; {
	case len(table) == len(pulled):
		copy(table, pulled)
	case d == 1:
		for i, row := range r.current.positions {
			table[i] = pulled[row]
		}
	default:
		kernel.GatherRows(kernel.Rows{Data: table, Stride: d}, kernel.Rows{Data: pulled, Stride: d}, r.current.positions, d)
	}
}

// end takes a replica's row gradients from its workspace.
func (p *prefetcher) end(r *replica) {
	copy(r.current.gradients.Values, r.workspace.TableGradient())
	r.rows = r.current.gradients
}
