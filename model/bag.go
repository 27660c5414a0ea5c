package model

import (
	"fmt"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/sparse"
)

// bags holds the buffers for a batch with list-valued categories.
type bags struct {
	indices []uint32
	rows    []float32
}

// bag returns the table indices of the i-th category, counted across all records.
func (b *Batch) bag(i int) []uint32 {
	return b.Categories[b.Bags[i]-b.Bags[0] : b.Bags[i+1]-b.Bags[0]]
}

// bagWeights returns the part of ListWeights that is parallel to bag(i), or nil.
func (b *Batch) bagWeights(i int) []float32 {
	if len(b.ListWeights) == 0 {
		return nil
	}
	return b.ListWeights[b.Bags[i]-b.Bags[0] : b.Bags[i+1]-b.Bags[0]]
}

// pooling specifies how the rows of a list are combined. The zero value is the plain mean.
type pooling struct{ sums, isWeighted bool }

// setPooling looks up the pooling of each category.
func (m *Model) setPooling(spec Spec, schema Schema) error {
	m.pooling = make([]pooling, len(schema.Categories))
	for i, text := range schema.Categories {
		c, _ := ParseCategory(text) // Readers of the data report the error.
		m.pooling[i] = (pooling{c.Sums, c.IsWeighted()})
		if c.Shares != "" && spec.Trees != nil {
			return fmt.Errorf("model: trees have no embedding rows that category %q could share; remove 'as %s'", text, c.Shares)
		}
	}
	return nil
}

// poolingOf returns the weights of bag i, which are nil if all are 1, and the factor for the weighted sum of its rows. A
// mean divides by the absolute weights, so that it stays bounded if some are negative.
func (m *Model) poolingOf(b *Batch, i int) (weights []float32, scale float32) {
	p, total := m.pooling[i%m.categories], float32(len(b.bag(i)))
	if p.isWeighted {
		m.checkLength("list weights", len(b.ListWeights), len(b.Categories))
		weights, total = b.bagWeights(i), 0
		for _, weight := range weights {
			total += max(weight, -weight)
		}
	}
	if p.sums || total < minTotalWeight {
		return weights, 1
	}
	return weights, 1 / total
}

// minTotalWeight is the smallest normal float32. The reciprocal of a smaller total may overflow.
const minTotalWeight = 0x1p-126

// gather pools the lists of a batch, so that every category has exactly one row. An empty list yields a row of zeros.
func (m *Model) gather(ws *Workspace, b Batch) Batch {
	if b.Bags == nil {
		return b
	}
	n := b.Rows * m.categories
	m.checkLength("bags", len(b.Bags), n+1)
	rows := resize(&ws.bags.rows, n*m.dimension())
	indices := sparse.Resize(ws.bags.indices, n)
	for i := range n {
		row := m.row(rows, uint32(i))
		indices[i] = uint32(i)
		clear(row)
		weights, scale := m.poolingOf(&b, i)
		for j, index := range b.bag(i) {
			from := m.row(b.Table, index)
			if weights != nil {
				kernel.Axpy(weights[j], from, row)
			} else if j == 0 {
				copy(row, from)
			} else {
				kernel.Add(row, from)
			}
		}
		if scale != 1 {
			kernel.Scale(scale, row)
		}
	}
	ws.bags.indices = indices
	b.Categories, b.Table, b.Bags, b.ListWeights = indices, rows, nil, nil
	return b
}

// scatter is the backward pass of gather. It converts ws.table from the gradient with respect to the pooled rows to the
// gradient with respect to b.Table.
func (m *Model) scatter(ws *Workspace, b Batch) {
	means := ws.table
	table := resize(&ws.bags.rows, len(b.Table))
	clear(table)
	for i := range b.Rows * m.categories {
		weights, scale := m.poolingOf(&b, i)
		for j, index := range b.bag(i) {
			factor := scale
			if weights != nil {
				factor *= weights[j]
			}
			kernel.Axpy(factor, m.row(means, uint32(i)), m.row(table, index))
		}
	}
	ws.table, ws.bags.rows = table, means
}
