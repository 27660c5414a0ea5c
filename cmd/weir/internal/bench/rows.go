package bench

import (
	"math/rand/v2"

	"github.com/weir-ml/weir/internal/kernel"
)

// plainRows is the reference for an embedding table. It reads some rows and adds gradients to others, with precomputed
// indexes instead of key lookups.
type plainRows struct {
	dimension       int
	indexes         [][]int // row indexes of each list
	table           []float32
	gradients, read []float32
	next            int
}

func newPlainRows(lists, rows, dimension int) *plainRows {
	p := &plainRows{
		dimension: dimension, indexes: make([][]int, lists), table: randomFloats(lists*rows*dimension, 1),
		gradients: randomFloats(rows*dimension, 2), read: randomFloats(rows*dimension, 3),
	}
	order := rand.New(rand.NewPCG(1, 1)).Perm(lists * rows)
	for i := range p.indexes {
		p.indexes[i] = order[i*rows:][:rows]
	}
	return p
}

// step updates the rows of one list and reads the rows of the next list.
func (p *plainRows) step() {
	d := p.dimension
	for i, index := range p.indexes[p.next] {
		kernel.Add(p.table[index*d:][:d], p.gradients[i*d:][:d])
	}
	p.next = (p.next + 1) % len(p.indexes)
	for i, index := range p.indexes[p.next] {
		copy(p.read[i*d:][:d], p.table[index*d:][:d])
	}
}
