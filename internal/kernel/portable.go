package kernel

import "math"

// lanes is the number of partial sums in a reduction to a scalar.
const lanes = 32

func axpyPortable(alpha float32, x, y []float32) { fmaRow(alpha, x, 1, y) }

func addPortable(dst, x []float32) {
	for i := range dst {
		dst[i] += x[i]
	}
}

// addRowPortable and sumRowsPortable process one row at a time with the active instruction set.
func addRowPortable(m []float32, rows, cols int, row []float32) {
	for r := range rows {
		add(m[r*cols:(r+1)*cols], row)
	}
}

func sumRowsPortable(dst, m []float32, rows, cols int) {
	for r := range rows {
		add(dst, m[r*cols:(r+1)*cols])
	}
}

func addTwoPortable(dst, a, b []float32) {
	copy(dst, a)
	add(dst, b)
}

func addFourPortable(dst, a, b, c, d []float32) {
	addTwoPortable(dst, a, b)
	var right [512]float32
	for first := 0; first < len(dst); first += len(right) {
		end := min(first+len(right), len(dst))
		addTwoPortable(right[:end-first], c[first:end], d[first:end])
		add(dst[first:end], right[:end-first])
	}
}

func scalePortable(alpha float32, x []float32) {
	for i := range x {
		x[i] *= alpha
	}
}

func dividePortable(divisor float32, x []float32) {
	for i := range x {
		x[i] /= divisor
	}
}

func dotPortable(x, y []float32) float32 {
	var partial [lanes]float32
	for len(x) >= lanes {
		dotBlock(&partial, x, y)
		x, y = x[lanes:], y[lanes:]
	}
	if len(x) > 0 {
		var paddedX, paddedY [lanes]float32
		copy(paddedX[:], x)
		copy(paddedY[:], y)
		dotBlock(&partial, paddedX[:], paddedY[:])
	}
	return addLanes(&partial)
}

func dotBlock(partial *[lanes]float32, x, y []float32) {
	x, y = x[:lanes], y[:lanes]
	for i := range partial {
		partial[i] = fma32(x[i], y[i], partial[i])
	}
}

func sumPortable(x []float32) float32 {
	var partial [lanes]float32
	for len(x) >= lanes {
		addPortable(partial[:], x[:lanes])
		x = x[lanes:]
	}
	if len(x) > 0 {
		var padded [lanes]float32
		copy(padded[:], x)
		addPortable(partial[:], padded[:])
	}
	return addLanes(&partial)
}

// addLanes adds the upper half of the lanes onto the lower half until one is left.
func addLanes(partial *[lanes]float32) float32 {
	for half := lanes / 2; half > 0; half /= 2 {
		addPortable(partial[:half], partial[half:2*half])
	}
	return partial[0]
}

// maximumPortable returns the largest element of x, which must not be empty. If x contains a NaN, it may return any
// element.
func maximumPortable(x []float32) float32 {
	largest := x[0]
	for _, v := range x {
		if v > largest {
			largest = v
		}
	}
	return largest
}

func finitePortable(x []float32) bool {
	const exponent = 0x7f800000
	for _, v := range x {
		if math.Float32bits(v)&exponent == exponent {
			return false
		}
	}
	return true
}

func reluPortable(dst, src []float32) {
	for i, v := range src {
		if v < 0 { // keeps NaN
			v = 0
		}
		dst[i] = v
	}
}

func reluGradPortable(dst, grad, out []float32) {
	for i, v := range out {
		g := grad[i]
		if v <= 0 {
			g = 0
		}
		dst[i] = g
	}
}

func tanhGradPortable(dst, grad, out []float32) {
	for i, v := range out {
		dst[i] = grad[i] * fma32(-v, v, 1)
	}
}

func sigmoidGradPortable(dst, grad, out []float32) {
	for i, v := range out {
		dst[i] = grad[i] * fma32(-v, v, v)
	}
}

func momentumPortable(w, m, g []float32, rate, mu float32) {
	for i := range w {
		m[i] = fma32(mu, m[i], g[i])
		w[i] = fma32(-rate, m[i], w[i])
	}
}

func adagradPortable(w, s, g []float32, rate, epsilon float32) {
	for i := range w {
		s[i] = fma32(g[i], g[i], s[i])
		w[i] = fma32(-rate, g[i]/(squareRoot(s[i])+epsilon), w[i])
	}
}

func adamPortable(w, m, v, g []float32, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 float32) {
	for i := range w {
		m[i] = fma32(beta1, m[i], oneMinusBeta1*g[i])
		v[i] = fma32(beta2, v[i], oneMinusBeta2*g[i]*g[i])
		w[i] = fma32(-rate, m[i]*correction1/(squareRoot(v[i]*correction2)+epsilon), w[i])
	}
}

// squareRoot is correctly rounded: float64 has more than twice the precision of float32, so double rounding is
// harmless.
func squareRoot(x float32) float32 { return float32(math.Sqrt(float64(x))) }
