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
		{"erfAVX2", "erfAVX2 sets dst[i] = erf32(src[i]).", 2, erf32},
		{"sqrtAVX2", "sqrtAVX2 sets dst[i] to the square root of src[i].", 2, func(x group) { emitEach(VSQRTPS, x, x) }},
	} {
		elementwise{
			name: f.name, signature: "func(dst, src []float32)",
			doc:     f.doc,
			streams: []stream{{"dst", write}, {"src", read}},
			vectors: f.vectors,
			body: func(x []group, _ []VecVirtual) {
				emitEach(VMOVAPS, x[1], x[0])
				f.body(x[0])
			},
		}.emit()
	}
}

// horner sets sum = (…(sum·x + coefficients[0])·x + …), each step one fused multiply-add.
func horner(sum, x group, coefficients ...float32) {
	for _, c := range coefficients {
		emitEach(VFMADD213PS, constant(c), x, sum)
	}
}

// reduceExp replaces x by e^r - 1 and returns n, where x = n·ln 2 + r.
func reduceExp(x group) (n group) {
	Comment("x = whole * ln 2 + r")
	n = x.newLike()
	emitEach(VMOVUPS, constant(approx.Log2E), n)
	emitEach(VFMADD213PS, constant(approx.RoundToInt), x, n)
	rounded := x.newLike()
	emitEach(VSUBPS, constant(approx.RoundToInt), n, rounded)
	emitEach(VPSUBD, constantBits(approx.RoundToIntBits), n, n)
	emitEach(VFNMADD231PS, constant(approx.Ln2High), rounded, x)
	emitEach(VFNMADD231PS, constant(approx.Ln2Low), rounded, x)
	Comment("e^r - 1 = r + r*r*q")
	q, square := x.newLike(), x.newLike()
	emitEach(VMOVUPS, constant(approx.Exp7), q)
	horner(q, x, approx.Exp6, approx.Exp5, approx.Exp4, approx.Exp3, approx.Exp2)
	emitEach(VMULPS, x, x, square)
	emitEach(VFMADD231PS, square, q, x)
	return n
}

// powerOfTwo replaces the integers n by the numbers 2^n.
func powerOfTwo(n group) {
	emitEach(VPADDD, constantBits(exponentOne), n, n)
	emitEach(VPSLLD, U8(23), n, n)
}

func exp32(x group) {
	Comment("Clamp. A NaN propagates because it is the second source.")
	limit := x.newLike()
	emitEach(VMOVUPS, constant(89), limit)
	emitEach(VMINPS, x, limit, x)
	emitEach(VMOVUPS, constant(-104), limit)
	emitEach(VMAXPS, x, limit, x)
	n := reduceExp(x)
	Comment("e^r * 2^(n/2) * 2^(n - n/2)")
	half := x.newLike()
	emitEach(VPSRAD, U8(1), n, half)
	emitEach(VPSUBD, half, n, n)
	powerOfTwo(half)
	powerOfTwo(n)
	emitEach(VADDPS, constant(1), x, x)
	emitEach(VMULPS, half, x, x)
	emitEach(VMULPS, n, x, x)
}

