package model

import (
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/sparse"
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

// gather mean-pools the lists of a batch, so that every category has exactly one row. A long list thus weighs no more
// than a short one, and an empty list yields a row of zeros.
func (m *Model) gather(ws *Workspace, b Batch) Batch {
	if b.Bags == nil {
		return b
	}
	n := b.Rows * m.categories
	m.checkLength("bags", len(b.Bags), n+1)
	rows, indices := resize(&ws.bags.rows, n*m.dimension()), sparse.Resize(ws.bags.indices, n)
	for i := range n {
		row := m.row(rows, uint32(i))
		indices[i] = uint32(i)
		clear(row)
		for j, index := range b.bag(i) {
			if from := m.row(b.Table, index); j == 0 {
				copy(row, from)
			} else {
				kernel.Add(row, from)
			}
		}
		if count := len(b.bag(i)); count > 1 {
			kernel.Scale(1/float32(count), row)
		}
	}
	ws.bags.indices = indices
	b.Categories, b.Table, b.Bags = indices, rows, nil
	return b
}

// scatter is the backward pass of gather. It converts ws.table from the gradient with respect to the pooled rows to the
// gradient with respect to b.Table.
func (m *Model) scatter(ws *Workspace, b Batch) {
	means := ws.table
	table := resize(&ws.bags.rows, len(b.Table))
	clear(table)
	for i := range b.Rows * m.categories {
		bag := b.bag(i)
		for _, index := range bag {
			kernel.Axpy(1/float32(len(bag)), m.row(means, uint32(i)), m.row(table, index))
		}
	}
	ws.table, ws.bags.rows = table, means
}
