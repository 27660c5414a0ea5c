package onnx

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

// The lowerings of reductions and normalizations.

const (
	// Runs of up to maxOrderedRun elements at the end of a shape are summed in order, and longer ones in lanes.
	maxOrderedRun = 64
	// Sums over other axes are in order too. Above maxOrderedSum elements, float32 is too imprecise for that.
	maxOrderedSum = 4096
)

// sumRows returns the sum of each run of the last dimension.
func (t *tracer) sumRows(x *plan.Array) *plan.Array {
	if lastOf(x.Shape()) > maxOrderedRun {
		return t.Reduce(kernel.Sum, x)
	}
	return t.SumInOrder(x)
}

func (t *tracer) meanRows(x *plan.Array) *plan.Array {
	return t.with(kernel.Over, t.sumRows(x), float32(lastOf(x.Shape())))
}

func lastOf(shape []int) int { return shape[len(shape)-1] }

// asRows returns x with the dimensions from dim on merged.
func (t *tracer) asRows(x *plan.Array, dim int) *plan.Array {
	shape := x.Shape()
	return t.Reshape(x, slices.Concat(shape[:dim], []int{size(shape[dim:])}))
}

func lowerReduce(n *node) lowering {
	op := n.GetOpType()
	return oneOutput(func(t *tracer, in []*value) *value {
		tensors, ok := knownFrom(in, 1)
		if !ok || !areFloats(in[0]) || size(in[0].shape) == 0 {
			return nil
		}
		r := n.reduction(in[0].shape, tensors)
		x := t.asRows(t.Transpose(t.array(in[0]), r.order), r.numKept)
		sum := t.sumRows
		if !slices.IsSorted(r.order) {
			sum = t.SumInOrder
		}
		switch {
		case r.width > maxOrderedSum, !slices.Contains([]string{"ReduceSum", "ReduceMean", "ReduceSumSquare", "ReduceL2"}, op):
			x = t.Reduce(func(row []float32) float32 { return foldRow(op, row) }, x)
		case op == "ReduceSum":
			x = sum(x)
		case op == "ReduceMean":
			x = t.with(kernel.Over, sum(x), float32(r.width))
		case op == "ReduceSumSquare":
			x = sum(t.Combine(kernel.Times, x, x))
		default:
			x = t.Map(kernel.Sqrt, sum(t.Combine(kernel.Times, x, x)))
		}
		return floatValue(t.Reshape(x, r.shape))
	})
}

// lowerSoftmax normalizes over one axis or, before opset 13, over all axes from that one on. It has the bits of kernel.Softmax.
func lowerSoftmax(n *node) lowering {
	normalize := func(t *tracer, x *plan.Array) *plan.Array {
		x = t.Combine(kernel.Minus, x, t.Reduce(kernel.Max, x))
		powers := t.Map(kernel.Exp, x)
		total := t.Reduce(kernel.Sum, powers)
		if n.GetOpType() == "LogSoftmax" {
			return t.Combine(kernel.Minus, x, t.Map(kernel.Log, total))
		}
		return t.Combine(kernel.Over, powers, total)
	}
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x, shape := in[0], in[0].Shape()
		if size(shape) == 0 {
			return x
		}
		if n.version < 13 && n.version > 0 {
			return t.Reshape(normalize(t, t.asRows(x, axis(n.int("axis", 1), len(shape)))), shape)
		}
		swap := identityOrder(len(shape))
		dim := axis(n.int("axis", -1), len(shape))
		swap[dim], swap[len(shape)-1] = len(shape)-1, dim
		return t.Transpose(normalize(t, t.Transpose(x, swap)), swap)
	})
}

// standardize gives the dimensions from dim on zero mean and unit variance.
func (t *tracer) standardize(x *plan.Array, dim int, epsilon float32) *plan.Array {
	if size(x.Shape()) == 0 {
		return x
	}
	return t.Reshape(t.ByRows(t.asRows(x, dim), func(x *plan.Array) *plan.Array {
		x = t.Combine(kernel.Minus, x, t.meanRows(x))
		deviation := t.Map(kernel.Sqrt, t.with(kernel.Plus, t.meanRows(t.Combine(kernel.Times, x, x)), epsilon))
		return t.Combine(kernel.Times, x, t.Combine(kernel.Over, plan.Number(1), deviation))
	}), x.Shape())
}

func lowerLayerNormalization(n *node) lowering {
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x := t.standardize(in[0], axis(n.int("axis", -1), len(in[0].Shape())), n.float("epsilon", 1e-5))
		x = t.combine(kernel.Times, x, in[1])
		if bias := optional(in, 2); bias != nil {
			return t.combine(kernel.Plus, x, bias)
		}
		return x
	})
}

func lowerInstanceNormalization(n *node) lowering {
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		return t.scaleChannels(t.standardize(in[0], 2, n.float("epsilon", 1e-5)), in[1], in[2])
	})
}

// scaleChannels computes x·scale + offset per channel, which is the second dimension.
func (t *tracer) scaleChannels(x, scale, offset *plan.Array) *plan.Array {
	shape, channels := x.Shape(), size(scale.Shape())
	if len(shape) > 1 && shape[1] != channels {
		fail("the input has %d channels, but the weights expect %d", shape[1], channels)
	}
	byChannel := append([]int{channels}, slices.Repeat([]int{1}, max(len(shape)-2, 0))...)
	return t.Combine(kernel.Plus, t.Combine(kernel.Times, x, t.Reshape(scale, byChannel)), t.Reshape(offset, byChannel))
}

func lowerBatchNormalization(n *node) lowering {
	if n.int("training_mode", 0) != 0 {
		fail("%w", &UnsupportedError{[]string{"BatchNormalization in training mode (call model.eval() before the export)"}})
	}
	if len(n.GetOutput()) > 1 { // Before version 14, additional outputs select the training mode.
		n.unsupported("several outputs")
	}
	epsilon := n.float("epsilon", 1e-5)
	if slices.Contains(n.constants[1:], nil) {
		return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
			scale := t.Combine(kernel.Over, in[1], t.Map(kernel.Sqrt, t.with(kernel.Plus, in[4], epsilon)))
			return t.scaleChannels(in[0], scale, t.Combine(kernel.Minus, in[2], t.Combine(kernel.Times, in[3], scale)))
		})
	}
	gain, bias := values[float32](n.constants[1]), values[float32](n.constants[2])
	mean, variance := values[float32](n.constants[3]), values[float32](n.constants[4])
	scale, offset := make([]float32, len(gain)), make([]float32, len(gain))
	for c := range gain {
		s := float64(gain[c]) / math.Sqrt(float64(variance[c])+float64(epsilon))
		scale[c], offset[c] = float32(s), float32(float64(bias[c])-float64(float64(mean[c])*s))
	}
	for i := 1; i < 5; i++ {
		n.pack(i)
	}
	if layer := n.exclusiveLayer(); layer != nil && layer.weights.Cols() == len(scale) {
		layer.absorb(scale, offset)
		return lowerIdentity(n)
	}
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		return t.scaleChannels(in[0], vector(scale), vector(offset))
	})
}

func vector(values []float32) *plan.Array { return plan.Constant([]int{len(values)}, values) }