func log32(x group) {
	Comment("Scale denormal numbers by 2^23.")
	small, scaled, n := x.newLike(), x.newLike(), x.newLike()
	emitEach(VCMPPS, lessThan, constant(0x1p-126), x, small)
	emitEach(VMULPS, constant(0x1p23), x, scaled)
	emitEach(blend, small, scaled, x, scaled)
	emitEach(VANDPS, constant(-23), small, n)
	Comment("2^exponent * (1 + f) with 2/3 <= 1 + f < 4/3")
	exponent, f := x.newLike(), x.newLike()
	emitEach(VPSUBD, constantBits(approx.TwoThirdsBits), scaled, exponent)
	emitEach(VPSRAD, U8(23), exponent, exponent)
	emitEach(VPSLLD, U8(23), exponent, f)
	emitEach(VPSUBD, f, scaled, f)
	emitEach(VSUBPS, constant(1), f, f)
	emitEach(VCVTDQ2PS, exponent, exponent)
	emitEach(VADDPS, exponent, n, n)
	Comment("f*f*q")
	q, square := x.newLike(), x.newLike()
	emitEach(VMOVUPS, constant(approx.Log10), q)
	horner(q, f, approx.Log9, approx.Log8, approx.Log7, approx.Log6, approx.Log5, approx.Log4, approx.Log3, approx.Log2)
	emitEach(VMULPS, f, f, square)
	emitEach(VMULPS, q, square, q)
	Comment("n * ln2High + (n*ln2Low + f*f*q + f)")
	emitEach(VFMADD231PS, constant(approx.Ln2Low), n, q)
	emitEach(VADDPS, f, q, q)
	emitEach(VFMADD231PS, constant(approx.Ln2High), n, q)
	Comment("Special values: +Inf and NaN propagate, 0 yields -Inf, negative x yields NaN.")
	special := x.newLike()
	emitEach(VCMPPS, notLessOrEqual, constant(math.MaxFloat32), x, special)
	emitEach(blend, special, x, q, q)
	emitEach(VXORPS, scaled, scaled, scaled)
	emitEach(VCMPPS, equal, scaled, x, special)
	emitEach(blend, special, constant(float32(math.Inf(-1))), q, q)
	emitEach(VCMPPS, lessThan, scaled, x, special)
	emitEach(VORPS, special, q, x) // all ones is a NaN
}

func tanh32(x group) {
	Comment("y = max(-2|x|, -40). A NaN propagates because it is the second source.")
	signs, y := x.newLike(), x.newLike()
	emitEach(VANDPS, constantBits(signBit), x, signs)
	emitEach(VORPS, constantBits(signBit), x, y)
	emitEach(VADDPS, y, y, y)
	limit := x.newLike()
	emitEach(VMOVUPS, constant(-40), limit)
	emitEach(VMAXPS, y, limit, y)
	n := reduceExp(y)
	Comment("e = e^y - 1")
	powerOfTwo(n)
	e := x.newLike()
	emitEach(VSUBPS, constant(1), n, e)
	emitEach(VFMADD231PS, y, n, e)
	Comment("-e / (e + 2), with the sign of x")
	emitEach(VADDPS, constant(2), e, y)
	emitEach(VDIVPS, y, e, e)
	emitEach(VANDPS, constantBits(^uint32(signBit)), e, e)
	emitEach(VORPS, signs, e, x)
}

func sigmoid32(x group) {
	e, numerator := x.newLike(), x.newLike()
	emitEach(VORPS, constantBits(signBit), x, e)
	exp32(e)
	Comment("e/(e + 1) for x < 0, otherwise 1/(e + 1)")
	emitEach(VXORPS, numerator, numerator, numerator)
	emitEach(VCMPPS, lessThan, numerator, x, x)
	emitEach(VMOVUPS, constant(1), numerator)
	emitEach(blend, x, e, numerator, numerator)
	emitEach(VADDPS, constant(1), e, e)
	emitEach(VDIVPS, e, numerator, x)
}

func erf32(x group) {
	sign, t, q := x.newLike(), x.newLike(), x.newLike()
	emitEach(VANDPS, constantBits(signBit), x, sign)
	emitEach(VXORPS, sign, x, x)
	Comment("t = 1 / (1 + ErfP*|x|); t *= q(t)")
	emitEach(VMOVUPS, constant(1), q)
	emitEach(VMOVAPS, q, t)
	emitEach(VFMADD231PS, constant(approx.ErfP), x, t)
	emitEach(VDIVPS, t, q, t)
	emitEach(VMOVUPS, constant(approx.Erf5), q)
	horner(q, t, approx.Erf4, approx.Erf3, approx.Erf2, approx.Erf1)
	emitEach(VMULPS, q, t, t)
	Comment("1 - t * e^(-x*x), with the sign of x")
	emitEach(VMULPS, x, x, x)
	emitEach(VXORPS, constantBits(signBit), x, x)
	exp32(x)
	emitEach(VFNMADD213PS, constant(1), t, x)
	emitEach(VANDPS, constantBits(signBit-1), x, x)
	emitEach(VORPS, sign, x, x)
}
