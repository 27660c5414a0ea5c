// Package single is the loop of synchronous training in one process. It holds the parameters, the embedding table and
// the optimizer state in memory; the caller draws the records and computes the gradients. Start with New.
package single

import (
	"context"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// Trainer holds one model while it is trained. It is not safe for concurrent use.
type Trainer struct {
	// Parameters are the dense parameters. Only Train may modify them.
	Parameters []float32

	model                   *model.Model
	optimizer, rowOptimizer optim.Optimizer
	state                   [][]float32 // the optimizer's state

	// table has one row per key. A row holds the embedding, of length dimension, followed by the optimizer state. width
	// is the total length of a row.
	keys             []uint64
	table            []float32
	dimension, width int
	ids              []uint32    // the rows that were gathered last
	gathered         [][]float32 // the gathered rows: first the values, then each slot of the optimizer state
}

// New initializes a model. If the model has an embedding table, the table gets a row for each key.
func New(m *model.Model, keys []uint64, seed uint64, optimizer, rowOptimizer optim.Optimizer) *Trainer {
	t := &Trainer{model: m, optimizer: optimizer, rowOptimizer: rowOptimizer, Parameters: make([]float32, m.NumParameters())}
	m.Initialize(t.Parameters, 0, seed)
	for range optimizer.Slots() {
		t.state = append(t.state, make([]float32, len(t.Parameters)))
	}
	if tables := m.Tables(); len(tables) > 0 {
		t.keys, t.dimension = keys, tables[0].Dimension
	}
	t.width = t.dimension + rowOptimizer.Slots()*rowOptimizer.StateOf(t.dimension)
	t.table, t.gathered = make([]float32, len(t.keys)*t.width), make([][]float32, 1+rowOptimizer.Slots())
	for id, key := range t.keys {
		m.InitializeRow(t.table[id*t.width:][:t.dimension], key, seed)
	}
	return t
}

// Train applies the gradient of each training step in turn. The callback returns the gradients summed over the step's
// records, and the factor by which to scale the sums, for example to obtain the mean. The rows must be in the order in
// which the callback passed them to Gather. Train overwrites the sums.
func (t *Trainer) Train(ctx context.Context, steps uint64, gradient func(step uint64) (dense, rows []float32, scale float32, err error)) error {
	for step := range steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		dense, rows, scale, err := gradient(step)
		if err != nil {
			return err
		}
		kernel.Scale(scale, dense)
		update := t.optimizer.Step(0, step+1)
		update.UpdateModel(t.model.NumAverages(), t.Parameters, t.state, dense)
		if len(t.ids) > 0 {
			kernel.Scale(scale, rows)
			update = t.rowOptimizer.Step(0, step+1)
			update.UpdateRows(t.dimension, t.gathered[0], t.gathered[1:], rows)
			t.copyRows(true)
		}
	}
	return nil
}

// Gather copies distinct embedding rows, given by their indexes in the keys, to values. Within a training step, it
// selects the rows to update, and the caller must not modify either slice until the step ends.
func (t *Trainer) Gather(ids []uint32, values []float32) {
	t.ids, t.gathered[0] = ids, values
	for slot := 1; slot < len(t.gathered); slot++ {
		t.gathered[slot] = sparse.Resize(t.gathered[slot], len(ids)*t.rowOptimizer.StateOf(t.dimension))
	}
	t.copyRows(false)
}

// copyRows copies the selected rows from the table to t.gathered, or back.
func (t *Trainer) copyRows(back bool) {
	state := t.rowOptimizer.StateOf(t.dimension)
	for i, id := range t.ids {
		at, n := int(id)*t.width, t.dimension
		for _, slot := range t.gathered {
			switch {
			case n == 1 && back: // A linear model has one value per row, for which a call of copy costs too much.
				t.table[at] = slot[i]
			case n == 1:
				slot[i] = t.table[at]
			case back:
				copy(t.table[at:], slot[i*n:][:n])
			default:
				copy(slot[i*n:][:n], t.table[at:])
			}
			at, n = at+n, state
		}
	}
}

// Digest returns the digest of the model.
func (t *Trainer) Digest() string {
	if t.dimension == 0 {
		return t.model.Digest(t.Parameters)
	}
	var hasher sparse.Hasher
	var rows sparse.Digest
	for id, key := range t.keys {
		hasher.Add(&rows, key, t.table[id*t.width:][:t.dimension])
	}
	return t.model.Digest(t.Parameters, rows)
}
