package worker

import (
	"math/bits"

	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// prefetcher computes which embedding rows the next training step reads. The data plan determines them, so the pull of
// a version can also request the rows of the step that starts from it, and a step needs only one round trip.
type prefetcher struct {
	model  *model.Model
	tables []model.Table
	// needed is, by table, the union of the rows that this worker's replicas read in the last prepared step, sorted by key.
	needed []paramserver.Rows

	// ownerCounts has, by category, the sparse.StepCount of no reference. It is nil if rows have no owners.
	ownerCounts []uint32
	// valueOwners has the same for each categorical value of a batch.
	valueOwners []uint32

	// narrowed is non-nil if the dataset has no list of its keys, or too many for scratch space over all of them.
	narrowed keyNumbering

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
	keys      []uint64    // key of each category value before truncation, or empty; see keyNumbering
	err       error       // why the records could not be fetched; the batch is then empty
	indices   []uint32    // the batch's categories as row numbers
	table     []float32   // buffer for the rows
	hasRows   bool        // table has been read directly, so begin does not fill it
	ids       []uint32    // id of each row
	counts    []uint32    // sparse.StepCount of each row

	selection sparse.Selection // used only if the model has several tables
	tables    []batchRows
	gradients []shard.RowGradients // by table

	pairs *retrieval.Pairs // the inputs of the towers; nil unless the model has a catalog
}

// batchRows are the rows that a batch uses in one table.
type batchRows struct {
	ids       []uint32
	positions []uint32 // position of each row in prefetcher.needed, unless the batch uses all of them
}

// newPrefetcher returns a prefetcher for batches that have their own keys.
func newPrefetcher(m *model.Model, owners []sparse.Owner) *prefetcher {
	p := &prefetcher{model: m, tables: m.Tables(), needed: make([]paramserver.Rows, len(m.Tables())), narrowed: new(blockKeys)}
	for _, owner := range owners {
		p.ownerCounts = append(p.ownerCounts, sparse.StepCount(0, owner))
	}
	return p
}

// newPrefetcher returns a prefetcher for the training records.
func (o *objective) newPrefetcher() *prefetcher {
	p := newPrefetcher(o.model, o.owners)
	if o.blocks == nil {
		p.useKeys(o.keys())
	}
	return p
}

// useKeys makes p expect batches whose categories are indices into the keys of a dataset.
func (p *prefetcher) useKeys(keys []uint64) {
	if len(keys) > maxIndexedKeys {
		p.narrowed = &stepKeys{dataset: keys}
	} else {
		p.narrowed, p.keys, p.position, p.marks = nil, keys, make([]uint32, len(keys)), make([]uint64, (len(keys)+63)/64)
	}
}

// gradientDimension returns the number of values in the gradient of a table's row.
func gradientDimension(t model.Table) int {
	if t.Frozen {
		return 0
	}
	return t.Dimension
}

// rowsIn returns the part of a buffer like batch.Table that belongs to a table.
func (b *loadedBatch) rowsIn(buffer []float32, table int) []float32 {
	if len(b.tables) == 1 {
		return buffer
	}
	return b.selection.Sections[table].Rows(buffer)
}

// maxSharedValues limits each row buffer that a worker shares with servers. Rows that do not fit are copied instead.
const maxSharedValues = 4 << 20

// rowLengths returns the buffer sizes that useRowBuffers needs for each table: one for pulled rows, and two for each
// contribution.
func (o *objective) rowLengths(assigned []uint32) (lengths []int) {
	if !o.hasRecords() {
		return nil
	}
	for i, table := range o.model.Tables() {
		values := func(replicas, dimension int) int {
			rows := replicas * o.plan.Batch * o.lookups(i)
			if o.table != nil {
				rows = min(rows, 2*len(o.table.Keys())) // A merge reserves space for the rows of both halves.
			}
			return min(rows*dimension, maxSharedValues)
		}
		lengths = append(lengths, values(len(assigned), table.Dimension))
		for _, node := range o.cover(assigned) {
			gradient := values(node.Hi-node.Lo, gradientDimension(table))
			lengths = append(lengths, gradient, gradient)
		}
	}
	return lengths
}

// lookups returns the number of categories of a record that are looked up in a table.
func (o *objective) lookups(table int) (n int) {
	if len(o.model.Tables()) == 1 {
		return o.numCategories
	}
	for _, e := range o.model.Embeddings() {
		if e.Table == table {
			n++
		}
	}
	return n
}

// useRowBuffers places rows and row gradients in buffers of the sizes that rowLengths returned.
func (s *replicaSet) useRowBuffers(buffers [][]float32) {
	next := func() (buffer []float32) {
		buffer, buffers = buffers[0], buffers[1:]
		return buffer
	}
	for table := 0; len(buffers) > 0; table++ {
		s.prefetch.needed[table].Values = next()
		for _, node := range s.cover {
			r := s.find(node.shard, node.Lo)
			if node.Hi-node.Lo == 1 {
				r.current.gradients[table].Values, r.next.gradients[table].Values = next(), next()
			} else {
				r.sums[0][table].Values, r.sums[1][table].Values = next(), next()
			}
		}
	}
}

// allocateRows gives a replica its state for each table.
func (r *replica) allocateRows(tables int) {
	for _, b := range []*loadedBatch{&r.current, &r.next} {
		b.tables, b.gradients = make([]batchRows, tables), make([]shard.RowGradients, tables)
	}
	r.rows = make([]shard.RowGradients, tables)
	r.sums[0], r.sums[1] = make([]shard.RowGradients, tables), make([]shard.RowGradients, tables)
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
		s.drawNext(r, t, exists)
	}
	a.index(s.replicas)
	return a.needed
}

