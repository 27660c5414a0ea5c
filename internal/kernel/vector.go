package kernel

import "fmt"

// checkLengths panics unless all other lengths equal n.
func checkLengths(function string, n int, others ...int) {
	for _, other := range others {
		if other != n {
			panic(fmt.Sprintf("kernel: %s: slices of %d and %d elements", function, n, other))
		}
	}
}

// Axpy adds alpha·x to y: y[i] = fma(alpha, x[i], y[i]).
func Axpy(alpha float32, x, y []float32) {
	checkLengths("Axpy", len(x), len(y))
	axpy(alpha, x, y)
}

// Add adds x to dst element by element.
func Add(dst, x []float32) {
	checkLengths("Add", len(dst), len(x))
	add(dst, x)
}

// Copy is copy for slices of equal length that are not in the CPU cache. They must not overlap.
func Copy(dst, src []float32) {
	checkLengths("Copy", len(dst), len(src))
	copyValues(dst, src)
}

// AddTwo sets dst to a + b. dst may alias a.
func AddTwo(dst, a, b []float32) {
	checkLengths("AddTwo", len(dst), len(a), len(b))
	addTwo(dst, a, b)
}

// AddFour sets dst to (a + b) + (c + d). dst may alias a.
func AddFour(dst, a, b, c, d []float32) {
	checkLengths("AddFour", len(dst), len(a), len(b), len(c), len(d))
	addFour(dst, a, b, c, d)
}

// Scale multiplies every element of x by alpha.
func Scale(alpha float32, x []float32) { scale(alpha, x) }

// Dot returns the inner product of x and y, summed over 32 virtual lanes.
func Dot(x, y []float32) float32 {
	checkLengths("Dot", len(x), len(y))
	return dot(x, y)
}

// Sum returns the sum of x over 32 virtual lanes.
func Sum(x []float32) float32 { return sum(x) }

// Max returns the largest element of x, which must not be empty. If x contains a NaN, it may return any element.
func Max(x []float32) float32 { return maximum(x) }

// Finite reports whether x contains no infinity or NaN.
func Finite(x []float32) bool { return finite(x) }

// Exp sets dst[i] to e^src[i], within 1 ulp over the whole range, including denormal results. dst may alias src.
func Exp(dst, src []float32) {
	checkLengths("Exp", len(dst), len(src))
	exp(dst, src)
}

// Log sets dst[i] to the natural logarithm of src[i], within 1 ulp. The result is -Inf for 0 and NaN for negative
// inputs. dst may alias src.
func Log(dst, src []float32) {
	checkLengths("Log", len(dst), len(src))
	log(dst, src)
}

// Tanh sets dst[i] to the hyperbolic tangent of src[i], within 3 ulps. dst may alias src.
func Tanh(dst, src []float32) {
	checkLengths("Tanh", len(dst), len(src))
	tanh(dst, src)
}

// Sigmoid sets dst[i] to 1/(1+e^-src[i]), within 3 ulps, including denormal results. dst may alias src.
func Sigmoid(dst, src []float32) {
	checkLengths("Sigmoid", len(dst), len(src))
	sigmoid(dst, src)
}

// Relu sets dst[i] to src[i], or to 0 if src[i] is negative. dst may alias src.
func Relu(dst, src []float32) {
	checkLengths("Relu", len(dst), len(src))
	relu(dst, src)
}

// ReluGrad is the backward pass of [Relu]: dst[i] is grad[i], or 0 if the forward output out[i] was 0. dst may alias
// grad.
func ReluGrad(dst, grad, out []float32) {
	checkLengths("ReluGrad", len(dst), len(grad), len(out))
	reluGrad(dst, grad, out)
}

// TanhGrad is the backward pass of [Tanh]: dst = grad·(1 - out²). dst may alias grad.
func TanhGrad(dst, grad, out []float32) {
	checkLengths("TanhGrad", len(dst), len(grad), len(out))
	tanhGrad(dst, grad, out)
}

// SigmoidGrad is the backward pass of [Sigmoid]: dst = grad·(out - out²). dst may alias grad.
func SigmoidGrad(dst, grad, out []float32) {
	checkLengths("SigmoidGrad", len(dst), len(grad), len(out))
	sigmoidGrad(dst, grad, out)
}
