package model

import (
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/kernel"
)

// Table is a sparse embedding table whose rows are addressed by 64-bit keys; see Category. It grows with the data, and
// no worker holds all of it. A row of a built-in model has one linear weight per output, followed by the factors.
type Table struct {
	Name string
	// Dimension is the number of values in a row.
	Dimension int
	// Frozen makes the rows keep their initial values.
	Frozen bool

	initializer Initializer
	variant     int
}

// Tables returns the model's embedding tables: none without categories, one for a built-in model, and any number for a
// program. The caller must not modify them.
func (m *Model) Tables() []Table {
	switch {
	case m.categories == 0 || m.dimension() == 0:
		return nil
	case m.tables != nil:
		return m.tables
	}
	return []Table{{Name: tableName(0), Dimension: m.dimension()}}
}

// HasPairs reports whether the model adds the pairwise products of its categories' factors to its output.
func (m *Model) HasPairs() bool { return m.pairs }

// dimension returns the length of a row of the first table.
func (m *Model) dimension() int {
	if m.hasTrees {
		return 1
	}
	if m.embeddings != nil || m.towers != nil {
		return m.rowWidth
	}
	return m.outputs + m.factors
}

// InitializeRow is InitializeRowOf for the first table.
func (m *Model) InitializeRow(dst []float32, key, seed uint64) { m.InitializeRowOf(0, dst, key, seed) }

// InitializeRowOf writes the initial row of a key in a table: the values of an embedding, or zero weights and small uniform
// factors. It depends only on the seed and the key.
func (m *Model) InitializeRowOf(table int, dst []float32, key, seed uint64) {
	if m.tables != nil {
		m.tables[table].initializer.fill(dst, key, seed, m.tables[table].variant)
		return
	}
	factors := dst
	if m.towers == nil {
		clear(dst[:m.outputs])
		factors = dst[m.outputs:]
	}
	if len(factors) > 0 {
		defaultInitializer.fill(factors, key, seed, 0)
	}
}

// addTable validates the embedding settings, and adds the factors to the inputs of the first layer.
func (m *Model) addTable(spec Spec, schema Schema) error {
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return err
	}
	m.keySpaces = keySpacesOf(categories)
	m.pairs = m.factors > 0 && m.outputs == 1 && (spec.Pairs == nil || *spec.Pairs)
	switch {
	case m.categories == 0 && m.factors > 0:
		return errors.New("model: 'factors' requires categorical columns, but the data has none")
	case m.categories == 0:
		return nil
	case m.outputs > 1 && spec.Pairs != nil && *spec.Pairs:
		return fmt.Errorf("model: 'pairs' requires 2 classes or a numeric label, but label column %q has %d classes; remove 'pairs'", schema.Label, m.classes)
	case len(spec.Layers) > 0 && m.factors == 0:
		return errors.New("model: layers need embeddings for the categorical columns; set 'factors' (for example to 8)")
	case m.factors > 0 && len(spec.Layers) == 0 && !m.pairs:
		return errUnusedFactors
	case len(spec.Layers) > 0:
		m.inputs += m.categories * m.factors
	}
	return nil
}

// TableGradient returns the gradient of the last batch's Table, with the same length. It is valid until the next call
// of Gradient.
func (ws *Workspace) TableGradient() []float32 { return ws.table }

// TakeTableGradient moves some rows of TableGradient to dst. They must include all that the batch has used. The next call of
// Gradient then need not clear the others, which saves time if Table has far more rows than a batch uses.
func (ws *Workspace) TakeTableGradient(dst []float32, rows []uint32, dimension int) {
	table := ws.table
	ws.isTableZero = true
	if dimension == 1 {
		for i, row := range rows {
			dst[i], table[row] = table[row], 0
		}
		return
	}
	kernel.GatherRows(kernel.Rows{Data: dst, Stride: dimension}, kernel.Rows{Data: table, Stride: dimension}, rows, dimension)
	for _, row := range rows {
		clear(table[int(row)*dimension:][:dimension])
	}
}