// drawNext loads the next batch of a replica, which is that of training step t if that exists, and otherwise empty.
func (s *replicaSet) drawNext(r *replica, t uint64, exists bool) {
	o := s.objective
	r.records, r.next.hasRows = r.records[:0], false
	if exists {
		r.records = o.recordsOf(r, t)
	}
	if o.sampler != nil {
		o.addNegatives(r, t)
		return
	}
	o.loadNext(r, t)
	if s.prefetch.narrowed != nil && o.table != nil {
		r.next.keys = o.table.AppendInlineKeys(r.next.keys[:0], r.records)
	}
}

// index numbers the rows of the replicas' next batches. With one table, it leaves the dataset's indices of their
// union in p.all.
func (p *prefetcher) index(replicas []*replica) {
	p.numberRows(replicas)
	for table := range p.tables {
		p.mergeRows(replicas, table)
	}
	if narrowed, hasIDs := p.narrowed.(*stepKeys); hasIDs && len(p.tables) == 1 {
		copy(p.all, narrowed.ids)
	}
}

// numberRows is the part of index that lists the rows of each batch.
func (p *prefetcher) numberRows(replicas []*replica) {
	if p.narrowed != nil {
		p.keys = p.narrowed.renumber(replicas)
		// All of both buffers is zero between steps.
		p.position, p.marks = sparse.Resize(p.position, len(p.keys)), sparse.Resize(p.marks, (len(p.keys)+63)/64)
	}
	for _, r := range replicas {
		if p.narrowed != nil && len(replicas) == 1 {
			p.countRows(&r.next)
		} else {
			p.indexRows(&r.next)
		}
		p.selectRows(&r.next)
	}
}

