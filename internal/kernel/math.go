package kernel

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel/approx"
)

// reduceExp splits x into n·ln 2 + r with |r| ≤ ln(2)/2 and returns n and e^r - 1.
func reduceExp(x float32) (n int32, expm1 float32) {
	shifted := fma32(x, approx.Log2E, approx.RoundToInt)
	n = int32(math.Float32bits(shifted) - approx.RoundToIntBits)
	rounded := shifted - approx.RoundToInt
	r := fma32(rounded, -approx.Ln2High, x)
	r = fma32(rounded, -approx.Ln2Low, r)
	q := fma32(approx.Exp7, r, approx.Exp6)
	q = fma32(q, r, approx.Exp5)
	q = fma32(q, r, approx.Exp4)
	q = fma32(q, r, approx.Exp3)
	q = fma32(q, r, approx.Exp2)
	return n, fma32(r*r, q, r)
}

// powerOfTwo returns 2^n for -126 ≤ n ≤ 127.
func powerOfTwo(n int32) float32 { return math.Float32frombits(uint32(n+127) << 23) }

// exp32 returns e^x. It clamps x to the range outside which the result is 0 or +Inf, and scales in two steps because
// 2^n may not be a normal number.
func exp32(x float32) float32 {
	if x > 89 {
		x = 89
	}
	if x < -104 {
		x = -104
	}
	n, expm1 := reduceExp(x)
	half := n >> 1
	return (expm1 + 1) * powerOfTwo(half) * powerOfTwo(n-half)
}

// log32 returns ln x. It splits x into 2^n·(1+f) with 2/3 ≤ 1+f < 4/3.
func log32(x float32) float32 {
	const smallestNormal = 0x1p-126
	scaled, n := x, float32(0)
	if x < smallestNormal {
		scaled, n = x*0x1p23, -23
	}
	bits := math.Float32bits(scaled)
	exponent := int32(bits-approx.TwoThirdsBits) >> 23
	n += float32(exponent)
	f := math.Float32frombits(bits-uint32(exponent)<<23) - 1
	q := fma32(approx.Log10, f, approx.Log9)
	q = fma32(q, f, approx.Log8)
	q = fma32(q, f, approx.Log7)
	q = fma32(q, f, approx.Log6)
	q = fma32(q, f, approx.Log5)
	q = fma32(q, f, approx.Log4)
	q = fma32(q, f, approx.Log3)
	q = fma32(q, f, approx.Log2)
	result := fma32(n, approx.Ln2Low, f*f*q)
	result = fma32(n, approx.Ln2High, result+f)
	switch {
	case x == 0:
		return float32(math.Inf(-1))
	case x < 0:
		return float32(math.NaN())
	case !(x <= math.MaxFloat32): // +Inf and NaN
		return x
	}
	return result
}

// tanh32 computes -(e^-2|x| - 1) / (e^-2|x| + 1), which is accurate near zero too, and restores the sign.
func tanh32(x float32) float32 {
	const sign = 1 << 31
	magnitude := math.Float32frombits(math.Float32bits(x) &^ sign)
	y := -2 * magnitude
	if y < -40 { // tanh rounds to 1 above 9.02
		y = -40
	}
	n, expm1 := reduceExp(y)
	scale := powerOfTwo(n)
	e := fma32(scale, expm1, scale-1)
	result := -e / (e + 2)
	return math.Float32frombits(math.Float32bits(result)&^sign | math.Float32bits(x)&sign)
}

// sigmoid32 computes 1/(1+e^-x) for x ≥ 0 and e^x/(1+e^x) otherwise, so that small results stay accurate.
func sigmoid32(x float32) float32 {
	const sign = 1 << 31
	e := exp32(math.Float32frombits(math.Float32bits(x) | sign))
	if x < 0 {
		return e / (e + 1)
	}
	return 1 / (e + 1)
}

// erf32 computes 1 - t·q(t)·e^(-x²) for t = 1/(1 + ErfP·|x|), and restores the sign.
func erf32(x float32) float32 {
	t := 1 / fma32(approx.ErfP, copySign(x, 1), 1)
	q := fma32(approx.Erf5, t, approx.Erf4)
	q = fma32(q, t, approx.Erf3)
	q = fma32(q, t, approx.Erf2)
	q = fma32(q, t, approx.Erf1)
	return copySign(fma32(-(t*q), exp32(-(x*x)), 1), x)
}

func erfPortable(dst, src []float32) {
	for i, x := range src {
		dst[i] = erf32(x)
	}
}

func expPortable(dst, src []float32) {
	for i, x := range src {
		dst[i] = exp32(x)
	}
}

func logPortable(dst, src []float32) {
	for i, x := range src {
		dst[i] = log32(x)
	}
}

func tanhPortable(dst, src []float32) {
	for i, x := range src {
		dst[i] = tanh32(x)
	}
}

func sigmoidPortable(dst, src []float32) {
	for i, x := range src {
		dst[i] = sigmoid32(x)
	}
}