// withFactors returns the inputs of the first layer: the features of each record, then the factors of its categories.
func (m *Model) withFactors(ws *Workspace, b Batch) []float32 {
	inputs := resize(&ws.inputs, b.Rows*m.inputs)
	if b.Rows == 0 {
		return inputs
	}
	kernel.GatherRecords(m.factorsOfInputs(inputs), m.factorsOf(b.Table), b.Categories[:b.Rows*m.categories], m.categories, m.factors)
	kernel.CopyRows(kernel.Rows{Data: inputs, Stride: m.inputs}, kernel.Rows{Data: b.Features, Stride: m.features}, b.Rows, m.features)
	return inputs
}

// factorsOfInputs returns the factors within the inputs of the first layer, one row per record.
func (m *Model) factorsOfInputs(inputs []float32) kernel.Rows {
	return kernel.Rows{Data: inputs[m.features:], Stride: m.inputs}
}

// factorsOf returns the factors of all rows of a table.
func (m *Model) factorsOf(table []float32) kernel.Rows {
	return kernel.Rows{Data: table[m.outputs:], Stride: m.dimension()}
}

// row returns the row of a table at an index.
func (m *Model) row(table []float32, index uint32) []float32 {
	d := m.dimension()
	return table[int(index)*d : (int(index)+1)*d]
}

// addCategories adds the linear weights of each record's categories, and the products of their factors, to its outputs.
func (m *Model) addCategories(ws *Workspace, b Batch, outputs []float32) {
	m.checkLength("categories", len(b.Categories), b.Rows*m.categories)
	switch {
	case m.pairs:
		m.pairsOf(ws, b).AddTo(outputs[:b.Rows])
	case m.dimension() == 1:
		addWeights(outputs[:b.Rows], b.Table, b.Categories, m.categories)
	default:
		for i, index := range b.Categories {
			r := i / m.categories
			kernel.Add(outputs[r*m.outputs:(r+1)*m.outputs], m.row(b.Table, index)[:m.outputs])
		}
	}
}

// addWeights adds the n weights that each record selects from table to its output, in order. It interleaves the sums
// of two records, which halves the overhead of the short inner loop.
func addWeights(outputs, table []float32, indices []uint32, n int) {
	for r := 0; r < len(outputs); r += 2 {
		next := min(r+1, len(outputs)-1) // An odd last record is computed twice.
		sum, nextSum, nextIndices := outputs[r], outputs[next], indices[next*n:][:n]
		for i, index := range indices[r*n:][:n] {
			sum += table[index]
			nextSum += table[nextIndices[i]]
		}
		outputs[r], outputs[next] = sum, nextSum
	}
}

// addWeightGradient is the backward pass of addWeights. It adds to grad, which has the layout of the table.
func addWeightGradient(grad, delta []float32, indices []uint32, n int) {
	for r, g := range delta {
		for _, index := range indices[r*n:][:n] {
			grad[index] += g
		}
	}
}

func (m *Model) pairsOf(ws *Workspace, b Batch) kernel.Pairs {
	return kernel.Pairs{Table: b.Table, Sums: resize(&ws.sums, b.Rows*m.factors), Indices: b.Categories, Factors: m.factors}
}

// tableGradient adds the gradients of the linear weights and pairs to ws.table, in record order. delta is the gradient
// with respect to the outputs.
func (m *Model) tableGradient(ws *Workspace, b Batch, delta []float32) {
	switch {
	case m.pairs:
		m.pairsOf(ws, b).AddGradient(ws.table, delta)
	case m.dimension() == 1:
		addWeightGradient(ws.table, delta, b.Categories, m.categories)
	default:
		for i, index := range b.Categories {
			r := i / m.categories
			kernel.Add(m.row(ws.table, index)[:m.outputs], delta[r*m.outputs:(r+1)*m.outputs])
		}
	}
}

// factorGradient adds the factors' part of the first layer's input gradient to ws.table.
func (m *Model) factorGradient(ws *Workspace, b Batch, inputs []float32) {
	kernel.ScatterRecords(m.factorsOf(ws.table), m.factorsOfInputs(inputs), b.Categories[:b.Rows*m.categories], m.categories, m.factors)
}
