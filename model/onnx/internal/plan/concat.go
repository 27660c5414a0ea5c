package plan

import (
	"fmt"
	"slices"
)

// concatenation is a list of views along one dimension. Its pieces are copied only if an operation cannot treat them one by one.
type concatenation struct {
	dim    int
	pieces []*Array
	whole  *Array // see joined
	// join, if not nil, provides whole as a view of another concatenation.
	join   func() *Array
	slices map[[2]int]*Array // the results of slicePieces, so that each is joined once
}

func (c *concatenation) mapped(f func(piece *Array) *Array) []*Array {
	results := make([]*Array, len(c.pieces))
	for i, piece := range c.pieces {
		results[i] = f(piece)
	}
	return results
}

// isMixed reports whether only some pieces are shared.
func (c *concatenation) isMixed() bool {
	return slices.ContainsFunc(c.pieces, func(piece *Array) bool { return piece.isShared() != c.pieces[0].isShared() })
}

// Concat joins arrays whose shapes differ only in one dimension.
func (b *Builder) Concat(dim int, arrays ...*Array) *Array {
	shape := with(arrays[0].shape, dim, 0)
	var pieces []*Array
	for _, a := range arrays {
		if len(a.shape) != len(shape) || !slices.Equal(with(a.shape, dim, shape[dim]), shape) {
			panic(fmt.Sprintf("incompatible shapes %v and %v", arrays[0].shape, a.shape))
		}
		shape[dim] += a.shape[dim]
		if c := a.concatenation; c != nil && c.dim == dim {
			pieces = append(pieces, c.pieces...)
		} else if !a.isEmpty() {
			pieces = append(pieces, b.joined(a))
		}
	}
	switch len(pieces) {
	case 0:
		return Constant(shape, nil)
	case 1:
		return pieces[0]
	}
	return &Array{shape: shape, concatenation: &concatenation{dim: dim, pieces: pieces}}
}

// joined returns a as a view.
func (b *Builder) joined(a *Array) *Array {
	c := a.concatenation
	if c == nil {
		return a
	}
	switch {
	case c.whole != nil:
	case c.join != nil:
		c.whole = c.join()
	default:
		c.whole = b.allocate(a.shape, c.layout(a.shape), c.pieces...)
		first := 0
		for _, piece := range c.pieces {
			b.copyTo(b.Slice(c.whole, c.dim, first, piece.shape[c.dim], 1), piece)
			first += piece.shape[c.dim]
		}
	}
	return c.whole
}

// layout returns the layout of the joined pieces. It repeats where all do, and has the innermost dimension of the first.
func (c *concatenation) layout(shape []int) []dimension {
	order := make([]int, len(shape)) // from the innermost
	for i := range order {
		order[i] = len(shape) - 1 - i
	}
	if inner := slices.IndexFunc(c.pieces[0].dims, func(d dimension) bool { return d.stride() == 1 }); inner > 0 && c.dim < len(shape)-1 {
		order = slices.Insert(slices.DeleteFunc(order, func(dim int) bool { return dim == inner }), 0, inner)
	}
	dims, stride := make([]dimension, len(shape)), 1
	for _, dim := range order {
		if dim != c.dim && !slices.ContainsFunc(c.pieces, func(piece *Array) bool { return !piece.dims[dim].isRepeated() }) {
			dims[dim] = along(shape[dim], 0)
			continue
		}
		dims[dim] = along(shape[dim], stride)
		stride *= shape[dim]
	}
	return dims
}

// reshapePieces returns nil unless a is a concatenation that stays one with the new shape.
func (b *Builder) reshapePieces(a *Array, shape []int) *Array {
	c := a.concatenation
	if c == nil {
		return nil
	}
	for dim := len(shape) - 1; dim >= 0; dim-- {
		inner := size(shape[dim+1:])
		isCut := func(piece *Array) bool { return size(piece.shape[c.dim:])%inner != 0 }
		if size(shape[:dim]) == size(a.shape[:c.dim]) && !slices.ContainsFunc(c.pieces, isCut) {
			return b.Concat(dim, c.mapped(func(piece *Array) *Array { return b.Reshape(piece, with(shape, dim, size(piece.shape[c.dim:])/inner)) })...)
		}
	}
	return nil
}

// slicePieces returns a range of the dimension along which a is concatenated.
func (b *Builder) slicePieces(a *Array, first, count int) *Array {
	c, key := a.concatenation, [2]int{first, count}
	if c.slices[key] != nil {
		return c.slices[key]
	}
	start := 0
	result := b.Concat(c.dim, c.mapped(func(piece *Array) *Array {
		n := piece.shape[c.dim]
		from, to := min(max(first-start, 0), n), min(max(first+count-start, 0), n)
		start += n
		return b.Slice(piece, c.dim, from, to-from, 1)
	})...)
	if c.slices == nil {
		c.slices = make(map[[2]int]*Array)
	}
	c.slices[key] = result
	return result
}

// ByRows applies a function that treats each run of the last dimension by itself. If only some rows of a are shared, it gets them
// separately.
func (b *Builder) ByRows(a *Array, f func(*Array) *Array) *Array {
	if c := a.concatenation; c != nil && c.dim < len(a.shape)-1 && c.isMixed() {
		return b.Concat(c.dim, c.mapped(f)...)
	}
	return f(a)
}