// indexRows numbers the distinct rows of a batch, and replaces its categories with those numbers.
func (p *prefetcher) indexRows(d *loadedBatch) {
	categories, position := d.batch.Categories, p.position
	ids, distinct := sparse.Resize(d.ids, len(categories)), 0
	owners := p.ownersOf(&d.batch)
	for i, id := range categories { // In this loop, position counts the uses.
		uses, isNew := position[id], 0
		if uses == 0 { // This compiles without a branch, which would be unpredictable.
			isNew = 1
		}
		ids[distinct], position[id] = id, min(uses&sparse.MaxStepCount+1, sparse.MaxStepCount)|owners[i]
		distinct += isNew
	}
	p.mark(ids[:distinct])
	p.collect()
	d.ids = append(ids[:0], p.all...)
	d.counts = sparse.Resize(d.counts, distinct)
	for row, id := range d.ids {
		d.counts[row], position[id] = position[id], uint32(row)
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

// countRows is indexRows for a batch that uses all of p.keys, so that its categories are row numbers already.
func (p *prefetcher) countRows(d *loadedBatch) {
	counts, owners := sparse.Resize(d.counts, len(p.keys)), p.ownersOf(&d.batch)
	clear(counts)
	for i, row := range d.batch.Categories {
		counts[row] = min(counts[row]&sparse.MaxStepCount+1, sparse.MaxStepCount) | owners[i]
	}
	d.counts, d.ids = counts, sparse.Resize(d.ids, len(counts))
	for row := range d.ids {
		d.ids[row] = uint32(row)
	}
	p.all = append(p.all[:0], d.ids...)
	d.indices = append(d.indices[:0], d.batch.Categories...)
	d.batch.Categories = d.indices
}

// ownersOf returns the entry of p.ownerCounts for each categorical value of a batch.
func (p *prefetcher) ownersOf(b *model.Batch) []uint32 {
	switch {
	case p.ownerCounts == nil:
		p.valueOwners = sparse.Resize(p.valueOwners, len(b.Categories)) // It is never written.
	case b.Bags == nil:
		for len(p.valueOwners) < len(b.Categories) { // All batches have the same pattern.
			p.valueOwners = append(p.valueOwners, p.ownerCounts...)
		}
	default:
		p.valueOwners = p.valueOwners[:0]
		for list := range len(b.Bags) - 1 {
			for range b.Bags[list+1] - b.Bags[list] {
				p.valueOwners = append(p.valueOwners, p.ownerCounts[list%len(p.ownerCounts)])
			}
		}
	}
	return p.valueOwners[:len(b.Categories)]
}

// selectRows lists the rows of an indexed batch in each table, with their keys and counts.
func (p *prefetcher) selectRows(d *loadedBatch) {
	if len(p.tables) == 1 {
		d.tables[0].ids = d.ids
		p.nameRows(d, 0)
		copy(d.gradients[0].Counts, d.counts)
		return
	}
	p.model.BeginSelection(&d.selection, len(d.ids))
	if towers := p.model.Towers(); towers != nil {
		d.pairs.Use(d.batch)
		towers.Query.SelectRows(&d.selection, d.pairs.Queries)
		towers.Item.SelectRows(&d.selection, d.pairs.Items)
	} else {
		p.model.SelectRows(&d.selection, d.batch)
	}
	d.selection.End()
	for table, section := range d.selection.Sections {
		rows := &d.tables[table]
		rows.ids = rows.ids[:0]
		for _, row := range section.Members {
			rows.ids = append(rows.ids, d.ids[row])
		}
		p.nameRows(d, table)
		for i, row := range section.Members {
			d.gradients[table].Counts[i] = sparse.StepCount(section.Uses[i], sparse.StepOwner(d.counts[row]))
		}
	}
}

// nameRows sizes the gradients of a batch's rows in a table, and sets their keys.
func (p *prefetcher) nameRows(d *loadedBatch, table int) {
	ids, gradients := d.tables[table].ids, &d.gradients[table]
	gradients.Resize(len(ids), gradientDimension(p.tables[table]))
	for row, id := range ids {
		gradients.Keys[row] = p.keys[id]
	}
}

// mergeRows builds the union of the rows that the replicas use in a table.
func (p *prefetcher) mergeRows(replicas []*replica, table int) {
	needed, dimension := &p.needed[table], p.tables[table].Dimension
	if len(replicas) == 1 { // indexRows has left its list in p.all.
		needed.Keys = append(needed.Keys[:0], replicas[0].next.gradients[table].Keys...)
		needed.Values = sparse.Resize(needed.Values, len(needed.Keys)*dimension)
		return
	}
	for _, r := range replicas {
		p.mark(r.next.tables[table].ids)
	}
	p.collect()
	needed.Keys = sparse.Resize(needed.Keys, len(p.all))
	needed.Values = sparse.Resize(needed.Values, len(p.all)*dimension)
	for i, id := range p.all {
		needed.Keys[i], p.position[id] = p.keys[id], uint32(i)
	}
	for _, r := range replicas {
		rows := &r.next.tables[table]
		rows.positions = sparse.Resize(rows.positions, len(rows.ids))
		for i, id := range rows.ids {
			rows.positions[i] = p.position[id]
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
	b := &r.current
	b.table = sparse.Resize(b.table, p.numValues(b))
	b.batch.Table = b.table
	if len(p.tables) > 1 {
		b.batch.Selection = &b.selection
	}
	if b.hasRows {
		return
	}
	for table, t := range p.tables {
		gatherRows(b.rowsIn(b.table, table), p.needed[table].Values, b.tables[table].positions, t.Dimension)
	}
}

// numValues returns the size of the rows that an indexed batch uses in all tables.
func (p *prefetcher) numValues(b *loadedBatch) (size int) {
	for table, t := range p.tables {
		size += len(b.tables[table].ids) * t.Dimension
	}
	return size
}

// gatherRows copies the pulled rows at some positions to dst. positions is not needed if dst has space for all of them.
func gatherRows(dst, pulled []float32, positions []uint32, dimension int) {
	switch {
	case len(dst) == len(pulled):
		copy(dst, pulled)
	case dimension == 1:
		for i, row := range positions {
			dst[i] = pulled[row]
		}
	default:
		kernel.GatherRows(kernel.Rows{Data: dst, Stride: dimension}, kernel.Rows{Data: pulled, Stride: dimension}, positions, dimension)
	}
}

// end takes a replica's row gradients from its workspace.
func (p *prefetcher) end(r *replica) {
	for table := range p.tables {
		copy(r.current.gradients[table].Values, r.current.rowsIn(r.workspace.TableGradient(), table))
	}
	copy(r.rows, r.current.gradients)
}

// merge sets sums to left + right for each table.
func (p *prefetcher) merge(sums, left, right []shard.RowGradients) {
	for table, t := range p.tables {
		sums[table].Merge(&left[table], &right[table], gradientDimension(t))
	}
}
