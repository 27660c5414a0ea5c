package onnx

import (
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

// The lowerings of the operators that rearrange values.

// rearranging returns a lowering for a first input that fits an array. The other inputs must be known, and f gets their tensors.
func rearranging(f func(t *tracer, a *plan.Array, in []tensor.Tensor) *plan.Array) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		tensors, ok := knownFrom(in, 1)
		if !ok || !in[0].fitsArray() {
			return nil
		}
		if result := f(t, t.array(in[0]), tensors); result != nil {
			return in[0].like(result)
		}
		return nil
	})
}

func lowerIdentity(*node) lowering {
	return func(_ *tracer, in []*value) []*value { return in[:1] }
}

func lowerShape(n *node) lowering {
	return oneOutput(func(_ *tracer, in []*value) *value { return knownValue(n.describeShape(in[0].shape)) })
}

func lowerReshape(n *node) lowering {
	return rearranging(func(t *tracer, a *plan.Array, in []tensor.Tensor) *plan.Array {
		return t.Reshape(a, n.newShape(a.Shape(), in))
	})
}

func lowerTranspose(n *node) lowering {
	return rearranging(func(t *tracer, a *plan.Array, _ []tensor.Tensor) *plan.Array {
		return t.Transpose(a, n.permutation(len(a.Shape())))
	})
}

func lowerExpand(*node) lowering {
	return rearranging(func(t *tracer, a *plan.Array, in []tensor.Tensor) *plan.Array {
		shape := broadcastShape(a.Shape(), convert[int](values[int64](in[1])))
		checkedSize(shape)
		return t.Expand(a, shape)
	})
}

func lowerTile(*node) lowering {
	return rearranging(func(t *tracer, a *plan.Array, in []tensor.Tensor) *plan.Array {
		single, repeated, result := tiledShapes(a.Shape(), in[1])
		return t.Reshape(t.Expand(t.Reshape(a, single), repeated), result)
	})
}

func lowerSlice(n *node) lowering {
	return rearranging(func(t *tracer, a *plan.Array, in []tensor.Tensor) *plan.Array {
		ranges := n.sliceRanges(a.Shape(), in)
		if slices.ContainsFunc(ranges, func(r sliceRange) bool { return r.step < 0 }) {
			return nil
		}
		for _, r := range ranges {
			a = t.Slice(a, r.dim, r.first, r.count, r.step)
		}
		return a
	})
}

func lowerSplit(n *node) lowering {
	return func(t *tracer, in []*value) []*value {
		tensors, ok := knownFrom(in, 1)
		if !ok || !in[0].fitsArray() {
			return nil
		}
		return mapSlice(n.splitRanges(in[0].shape, tensors), func(r sliceRange) *value {
			return in[0].like(t.Slice(t.array(in[0]), r.dim, r.first, r.count, 1))
		})
	}
}

func lowerConcat(n *node) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		if !in[0].fitsArray() || slices.ContainsFunc(in, func(v *value) bool { return v.dtype != in[0].dtype }) {
			return nil
		}
		return in[0].like(t.Concat(axis(n.int("axis", 1), len(in[0].shape)), mapSlice(in, t.array)...))
	})
}

func lowerGather(n *node) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		if !in[0].fitsArray() || size(in[0].shape) == 0 {
			return nil
		}
		a, shape, get := t.array(in[0]), in[0].shape, t.tensor(in[1])
		dim := axis(n.int("axis", 0), len(shape))
		indices := plan.Indices{Count: size(in[1].shape), IsConstant: in[1].known != nil}
		indices.Get = func(f *plan.Frame) []int64 { return checkIndices(values[int64](get(executionOf(f))), shape[dim]) }
		if indices.IsConstant && indices.Count == 1 {
			index := int(indices.Get(&t.execution.frame)[0])
			a = t.Slice(a, dim, (index+shape[dim])%shape[dim], 1, 1)
		} else {
			a = t.Take(a, dim, indices)
		}
		return in[0].like(t.Reshape(a, slices.Concat(shape[:dim], in[1].shape, shape[dim+1:])))
	})
}

func lowerPad(n *node) lowering {
	return rearranging(func(t *tracer, a *plan.Array, in []tensor.Tensor) *plan.Array {
		before, after, _ := n.padding(a.Shape(), in)
		isCropped := slices.ContainsFunc(slices.Concat(before, after), func(count int) bool { return count < 0 })
		if n.str("mode", "constant") != "constant" || isCropped || size(a.Shape()) == 0 {
			return nil
		}
		fill := n.float("value", 0)
		if value := optional(in, 2); value != nil {
			fill = values[float32](cast(value, tensor.Float32))[0]
		}
		return t.Pad(a, before, after, fill)
	})
}

// lowerIf traces only the chosen branch if the shapes decide the condition.
func lowerIf(n *node) lowering {
	return func(t *tracer, in []*value) []*value {
		if in[0].known == nil {
			return nil
		}
		body, captured := n.branch(in[0].known)
		return t.graph(body, nil, in[captured:])
	}
}
