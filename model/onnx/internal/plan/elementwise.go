package plan

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// BroadcastShape returns the shape to which a and b both broadcast. ok is false if there is none.
func BroadcastShape(a, b []int) (shape []int, ok bool) {
	if len(a) < len(b) {
		a, b = b, a
	}
	shape = slices.Clone(a)
	for i, n := range b {
		at := len(a) - len(b) + i
		switch {
		case shape[at] == 1:
			shape[at] = n
		case n != 1 && n != shape[at]:
			return nil, false
		}
	}
	return shape, true
}

// Combine applies an operation to the elements of two arrays, which it broadcasts.
func (b *Builder) Combine(op kernel.Operation, x, y *Array) *Array {
	shape, ok := BroadcastShape(x.shape, y.shape)
	if !ok {
		panic(fmt.Sprintf("incompatible shapes %v and %v", x.shape, y.shape))
	}
	if size(shape) == 0 {
		return Constant(shape, nil)
	}
	x, y = b.Expand(x, shape), b.Expand(y, shape)
	if c := piecewise(x, y); c != nil {
		first := 0
		return b.Concat(c.dim, c.mapped(func(piece *Array) *Array {
			n := piece.shape[c.dim]
			first += n
			return b.Combine(op, b.Slice(x, c.dim, first-n, n, 1), b.Slice(y, c.dim, first-n, n, 1))
		})...)
	}
	x, y = b.joined(x), b.joined(y)
	zipped, ok := zip(x.dims, y.dims)
	if !ok {
		return b.Combine(op, b.Dense(x), y)
	}
	dims, loops := layOut(zipped, 1)
	outer, cols := cutInner(loops)
	switch { // The kernel reads consecutive elements, or repeats one.
	case cols.strides[1] > 1:
		return b.Combine(op, b.copyAs(dims, x), y)
	case cols.strides[2] > 1:
		return b.Combine(op, x, b.copyAs(dims, y))
	}
	outer, rows := cutRows(outer)
	result := b.allocate(shape, dims, x, y)
	if y.isConstant() && len(outer) == 0 && cols.strides == (offsets{1, 1, 1}) && rows.strides == (offsets{cols.size, cols.size, 0}) {
		if n := rowsPerRun(rows.size, cols.size); n > 1 {
			y = Constant([]int{n * cols.size}, slices.Repeat(y.buffer.data[y.offset:][:cols.size], n))
			cols.size *= n
			rows = loop{rows.size / n, offsets{cols.size, cols.size, 0}}
		}
	}
	b.emit(result, func(f *Frame) {
		to, left, right := f.at(result), f.at(x), f.at(y)
		each(outer, offsets{}, func(at offsets) {
			kernel.Combine(op, kernel.Rows{Data: to[at[0]:], Stride: rows.strides[0]},
				kernel.Operand{Data: left[at[1]:], Stride: rows.strides[1], IsColumn: cols.strides[1] == 0},
				kernel.Operand{Data: right[at[2]:], Stride: rows.strides[2], IsColumn: cols.strides[2] == 0}, rows.size, cols.size)
		})
	}, x, y).replaces = replaceable(result, x, y)
	return result
}

// rowsPerRun returns how many short rows a kernel should take as one, since the end of a row costs as much as several vectors.
func rowsPerRun(rows, cols int) (n int) {
	const maxRun = 320
	for n = max(maxRun/cols, 1); rows%n != 0; {
		n--
	}
	return n
}

// piecewise returns the concatenation among two operands whose pieces are worth keeping apart, or nil. Linear can use the pieces
// of a row, and shared pieces stay shared.
func piecewise(x, y *Array) *concatenation {
	for _, pair := range [][2]*Array{{x, y}, {y, x}} {
		c, other := pair[0].concatenation, pair[1]
		if c != nil && other.isConstant() && (c.dim == len(other.shape)-1 || c.isMixed()) {
			return c
		}
	}
	return nil
}

// replaceable returns the buffers of the operands whose every element is read only for the same element of the result.
func replaceable(result *Array, operands ...*Array) (buffers []*buffer) {
	for _, a := range operands {
		differs := func(other *Array) bool {
			return other.buffer == a.buffer && (other.offset != 0 || !equalLayouts(other.dims, result.dims))
		}
		if a.buffer.size == result.buffer.size && !slices.ContainsFunc(operands, differs) {
			buffers = append(buffers, a.buffer)
		}
	}
	return buffers
}

// Map applies a function to every element. f must accept identical slices.
func (b *Builder) Map(f func(dst, src []float32), x *Array) *Array {
	if x.isEmpty() {
		return x
	}
	if c := piecewise(x, filled(x.shape, 0)); c != nil {
		return b.Concat(c.dim, c.mapped(func(piece *Array) *Array { return b.Map(f, piece) })...)
	}
	x = b.joined(x)
	zipped, _ := zip(x.dims, nil)
	dims, _ := layOut(zipped, 1)
	if !equalLayouts(dims, x.dims) {
		x = b.copyAs(dims, x)
	}
	result := b.allocate(x.shape, dims, x)
	n := result.buffer.size
	b.emit(result, func(frame *Frame) { f(frame.at(result)[:n], frame.at(x)[:n]) }, x).replaces = replaceable(result, x)
	return result
}

// Reduce replaces each run of the last dimension, which must not be empty, by one value.
func (b *Builder) Reduce(f func(row []float32) float32, x *Array) *Array {
	last := len(x.shape) - 1
	shape, width := with(x.shape, last, 1), x.shape[last]
	if size(shape) == 0 {
		return Constant(shape, nil)
	}
	x = b.denseFrom(x, last)
	zipped, _ := zip(with(x.dims, last, nil), nil)
	dims, loops := layOut(zipped, 1)
	outer, rows := cutInner(loops)
	result := b.allocate(shape, dims, x)
	b.emit(result, func(frame *Frame) {
		to, from := frame.at(result), frame.at(x)
		each(outer, offsets{}, func(at offsets) {
			for r := range rows.size {
				to[at[0]+r] = f(from[at[1]+r*rows.strides[1]:][:width])
			}
		})
	}, x)
	return result
}

// SumInOrder is Reduce for a sum from the first element to the last. It is faster unless the runs are long and consecutive.
func (b *Builder) SumInOrder(x *Array) *Array {
	last := len(x.shape) - 1
	shape, width := with(x.shape, last, 1), x.shape[last]
	if x.isEmpty() {
		return filled(shape, 0)
	}
	x = b.joined(x)
	ones := slices.Repeat([]float32{1}, width)
	zipped, _ := zip(with(x.dims, last, nil), nil)
	dims, loops := layOut(zipped, 1)
	outer, cols := cutInner(loops)
	summed := x.dims[last]
	if len(summed) != 1 || cols.size == 1 || cols.strides[1] != 1 || summed.stride() < cols.size {
		return b.addProduct(nil, x, Pack(Matrix{Rows: width, Cols: 1, Groups: 1, At: func(int, int) float32 { return 1 }}), 0)
	}
	result := b.allocate(shape, dims, x)
	b.emit(result, func(f *Frame) {
		to, from := f.at(result), f.at(x)
		each(outer, offsets{}, func(at offsets) {
			kernel.Product(false, false, 1, cols.size, width, ones, width, from[at[1]:], summed.stride(), to[at[0]:], cols.size)
		})
	}, x)
	return result
}
