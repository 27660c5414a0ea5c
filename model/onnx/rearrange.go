package onnx

import (
	"slices"

	"gorgonia.org/tensor"
)

// Operators that rearrange values without changing them.

func identity(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return in[0] })
}

// dropout is the identity, except in training mode.
func dropout(n *node) opFunc {
	if n.hasInput(2) && (n.constant(2) == nil || slices.Contains(values[bool](n.constant(2)), true)) {
		n.unsupported("training_mode")
	}
	return identity(n)
}

func constant(n *node) opFunc {
	var value tensor.Tensor
	switch {
	case n.has("value"):
		value = n.tensor("value")
	case n.has("value_float"):
		value = dense(nil, []float32{n.float("value_float", 0)})
	case n.has("value_floats"):
		value = dense([]int{len(n.floats("value_floats"))}, n.floats("value_floats"))
	case n.has("value_int"):
		value = dense(nil, []int64{int64(n.int("value_int", 0))})
	case n.has("value_ints"):
		value = intTensor(n.ints("value_ints"))
	case n.has("value_string"):
		value = dense(nil, []string{n.str("value_string", "")})
	case n.has("value_strings"):
		value = dense([]int{len(n.strs("value_strings"))}, n.strs("value_strings"))
	default:
		fail("the value attribute is missing")
	}
	return singleOutput(func([]tensor.Tensor) tensor.Tensor { return value })
}

// intTensor returns list as an int64 vector.
func intTensor(list []int) tensor.Tensor { return dense([]int{len(list)}, convert[int64](list)) }

func transposeBy(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return transpose(in[0], n.permutation(in[0].Dims())) })
}

// permutation returns the order of the dimensions after Transpose.
func (n *node) permutation(rank int) []int {
	order := n.ints("perm")
	if len(order) == 0 {
		order = identityOrder(rank)
		slices.Reverse(order)
	}
	if !slices.Equal(slices.Sorted(slices.Values(order)), identityOrder(rank)) {
		fail("%v is not a permutation of %d dimensions", order, rank)
	}
	return order
}

func identityOrder(rank int) []int {
	order := make([]int, rank)
	for i := range order {
		order[i] = i
	}
	return order
}

func expand(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		return broadcastTo(in[0], broadcastShape(in[0].Shape(), convert[int](values[int64](in[1]))))
	})
}

// tiledShapes describes Tile: it inserts a dimension before each one, broadcasts them, and merges the pairs.
func tiledShapes(shape []int, repeats tensor.Tensor) (single, repeated, result []int) {
	counts := convert[int](values[int64](repeats))
	for i, d := range shape {
		single, repeated, result = append(single, 1, d), append(repeated, counts[i], d), append(result, counts[i]*d)
	}
	checkedSize(repeated)
	return single, repeated, result
}

func tile(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		single, repeated, result := tiledShapes(in[0].Shape(), in[1])
		return reshape(broadcastTo(reshape(in[0], single), repeated), result)
	})
}

// sliceRange selects count elements of a dimension.
type sliceRange struct{ dim, first, count, step int }

// sliced returns the elements of t in some ranges.
func sliced(t tensor.Tensor, ranges ...sliceRange) tensor.Tensor {
	v := view{shape: slices.Clone([]int(t.Shape())), strides: strides(t.Shape())}
	for _, r := range ranges {
		v.offset += r.first * v.strides[r.dim]
		v.shape[r.dim], v.strides[r.dim] = r.count, r.step*v.strides[r.dim]
	}
	return v.materialize(t)
}

func slice(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return sliced(in[0], n.sliceRanges(in[0].Shape(), in)...) })
}

// sliceRanges returns what Slice selects from a first input of the given shape.
func (n *node) sliceRanges(shape []int, in []tensor.Tensor) (ranges []sliceRange) {
	starts, ends, axes, steps := n.axes("starts", in, 1), n.axes("ends", in, 2), n.axes("axes", in, 3), n.axes("", in, 4)
	for i := range starts {
		r := sliceRange{dim: i, first: starts[i], step: 1}
		if len(axes) > 0 {
			r.dim = axis(axes[i], len(shape))
		}
		d, end := shape[r.dim], ends[i]
		if len(steps) > 0 {
			r.step = min(max(steps[i], -d-1), d+1) // Larger steps select the same elements and could overflow.
		}
		if r.first < 0 {
			r.first += d
		}
		if end < 0 && end > -1<<40 {
			end += d
		}
		if r.step > 0 {
			r.first, end = min(max(r.first, 0), d), min(max(end, 0), d)
			r.count = max(0, (end-r.first+r.step-1)/r.step)
		} else {
			r.first, end = min(max(r.first, 0), d-1), min(max(end, -1), d-1)
			r.count = max(0, (r.first-end-r.step-1)/-r.step)
		}
		ranges = append(ranges, r)
	}
	return ranges
}

