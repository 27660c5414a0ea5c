package bench

import (
	"math/rand/v2"

	"github.com/weir-ml/weir/internal/kernel"
)

// plainRows is the least that a table could do: it reads some rows and adds gradients to others, and knows where all of them are.
type plainRows struct {
	dimension       int
	places          [][]int // of rows, for each list
	table           []float32
	gradients, read []float32
	next            int
}

func newPlainRows(lists, rows, dimension int) *plainRows {
	p := &plainRows{
		dimension: dimension, places: make([][]int, lists), table: numbers(lists*rows*dimension, 1),
		gradients: numbers(rows*dimension, 2), read: numbers(rows*dimension, 3),
	}
	order := rand.New(rand.NewPCG(1, 1)).Perm(lists * rows)
	for i := range p.places {
		p.places[i] = order[i*rows:][:rows]
	}
	return p
}

// step changes the rows of one list and reads those of the next.
func (p *plainRows) step() {
	d := p.dimension
	for i, place := range p.places[p.next] {
		kernel.Add(p.table[place*d:][:d], p.gradients[i*d:][:d])
	}
	p.next = (p.next + 1) % len(p.places)
	for i, place := range p.places[p.next] {
		copy(p.read[i*d:][:d], p.table[place*d:][:d])
	}
}
