package main

import (
	"math"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"

	"github.com/weir-ml/weir/internal/kernel/approx"
)

const (
	signBit     = 1 << 31
	exponentOne = 127 // exponent field of 1.0
)

// mathFunctions emits the vectorized versions of the functions in package kernel's math.go.
func mathFunctions() {
	for _, f := range []struct {
		name, doc string
		vectors   int
		body      func(x group)
	}{
		{"expAVX2", "expAVX2 sets dst[i] = exp32(src[i]).", 3, exp32},
		{"logAVX2", "logAVX2 sets dst[i] = log32(src[i]).", 2, log32},
		{"tanhAVX2", "tanhAVX2 sets dst[i] = tanh32(src[i]).", 2, tanh32},
		{"sigmoidAVX2", "sigmoidAVX2 sets dst[i] = sigmoid32(src[i]).", 2, sigmoid32},
	} {
		elementwise{
			name: f.name, signature: "func(dst, src []float32)",
			doc:     f.doc,
			streams: []stream{{"dst", write}, {"src", read}},
			vectors: f.vectors,
			body: func(x []group, _ []VecVirtual) {
				each(VMOVAPS, x[1], x[0])
				f.body(x[0])
			},
		}.emit()
	}
}

// horner sets sum = (…(sum·x + coefficients[0])·x + …), each step one fused multiply-add.
func horner(sum, x group, coefficients ...float32) {
	for _, c := range coefficients {
		each(VFMADD213PS, constant(c), x, sum)
	}
}

// reduceExp replaces x by e^r - 1 and returns n, where x = n·ln 2 + r.
func reduceExp(x group) (n group) {
	Comment("x = whole * ln 2 + r")
	n = x.like()
	each(VMOVUPS, constant(approx.Log2E), n)
	each(VFMADD213PS, constant(approx.RoundToInt), x, n)
	whole := x.like()
	each(VSUBPS, constant(approx.RoundToInt), n, whole)
	each(VPSUBD, constantBits(approx.RoundToIntBits), n, n)
	each(VFNMADD231PS, constant(approx.Ln2High), whole, x)
	each(VFNMADD231PS, constant(approx.Ln2Low), whole, x)
	Comment("e^r - 1 = r + r*r*q")
	q, square := x.like(), x.like()
	each(VMOVUPS, constant(approx.Exp7), q)
	horner(q, x, approx.Exp6, approx.Exp5, approx.Exp4, approx.Exp3, approx.Exp2)
	each(VMULPS, x, x, square)
	each(VFMADD231PS, square, q, x)
	return n
}

// powerOfTwo replaces the integers n by the numbers 2^n.
func powerOfTwo(n group) {
	each(VPADDD, constantBits(exponentOne), n, n)
	each(VPSLLD, U8(23), n, n)
}

func exp32(x group) {
	Comment("Clamp. A NaN propagates because it is the second source.")
	limit := x.like()
	each(VMOVUPS, constant(89), limit)
	each(VMINPS, x, limit, x)
	each(VMOVUPS, constant(-104), limit)
	each(VMAXPS, x, limit, x)
	n := reduceExp(x)
	Comment("e^r * 2^(n/2) * 2^(n - n/2)")
	half := x.like()
	each(VPSRAD, U8(1), n, half)
	each(VPSUBD, half, n, n)
	powerOfTwo(half)
	powerOfTwo(n)
	each(VADDPS, constant(1), x, x)
	each(VMULPS, half, x, x)
	each(VMULPS, n, x, x)
}

func log32(x group) {
	Comment("Scale denormal numbers by 2^23.")
	small, scaled, n := x.like(), x.like(), x.like()
	each(VCMPPS, lessThan, constant(0x1p-126), x, small)
	each(VMULPS, constant(0x1p23), x, scaled)
	each(blend, small, scaled, x, scaled)
	each(VANDPS, constant(-23), small, n)
	Comment("2^exponent * (1 + f) with 2/3 <= 1 + f < 4/3")
	exponent, f := x.like(), x.like()
	each(VPSUBD, constantBits(approx.TwoThirdsBits), scaled, exponent)
	each(VPSRAD, U8(23), exponent, exponent)
	each(VPSLLD, U8(23), exponent, f)
	each(VPSUBD, f, scaled, f)
	each(VSUBPS, constant(1), f, f)
	each(VCVTDQ2PS, exponent, exponent)
	each(VADDPS, exponent, n, n)
	Comment("f*f*q")
	q, square := x.like(), x.like()
	each(VMOVUPS, constant(approx.Log10), q)
	horner(q, f, approx.Log9, approx.Log8, approx.Log7, approx.Log6, approx.Log5, approx.Log4, approx.Log3, approx.Log2)
	each(VMULPS, f, f, square)
	each(VMULPS, q, square, q)
	Comment("n * ln2High + (n*ln2Low + f*f*q + f)")
	each(VFMADD231PS, constant(approx.Ln2Low), n, q)
	each(VADDPS, f, q, q)
	each(VFMADD231PS, constant(approx.Ln2High), n, q)
	Comment("Special values: +Inf and NaN propagate, 0 yields -Inf, negative x yields NaN.")
	special := x.like()
	each(VCMPPS, notLessOrEqual, constant(math.MaxFloat32), x, special)
	each(blend, special, x, q, q)
	each(VXORPS, scaled, scaled, scaled)
	each(VCMPPS, equal, scaled, x, special)
	each(blend, special, constant(float32(math.Inf(-1))), q, q)
	each(VCMPPS, lessThan, scaled, x, special)
	each(VORPS, special, q, x) // all ones is a NaN
}

func tanh32(x group) {
	Comment("y = max(-2|x|, -40). A NaN propagates because it is the second source.")
	signs, y := x.like(), x.like()
	each(VANDPS, constantBits(signBit), x, signs)
	each(VORPS, constantBits(signBit), x, y)
	each(VADDPS, y, y, y)
	limit := x.like()
	each(VMOVUPS, constant(-40), limit)
	each(VMAXPS, y, limit, y)
	n := reduceExp(y)
	Comment("e = e^y - 1")
	powerOfTwo(n)
	e := x.like()
	each(VSUBPS, constant(1), n, e)
	each(VFMADD231PS, y, n, e)
	Comment("-e / (e + 2), with the sign of x")
	each(VADDPS, constant(2), e, y)
	each(VDIVPS, y, e, e)
	each(VANDPS, constantBits(^uint32(signBit)), e, e)
	each(VORPS, signs, e, x)
}

func sigmoid32(x group) {
	e, numerator := x.like(), x.like()
	each(VORPS, constantBits(signBit), x, e)
	exp32(e)
	Comment("e/(e + 1) for x < 0, otherwise 1/(e + 1)")
	each(VXORPS, numerator, numerator, numerator)
	each(VCMPPS, lessThan, numerator, x, x)
	each(VMOVUPS, constant(1), numerator)
	each(blend, x, e, numerator, numerator)
	each(VADDPS, constant(1), e, e)
	each(VDIVPS, e, numerator, x)
}
