package onnx

import (
	"cmp"
	"math"
	"slices"

	"gorgonia.org/tensor"
)

// Elementwise operators.

type number interface{ float32 | float64 | int64 }

// elementwise broadcasts a and b to a common shape and applies f, which receives one slice for the result and one per
// operand.
func elementwise[T, R element](a, b tensor.Tensor, f func(to []R, x, y []T)) tensor.Tensor {
	shape := broadcastShape(a.Shape(), b.Shape())
	to := make([]R, size(shape))
	x, y := values[T](a), values[T](b)
	const minBatch = 256 // minimum elements per call of f, to amortize its overhead
	switch {
	case len(x) == len(to) && len(y) == len(to):
		f(to, x, y)
	case len(x) == len(to) && tilesTo(b.Shape(), shape):
		y = slices.Repeat(y, min(len(to), minBatch+len(y)-1)/len(y))
		for i := 0; i < len(to); i += len(y) {
			end := min(i+len(y), len(to))
			f(to[i:end], x[i:end], y)
		}
	case len(y) == len(to) && tilesTo(a.Shape(), shape):
		x = slices.Repeat(x, min(len(to), minBatch+len(x)-1)/len(x))
		for i := 0; i < len(to); i += len(x) {
			end := min(i+len(x), len(to))
			f(to[i:end], x, y[i:end])
		}
	default:
		f(to, values[T](broadcastTo(a, shape)), values[T](broadcastTo(b, shape)))
	}
	return dense(shape, to)
}

// tilesTo reports whether broadcasting from small to shape simply repeats the flat values.
func tilesTo(small, shape []int) bool {
	for len(small) > 0 && small[0] == 1 {
		small = small[1:]
	}
	return size(shape) > 0 && slices.Equal(small, shape[len(shape)-len(small):])
}

func arithmetic(n *node) opFunc {
	op, mod := n.GetOpType(), n.int("fmod", 0) == 1
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		result := in[0]
		for i, next := range in[1:] { // Max, Min, Sum and Mean are variadic.
			last := i == len(in)-2
			result = dispatch(result, func([]float32) tensor.Tensor { return elementwise(result, next, binaryKernel[float32](op, mod)) },
				func([]float64) tensor.Tensor { return elementwise(result, next, binaryKernel[float64](op, mod)) },
				func([]int64) tensor.Tensor { return elementwise(result, next, binaryKernel[int64](op, mod)) }, nil, nil)
			if op == "Mean" && last {
				result = elementwise(result, dense(nil, []float32{float32(len(in))}), binaryKernel[float32]("Div", false))
			}
		}
		return result
	})
}

// binaryKernel returns the elementwise loop for a binary operator.
func binaryKernel[T number](op string, fmod bool) func(to, x, y []T) {
	switch op {
	case "Add", "Sum", "Mean":
		return func(to, x, y []T) {
			for i := range to {
				to[i] = x[i] + y[i]
			}
		}
	case "Sub":
		return func(to, x, y []T) {
			for i := range to {
				to[i] = x[i] - y[i]
			}
		}
	case "Mul":
		return func(to, x, y []T) {
			for i := range to {
				to[i] = x[i] * y[i]
			}
		}
	case "Div":
		return func(to, x, y []T) {
			checkDivisors(y)
			for i := range to {
				to[i] = x[i] / y[i]
			}
		}
	case "Max":
		return func(to, x, y []T) {
			for i := range to {
				to[i] = max(x[i], y[i])
			}
		}
	case "Min":
		return func(to, x, y []T) {
			for i := range to {
				to[i] = min(x[i], y[i])
			}
		}
	case "Pow":
		return func(to, x, y []T) {
			for i := range to {
				to[i] = power(x[i], y[i])
			}
		}
	case "Mod":
		return func(to, x, y []T) {
			checkDivisors(y)
			for i := range to {
				var r T
				if isInteger[T]() {
					r = T(int64(x[i]) % int64(y[i]))
				} else {
					r = T(math.Mod(float64(x[i]), float64(y[i])))
				}
				if !fmod && r != 0 && (r < 0) != (y[i] < 0) {
					r += y[i]
				}
				to[i] = r
			}
		}
	case "PRelu":
		return func(to, x, y []T) {
			for i := range to {
				to[i] = x[i]
				if x[i] < 0 {
					to[i] = x[i] * y[i]
				}
			}
		}
	}
	panic("onnx: " + op)
}

func isInteger[T number]() bool {
	_, ok := any(T(0)).(int64)
	return ok
}

func checkDivisors[T number](y []T) {
	if isInteger[T]() && slices.Contains(y, 0) {
		fail("integer division by zero")
	}
}

func power[T number](x, y T) T {
	switch {
	case y == 2:
		return x * x
	case !isInteger[T]():
		return T(math.Pow(float64(x), float64(y)))
	case y < 0:
		return T(truncate(math.Pow(float64(x), float64(y))))
	}
	result := T(1) // Exponentiate by squaring, since float64 would round results above 2^53.
	for exponent := int64(y); exponent > 0; exponent, x = exponent/2, x*x {
		if exponent%2 == 1 {
			result *= x
		}
	}
	return result
}

// powerOf implements Pow. The result has the type of the base. The exponent is not converted to that type, because
// converting to an integer would truncate an exponent such as 0.5.
func powerOf(n *node) opFunc {
	pow, convert := arithmetic(n), n.converter(typeDouble, n.inputType(0))
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		if in[0].Dtype() == in[1].Dtype() {
			return pow(in)[0]
		}
		return convert(pow([]tensor.Tensor{cast(in[0], tensor.Float64), cast(in[1], tensor.Float64)})[0], in[0].Dtype())
	})
}

