package worker

import (
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/shard"
)

const (
	// maxResidentKeys bounds the keys of a resident table, all of which are scanned in every step. They may also be at most
	// maxKeysPerReference for each categorical value of a batch.
	maxResidentKeys, maxKeysPerReference = 1 << 16, 8
	// maxResidentValues bounds the memory of the table, its optimizer's state and the replicas' gradients.
	maxResidentValues = 16 << 20
)

// residentTable is a worker's side of a table that its replicas read by the dataset's own indices (HP4).
type residentTable struct {
	shard.Resident
	dimension int
	gradients []shard.ResidentGradient // by replica
	indices   [][]uint32               // by replica, the index of each row of its gradient, from row 1
	owners    []uint32                 // for each categorical value of a few records; see prefetcher.ownersOf
}

// newResidentTable returns nil unless the model has one table that is small enough.
func (g gradientLoop) newResidentTable() *residentTable {
	tables := g.model.Tables()
	if len(tables) != 1 || g.table == nil || !shard.MayBeResident(&g.config.Table) || g.config.VerifyVersions {
		return nil
	}
	keys, d, replicas := g.table.Keys(), tables[0].Dimension, g.plan.Replicas
	references := g.plan.Batch * g.numCategories
	isSmall := len(keys) <= min(maxResidentKeys, maxKeysPerReference*references) && len(keys)*d*(3+replicas) <= maxResidentValues
	if !isSmall || references > sparse.MaxStepCount || g.table.Block(0, 1).Bags != nil {
		return nil
	}
	keys = slices.Clone(keys) // The server keeps them, and may write its rows back after the dataset is unmapped.
	t := &residentTable{
		Resident: shard.Resident{Keys: keys, Values: make([]float32, len(keys)*d)}, dimension: d,
		gradients: make([]shard.ResidentGradient, replicas), indices: make([][]uint32, replicas),
	}
	const countedTogether = 64 // records
	t.owners = g.set.prefetch.ownersOf(&model.Batch{Categories: make([]uint32, countedTogether*g.numCategories)})
	for i := range t.gradients {
		t.gradients[i].Positions = make([]uint32, len(keys))
	}
	return t
}

// load makes the records of a training step the current batch of a replica.
func (t *residentTable) load(o *objective, r *replica, version uint64) {
	r.records = o.recordsOf(r, version)
	r.current.batch = o.table.View(r.records, &r.current.buffer)
	r.current.batch.Table = t.Values
}

// collect moves the row gradients of a replica from its workspace to t.gradients, and returns their values.
func (t *residentTable) collect(r *replica) []float32 {
	g := &t.gradients[r.position]
	uses := g.Positions // Until the rows are numbered, it counts their references.
	clear(uses)
	for ids := range slices.Chunk(r.current.batch.Categories, len(t.owners)) {
		countUses(uses, ids, t.owners)
	}
	indices := shard.AppendNonzero(t.indices[r.position][:0], uses)
	t.indices[r.position] = indices
	g.Resize(len(indices), t.dimension)
	for row, index := range indices {
		g.Counts[1+row], g.Positions[index] = uses[index], uint32(1+row)
	}
	r.workspace.TakeTableGradient(g.Values[t.dimension:], indices, t.dimension)
	return g.Values
}

// countUses adds a reference and its owner to the entry of each id.
func countUses(uses, ids, owners []uint32) {
	owners = owners[:len(ids)]
	for i, id := range ids {
		uses[id] = (uses[id] + 1) | owners[i]
	}
}

// nameRows gives a replica its row gradients in the form that an ordinary push needs.
func (t *residentTable) nameRows(r *replica) {
	g, indices, named := &t.gradients[r.position], t.indices[r.position], &r.current.gradients[0]
	named.Resize(len(indices), t.dimension)
	for row, index := range indices {
		named.Keys[row] = t.Keys[index]
	}
	copy(named.Counts, g.Counts[1:])
	copy(named.Values, g.Values[t.dimension:])
	r.rows[0] = *named
}
