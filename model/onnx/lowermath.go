package onnx

import (
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

// The lowerings of elementwise operators.

// combine is Combine with the limit on the size of a broadcast.
func (t *tracer) combine(op kernel.Operation, x, y *plan.Array) *plan.Array {
	if shape := broadcastShape(x.Shape(), y.Shape()); size(shape) > max(size(x.Shape()), size(y.Shape())) {
		checkedSize(shape)
	}
	return t.Combine(op, x, y)
}

// with combines x with a number.
func (t *tracer) with(op kernel.Operation, x *plan.Array, number float32) *plan.Array {
	return t.Combine(op, x, plan.Number(number))
}

func (t *tracer) not(x *plan.Array) *plan.Array { return t.with(kernel.IsEqual, x, 0) }

// onFloats returns a lowering for inputs that all have the type float32. f gets nil for an omitted one.
func onFloats(f func(t *tracer, in []*plan.Array) *plan.Array) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		if !areFloats(in...) {
			return nil
		}
		return floatValue(f(t, t.allFloats(in)))
	})
}

// onlyFloats is onFloats for an operator without an opFunc. It fails for other types.
func onlyFloats(f func(t *tracer, in []*plan.Array) *plan.Array) lowering {
	return oneOutput(func(t *tracer, in []*value) *value { return floatValue(f(t, t.allFloats(in))) })
}

func (t *tracer) allFloats(in []*value) []*plan.Array {
	arrays := make([]*plan.Array, len(in))
	for i, v := range in {
		if v != nil {
			arrays[i] = t.floats(v)
		}
	}
	return arrays
}

// lowerArithmetic returns the lowering of an operator that applies op to any number of inputs.
func lowerArithmetic(op kernel.Operation) func(*node) lowering {
	return func(n *node) lowering {
		return onFloats(func(t *tracer, in []*plan.Array) *plan.Array {
			result := in[0]
			for _, next := range in[1:] {
				result = t.combine(op, result, next)
			}
			if n.GetOpType() == "Mean" {
				return t.with(kernel.Over, result, float32(len(in)))
			}
			return result
		})
	}
}

func lowerPow(*node) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		if !areFloats(in[0]) || in[1].known == nil || size(in[1].shape) != 1 || len(in[1].shape) > len(in[0].shape) {
			return nil
		}
		x, exponent := t.array(in[0]), values[float64](cast(in[1].known, tensor.Float64))[0]
		switch exponent {
		case 2:
			return floatValue(t.Combine(kernel.Times, x, x))
		case 3:
			return floatValue(t.Combine(kernel.Times, t.Combine(kernel.Times, x, x), x))
		}
		return floatValue(t.Map(elementByElement(func(x float64) float64 { return math.Pow(x, exponent) }), x))
	})
}

// hardSigmoid returns alpha·x + beta, limited to the range from 0 to 1.
func (t *tracer) hardSigmoid(x *plan.Array, alpha, beta float32) *plan.Array {
	return t.with(kernel.Smaller, t.Map(kernel.Relu, t.with(kernel.Plus, t.with(kernel.Times, x, alpha), beta)), 1)
}

func lowerUnary(n *node) lowering {
	f := unaryFunctionOf(n.GetOpType())(n)
	return onFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x := in[0]
		switch n.GetOpType() {
		case "Neg":
			return t.with(kernel.Times, x, -1)
		case "Abs":
			return t.Combine(kernel.Larger, x, t.with(kernel.Times, x, -1))
		case "Reciprocal":
			return t.Combine(kernel.Over, plan.Number(1), x)
		case "LeakyRelu":
			return t.with(kernel.Leak, x, n.float("alpha", leakyReluAlpha))
		case "HardSigmoid":
			return t.hardSigmoid(x, n.float("alpha", hardSigmoidAlpha), n.float("beta", hardSigmoidBeta))
		case "HardSwish":
			return t.Combine(kernel.Times, x, t.hardSigmoid(x, 1.0/6, 0.5))
		default:
			return t.Map(f.floats, x)
		}
	})
}

func lowerGelu(n *node) lowering {
	isApproximate := n.str("approximate", "none") == "tanh"
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x, curve := in[0], (*plan.Array)(nil)
		if isApproximate {
			factor := float32(math.Sqrt(2 / math.Pi))
			inner := t.with(kernel.Plus, t.with(kernel.Times, t.Combine(kernel.Times, x, x), 0.044715*factor), factor)
			curve = t.Map(kernel.Tanh, t.Combine(kernel.Times, inner, x))
		} else {
			curve = t.Map(kernel.Erf, t.with(kernel.Times, x, 1/math.Sqrt2))
		}
		return t.Combine(kernel.Times, t.with(kernel.Times, t.with(kernel.Plus, curve, 1), 0.5), x)
	})
}

func lowerClip(n *node) lowering {
	return onFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x := in[0]
		for i, limit := range []struct {
			attribute string
			op        kernel.Operation
		}{{"min", kernel.Larger}, {"max", kernel.Smaller}} {
			if bound := optional(in, 1+i); bound != nil {
				x = t.combine(limit.op, x, bound)
			} else if n.has(limit.attribute) {
				x = t.with(limit.op, x, n.float(limit.attribute, 0))
			}
		}
		return x
	})
}

// lowerLogic is the lowering of the operators that give booleans.
func lowerLogic(n *node) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		if !in[0].fitsArray() || slices.ContainsFunc(in, func(v *value) bool { return v.dtype != in[0].dtype }) {
			return nil
		}
		x, y := t.array(in[0]), t.array(in[len(in)-1])
		switch n.GetOpType() {
		case "Not":
			return boolValue(t.not(x))
		case "Equal":
			return boolValue(t.combine(kernel.IsEqual, x, y))
		case "IsNaN", "Xor":
			return boolValue(t.not(t.combine(kernel.IsEqual, x, y)))
		case "And":
			return boolValue(t.combine(kernel.Times, x, y))
		case "Or":
			return boolValue(t.combine(kernel.Larger, x, y))
		case "Less":
			return boolValue(t.combine(kernel.IsLess, x, y))
		case "LessOrEqual":
			return boolValue(t.combine(kernel.IsAtMost, x, y))
		case "Greater":
			return boolValue(t.combine(kernel.IsLess, y, x))
		}
		return boolValue(t.combine(kernel.IsAtMost, y, x))
	})
}

func lowerWhere(*node) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		if in[0].dtype != tensor.Bool || !areFloats(in[1], in[2]) {
			return nil
		}
		condition := t.array(in[0])
		ifTrue, ifFalse := t.combine(kernel.KeepIf, t.array(in[1]), condition), t.combine(kernel.KeepIf, t.array(in[2]), t.not(condition))
		return floatValue(t.combine(kernel.Plus, ifTrue, ifFalse))
	})
}

func lowerCast(n *node) lowering {
	return oneOutput(func(t *tracer, in []*value) *value {
		to, _ := dtypeOf(int32(n.int("to", 0))) // castTo has checked it.
		if n.GetOpType() == "CastLike" {
			to = in[1].dtype
		}
		switch x := in[0]; {
		case !x.fitsArray():
		case to == x.dtype:
			return x
		case to == tensor.Float32:
			return floatValue(t.array(x))
		case to == tensor.Bool:
			return boolValue(t.not(t.not(t.array(x))))
		}
		return nil
	})
}
