package plan

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// Array is an immutable value of a plan: a view of a buffer, or a concatenation that has not been copied. Only a constant may be
// used by several builders.
type Array struct {
	shape []int

	dims   []dimension
	buffer *buffer
	offset int

	concatenation *concatenation // replaces the three fields above
}

// Constant returns an array that retains the given row-major values.
func Constant(shape []int, values []float32) *Array {
	if len(values) != size(shape) {
		panic(fmt.Sprintf("plan: %d values for the shape %v", len(values), shape))
	}
	a := &Array{shape: shape, dims: rowMajor(shape), buffer: &buffer{data: values, isShared: true}}
	if len(values) > 0 && len(shape) > 0 {
		// Exported graphs expand constants to the batch, which must not keep them from being shared.
		row := len(values) / shape[0]
		if bytes.Equal(raw.Bytes(values[row:]), raw.Bytes(values[:len(values)-row])) {
			a.dims[0] = along(shape[0], 0)
		}
	}
	return a
}

// Number returns a constant without dimensions.
func Number(x float32) *Array { return Constant(nil, []float32{x}) }

// filled returns a constant whose elements are all x.
func filled(shape []int, x float32) *Array {
	if size(shape) == 0 {
		return Constant(shape, nil)
	}
	return Number(x).expanded(shape)
}

// Shape returns the sizes of the dimensions, which the caller must not modify.
func (a *Array) Shape() []int { return a.shape }

func (a *Array) isEmpty() bool { return size(a.shape) == 0 }

func (a *Array) isConstant() bool {
	return a.buffer != nil && !a.buffer.isBound && !a.buffer.isTemporary
}

func (a *Array) isShared() bool {
	if c := a.concatenation; c != nil {
		return !slices.ContainsFunc(c.pieces, func(piece *Array) bool { return !piece.isShared() })
	}
	return a.buffer.isShared
}

// view returns an array in the memory of a.
func (a *Array) view(shape []int, dims []dimension, offset int) *Array {
	return &Array{shape: shape, dims: dims, buffer: a.buffer, offset: a.offset + offset}
}

// with returns a copy of a list in which one element differs.
func with[T any](list []T, i int, x T) []T {
	list = slices.Clone(list)
	list[i] = x
	return list
}

// Reshape returns a with another shape of the same size.
func (b *Builder) Reshape(a *Array, shape []int) *Array {
	switch {
	case size(shape) != size(a.shape):
		panic(fmt.Sprintf("cannot reshape %d values to %v", size(a.shape), shape))
	case slices.Equal(shape, a.shape):
		return a
	case a.isEmpty():
		return Constant(shape, nil)
	}
	if reshaped := b.reshapePieces(a, shape); reshaped != nil {
		return reshaped
	}
	a = b.joined(a)
	dims, ok := merged(a.dims).divide(shape)
	if !ok {
		a, dims = b.Dense(a), rowMajor(shape)
	}
	return a.view(shape, dims, 0)
}

// Transpose returns the array whose dimension i is dimension order[i] of a.
func (b *Builder) Transpose(a *Array, order []int) *Array {
	if c := a.concatenation; c != nil {
		result := b.Concat(slices.Index(order, c.dim), c.mapped(func(piece *Array) *Array { return b.Transpose(piece, order) })...)
		result.concatenation.join = func() *Array { return b.Transpose(b.joined(a), order) }
		return result
	}
	shape, dims := make([]int, len(order)), make([]dimension, len(order))
	for i, d := range order {
		shape[i], dims[i] = a.shape[d], a.dims[d]
	}
	return a.view(shape, dims, 0)
}

// Expand broadcasts a to a shape.
func (b *Builder) Expand(a *Array, shape []int) *Array {
	switch {
	case slices.Equal(shape, a.shape):
		return a
	case size(shape) == 0:
		return Constant(shape, nil)
	}
	return b.joined(a).expanded(shape)
}

func (a *Array) expanded(shape []int) *Array {
	dims, added := make([]dimension, len(shape)), len(shape)-len(a.shape)
	for i, n := range shape {
		switch {
		case i < added || a.shape[i-added] == 1:
			dims[i] = along(n, 0)
		case a.shape[i-added] == n:
			dims[i] = a.dims[i-added]
		default:
			panic(fmt.Sprintf("incompatible shapes %v and %v", a.shape, shape))
		}
	}
	return a.view(shape, dims, 0)
}

// Slice returns count elements of a dimension, from first on and step apart. step must be positive.
func (b *Builder) Slice(a *Array, dim, first, count, step int) *Array {
	shape := with(a.shape, dim, count)
	switch {
	case size(shape) == 0:
		return Constant(shape, nil)
	case first < 0 || count < 0 || step < 1 || first+(count-1)*step >= a.shape[dim]:
		panic(fmt.Sprintf("%d elements from %d on are outside dimension %d of %v", count, first, dim, a.shape))
	case count == a.shape[dim]:
		return a
	case a.concatenation != nil && a.concatenation.dim == dim && step == 1:
		return b.slicePieces(a, first, count)
	}
	a = b.joined(a)
	if len(a.dims[dim]) > 1 && count > 1 {
		a = b.rearranged(a, dim)
	}
	d := a.dims[dim]
	return a.view(shape, with(a.dims, dim, along(count, step*d.stride())), d.offsetOf(first))
}