func compare(n *node) opFunc {
	op := n.GetOpType()
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		a, b := in[0], in[1]
		return dispatch(a, func([]float32) tensor.Tensor { return elementwise(a, b, comparisonKernel[float32](op)) },
			func([]float64) tensor.Tensor { return elementwise(a, b, comparisonKernel[float64](op)) },
			func([]int64) tensor.Tensor { return elementwise(a, b, comparisonKernel[int64](op)) },
			func([]bool) tensor.Tensor { return elementwise(a, b, logicKernel(op)) },
			func([]string) tensor.Tensor { return elementwise(a, b, comparisonKernel[string](op)) })
	})
}

func comparisonKernel[T cmp.Ordered](op string) func(to []bool, x, y []T) {
	var f func(x, y T) bool
	switch op {
	case "Equal":
		f = func(x, y T) bool { return x == y }
	case "Less":
		f = func(x, y T) bool { return x < y }
	case "LessOrEqual":
		f = func(x, y T) bool { return x <= y }
	case "Greater":
		f = func(x, y T) bool { return x > y }
	case "GreaterOrEqual":
		f = func(x, y T) bool { return x >= y }
	default:
		fail("expected boolean inputs")
	}
	return func(to []bool, x, y []T) {
		for i := range to {
			to[i] = f(x[i], y[i])
		}
	}
}

func logicKernel(op string) func(to, x, y []bool) {
	var f func(x, y bool) bool
	switch op {
	case "And":
		f = func(x, y bool) bool { return x && y }
	case "Or":
		f = func(x, y bool) bool { return x || y }
	case "Xor":
		f = func(x, y bool) bool { return x != y }
	case "Equal":
		f = func(x, y bool) bool { return x == y }
	default:
		fail("expected numeric inputs")
	}
	return func(to, x, y []bool) {
		for i := range to {
			to[i] = f(x[i], y[i])
		}
	}
}

func not(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		x := values[bool](in[0])
		to := make([]bool, len(x))
		for i := range x {
			to[i] = !x[i]
		}
		return dense(in[0].Shape(), to)
	})
}

func isNaN(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		marks := dispatch(in[0], markNaN[float32], markNaN[float64], nil, nil, nil)
		return dense(in[0].Shape(), marks)
	})
}

func markNaN[T float32 | float64](x []T) []bool {
	to := make([]bool, len(x))
	for i := range x {
		to[i] = x[i] != x[i]
	}
	return to
}

// unaryFunction is an elementwise operator with one input. integer is nil if integers are not supported.
type unaryFunction struct {
	floats  func(to, x []float32)
	double  func(float64) float64
	integer func(int64) int64
}

// unary returns the constructor of a function without attributes. floats may be nil if double is fast enough.
func unary(floats func(to, x []float32), double func(float64) float64, integer func(int64) int64) func(*node) unaryFunction {
	if floats == nil {
		floats = elementByElement(double)
	}
	return func(*node) unaryFunction { return unaryFunction{floats, double, integer} }
}

func elementByElement(f func(float64) float64) func(to, x []float32) {
	return func(to, x []float32) {
		for i, v := range x {
			to[i] = float32(f(float64(v)))
		}
	}
}

func applyUnary(n *node) opFunc {
	f := unaryFunctionOf(n.GetOpType())(n)
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		var intCase func([]int64) tensor.Tensor
		if f.integer != nil {
			intCase = func(x []int64) tensor.Tensor { return dense(shape, mapSlice(x, f.integer)) }
		}
		return dispatch(in[0], func(x []float32) tensor.Tensor {
			to := make([]float32, len(x))
			f.floats(to, x)
			return dense(shape, to)
		}, func(x []float64) tensor.Tensor { return dense(shape, mapSlice(x, f.double)) }, intCase, nil, nil)
	})
}

func mapSlice[T, R any](x []T, f func(T) R) []R {
	to := make([]R, len(x))
	for i, v := range x {
		to[i] = f(v)
	}
	return to
}

func sigmoid(x float64) float64 { return 1 / (1 + math.Exp(-x)) }

// activation returns an elementwise operator with the attributes alpha and beta, given their defaults.
func activation(alpha, beta float32, f func(x, alpha, beta float64) float64) func(*node) unaryFunction {
	return func(n *node) unaryFunction {
		alpha, beta := float64(n.float("alpha", alpha)), float64(n.float("beta", beta))
		if n.GetOpType() == "Selu" {
			beta = float64(n.float("gamma", float32(beta)))
		}
		return unary(nil, func(x float64) float64 { return f(x, alpha, beta) }, nil)(n)
	}
}

func clip(n *node) opFunc {
	low := n.float("min", float32(math.Inf(-1)))
	high := n.float("max", float32(math.Inf(1)))
	if t := n.inputType(0); (n.has("min") || n.has("max")) && t != typeFloat && t != typeUnknown {
		n.unsupported("%v input", t)
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		result := in[0]
		if minTensor := optional(in, 1); minTensor != nil {
			result = arithmetic(&node{NodeProto: opNamed("Max")})([]tensor.Tensor{result, minTensor})[0]
		}
		if maxTensor := optional(in, 2); maxTensor != nil {
			result = arithmetic(&node{NodeProto: opNamed("Min")})([]tensor.Tensor{result, maxTensor})[0]
		}
		if !n.has("min") && !n.has("max") {
			return result
		}
		to := slices.Clone(values[float32](result))
		for i, v := range to {
			to[i] = min(max(v, low), high)
		}
		return dense(in[0].Shape(), to)
	})
}
