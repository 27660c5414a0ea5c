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
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		order := n.ints("perm")
		if len(order) == 0 {
			for i := in[0].Dims() - 1; i >= 0; i-- {
				order = append(order, i)
			}
		}
		return transpose(in[0], order)
	})
}

func expand(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		return broadcastTo(in[0], broadcastShape(in[0].Shape(), convert[int](values[int64](in[1]))))
	})
}

func tile(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		// Insert a dimension of stride 0 before each one, then merge the pairs.
		repeats := convert[int](values[int64](in[1]))
		var tiledShape, outShape []int
		v := view{}
		for i, stride := range strides(in[0].Shape()) {
			tiledShape = append(tiledShape, repeats[i], in[0].Shape()[i])
			v.strides = append(v.strides, 0, stride)
			outShape = append(outShape, repeats[i]*in[0].Shape()[i])
		}
		v.shape = tiledShape
		return reshape(v.materialize(in[0]), outShape)
	})
}

func slice(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		starts, ends, axes, steps := n.axes("starts", in, 1), n.axes("ends", in, 2), n.axes("axes", in, 3), n.axes("", in, 4)
		shape := in[0].Shape()
		v := view{shape: slices.Clone([]int(shape)), strides: strides(shape)}
		for i := range starts {
			dim, step := i, 1
			if len(axes) > 0 {
				dim = axis(axes[i], len(shape))
			}
			if len(steps) > 0 {
				step = steps[i]
			}
			d := shape[dim]
			step = min(max(step, -d-1), d+1) // Larger steps select the same elements and could overflow.
			from, to := starts[i], ends[i]
			if from < 0 {
				from += d
			}
			if to < 0 && to > -1<<40 {
				to += d
			}
			if step > 0 {
				from, to = min(max(from, 0), d), min(max(to, 0), d)
				v.shape[dim] = max(0, (to-from+step-1)/step)
			} else {
				from, to = min(max(from, 0), d-1), min(max(to, -1), d-1)
				v.shape[dim] = max(0, (from-to-step-1)/-step)
			}
			v.offset += from * v.strides[dim]
			v.strides[dim] *= step
		}
		return v.materialize(in[0])
	})
}

func split(n *node) opFunc {
	return func(in []tensor.Tensor) []tensor.Tensor {
		shape := in[0].Shape()
		dim := axis(n.int("axis", 0), len(shape))
		parts := n.axes("split", in, 1)
		if len(parts) == 0 {
			count := len(n.GetOutput())
			partSize := (shape[dim] + count - 1) / count
			for i := range count {
				parts = append(parts, min(partSize, max(shape[dim]-i*partSize, 0)))
			}
		}
		var results []tensor.Tensor
		offset := 0
		for _, width := range parts {
			v := view{shape: slices.Clone([]int(shape)), strides: strides(shape)}
			v.shape[dim], v.offset = width, offset*v.strides[dim]
			results = append(results, v.materialize(in[0]))
			offset += width
		}
		return results
	}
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
		indices := slices.Clone(values[int64](in[1]))
		for i, x := range indices {
			if x < 0 {
				indices[i] += int64(shape[dim])
			}
			if indices[i] < 0 || indices[i] >= int64(shape[dim]) {
				fail("%w: %d is outside the range 0 to %d", ErrValue, x, shape[dim]-1)
			}
		}
		result := slices.Concat([]int(shape[:dim]), []int(in[1].Shape()), []int(shape[dim+1:]))
		return moverOf(in[0]).take(in[0], result, dim, indices)
	})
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