func split(n *node) opFunc {
	return func(in []tensor.Tensor) []tensor.Tensor {
		return mapSlice(n.splitRanges(in[0].Shape(), in), func(r sliceRange) tensor.Tensor { return sliced(in[0], r) })
	}
}

// splitRanges returns the range of each output of Split, for a first input of the given shape.
func (n *node) splitRanges(shape []int, in []tensor.Tensor) (ranges []sliceRange) {
	dim := axis(n.int("axis", 0), len(shape))
	parts := n.axes("split", in, 1)
	if len(parts) == 0 {
		count := len(n.GetOutput())
		partSize := (shape[dim] + count - 1) / count
		for i := range count {
			parts = append(parts, min(partSize, max(shape[dim]-i*partSize, 0)))
		}
	}
	first := 0
	for _, count := range parts {
		ranges = append(ranges, sliceRange{dim, first, count, 1})
		first += count
	}
	return ranges
}

func concat(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		dim := axis(n.int("axis", 1), in[0].Dims())
		shape := slices.Clone([]int(in[0].Shape()))
		shape[dim] = 0
		for _, t := range in {
			if t.Dims() != len(shape) {
				fail("incompatible ranks %d and %d", len(shape), t.Dims())
			}
			shape[dim] += t.Shape()[dim]
		}
		return moverOf(in[0]).join(in, shape, dim)
	})
}

func (typedMover[T]) join(in []tensor.Tensor, shape []int, dim int) tensor.Tensor {
	to := make([]T, size(shape))
	width, offset := size(shape[dim:]), 0
	for _, t := range in {
		from, part := values[T](t), size(t.Shape()[dim:])
		for row := 0; part > 0 && row*part < len(from); row++ {
			copy(to[row*width+offset:][:part], from[row*part:])
		}
		offset += part
	}
	return dense(shape, to)
}

func gather(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		dim := axis(n.int("axis", 0), len(shape))
		indices := mapSlice(checkIndices(values[int64](in[1]), shape[dim]), func(i int64) int64 { return (i + int64(shape[dim])) % int64(shape[dim]) })
		result := slices.Concat([]int(shape[:dim]), []int(in[1].Shape()), []int(shape[dim+1:]))
		return moverOf(in[0]).take(in[0], result, dim, indices)
	})
}

// checkIndices returns indices if they are valid for a dimension of size n. A negative one counts from its end.
func checkIndices(indices []int64, n int) []int64 {
	for _, i := range indices {
		if i < -int64(n) || i >= int64(n) {
			fail("%w: %d is outside the range 0 to %d", ErrValue, i, n-1)
		}
	}
	return indices
}

func (typedMover[T]) take(t tensor.Tensor, result []int, dim int, indices []int64) tensor.Tensor {
	from, shape := values[T](t), []int(t.Shape())
	inner, outerStride := size(shape[dim+1:]), size(shape[dim:])
	to := make([]T, 0, size(shape[:dim])*len(indices)*inner)
	for ; len(from) > 0; from = from[outerStride:] {
		for _, i := range indices {
			to = append(to, from[int(i)*inner:(int(i)+1)*inner]...)
		}
	}
	return dense(result, to)
}

func where(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := broadcastShape(broadcastShape(in[0].Shape(), in[1].Shape()), in[2].Shape())
		cond := values[bool](broadcastTo(in[0], shape))
		ifTrue := broadcastTo(in[1], shape)
		ifFalse := broadcastTo(in[2], shape)
		return moverOf(ifTrue).where(cond, ifTrue, ifFalse, shape)
	})
}

func (typedMover[T]) where(cond []bool, ifTrue, ifFalse tensor.Tensor, shape []int) tensor.Tensor {
	from, to := values[T](ifTrue), slices.Clone(values[T](ifFalse))
	for i, ok := range cond {
		if ok {
			to[i] = from[i]
		}
	}
	return dense(shape, to)
}
