package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/reg"
)

// elementwiseFunctions emits the simple element-wise loops.
func elementwiseFunctions() {
	for _, e := range simpleLoops {
		e.emit()
	}
}

var simpleLoops = []elementwise{
	{
		name: "axpyAVX2", signature: "func(alpha float32, x, y []float32)",
		doc:     "axpyAVX2 sets y[i] = fma(alpha, x[i], y[i]).",
		streams: []stream{{"x", read}, {"y", read | write}},
		scalars: []string{"alpha"},
		vectors: 4,
		body:    func(x []group, s []VecVirtual) { emitEach(VFMADD231PS, x[0], s[0], x[1]) },
	},
	{
		name: "addAVX2", signature: "func(dst, x []float32)",
		doc:     "addAVX2 sets dst[i] += x[i].",
		streams: []stream{{"dst", read | write}, {"x", read}},
		vectors: 4,
		body:    func(x []group, _ []VecVirtual) { emitEach(VADDPS, x[1], x[0], x[0]) },
	},
	{
		name: "copyAVX2", signature: "func(dst, src []float32)",
		doc:     "copyAVX2 sets dst[i] = src[i].",
		streams: []stream{{"dst", write}, {"src", read}},
		vectors: 2, prefetches: true,
		body: func(x []group, _ []VecVirtual) { emitEach(VMOVAPS, x[1], x[0]) },
	},
	{
		name: "addTwoAVX2", signature: "func(dst, a, b []float32)",
		doc:     "addTwoAVX2 sets dst[i] = a[i] + b[i].",
		streams: []stream{{"dst", write}, {"a", read}, {"b", read}},
		vectors: 2, prefetches: true,
		body: func(x []group, _ []VecVirtual) { emitEach(VADDPS, x[2], x[1], x[0]) },
	},
	{
		name: "addFourAVX2", signature: "func(dst, a, b, c, d []float32)",
		doc:     "addFourAVX2 sets dst[i] = (a[i] + b[i]) + (c[i] + d[i]).",
		streams: []stream{{"dst", write}, {"a", read}, {"b", read}, {"c", read}, {"d", read}},
		vectors: 2, prefetches: true,
		body: func(x []group, _ []VecVirtual) {
			emitEach(VADDPS, x[2], x[1], x[1])
			emitEach(VADDPS, x[4], x[3], x[3])
			emitEach(VADDPS, x[3], x[1], x[0])
		},
	},
	{
		name: "scaleAVX2", signature: "func(alpha float32, x []float32)",
		doc:     "scaleAVX2 sets x[i] *= alpha.",
		streams: []stream{{"x", read | write}},
		scalars: []string{"alpha"},
		vectors: 4,
		body:    func(x []group, s []VecVirtual) { emitEach(VMULPS, s[0], x[0], x[0]) },
	},
	{
		name: "divideAVX2", signature: "func(divisor float32, x []float32)",
		doc:     "divideAVX2 sets x[i] /= divisor.",
		streams: []stream{{"x", read | write}},
		scalars: []string{"divisor"},
		vectors: 1,
		body:    func(x []group, s []VecVirtual) { emitEach(VDIVPS, s[0], x[0], x[0]) },
	},
	{
		name: "reluAVX2", signature: "func(dst, src []float32)",
		doc:     "reluAVX2 sets dst[i] = src[i], or 0 where that is negative.",
		streams: []stream{{"dst", write}, {"src", read}},
		vectors: 4,
		body: func(x []group, _ []VecVirtual) {
			emitEach(VXORPS, x[0], x[0], x[0])
			emitEach(VMAXPS, x[1], x[0], x[0]) // VMAXPS returns its second source, src, for NaN and -0
		},
	},
	{
		name: "reluGradAVX2", signature: "func(dst, grad, out []float32)",
		doc:     "reluGradAVX2 sets dst[i] = grad[i], or 0 where out[i] <= 0.",
		streams: []stream{{"dst", write}, {"grad", read}, {"out", read}},
		vectors: 4,
		body: func(x []group, _ []VecVirtual) {
			emitEach(VXORPS, x[0], x[0], x[0])
			emitEach(VCMPPS, notLessOrEqual, x[0], x[2], x[0])
			emitEach(VANDPS, x[1], x[0], x[0])
		},
	},
	{
		name: "tanhGradAVX2", signature: "func(dst, grad, out []float32)",
		doc:     "tanhGradAVX2 sets dst[i] = grad[i] * fma(-out[i], out[i], 1).",
		streams: []stream{{"dst", write}, {"grad", read}, {"out", read}},
		vectors: 2,
		body: func(x []group, _ []VecVirtual) {
			emitEach(VMOVUPS, constant(1), x[0])
			emitEach(VFNMADD231PS, x[2], x[2], x[0])
			emitEach(VMULPS, x[0], x[1], x[0])
		},
	},
	{
		name: "sigmoidGradAVX2", signature: "func(dst, grad, out []float32)",
		doc:     "sigmoidGradAVX2 sets dst[i] = grad[i] * fma(-out[i], out[i], out[i]).",
		streams: []stream{{"dst", write}, {"grad", read}, {"out", read}},
		vectors: 2,
		body: func(x []group, _ []VecVirtual) {
			emitEach(VMOVAPS, x[2], x[0])
			emitEach(VFNMADD231PS, x[2], x[2], x[0])
			emitEach(VMULPS, x[0], x[1], x[0])
		},
	},
	{
		name: "momentumAVX2", signature: "func(w, m, g []float32, rate, mu float32)",
		doc:     "momentumAVX2 sets m[i] = fma(mu, m[i], g[i]), then w[i] = fma(-rate, m[i], w[i]).",
		streams: []stream{{"w", read | write}, {"m", read | write}, {"g", read}},
		scalars: []string{"rate", "mu"},
		vectors: 2, prefetches: true,
		body: func(x []group, s []VecVirtual) {
			emitEach(VFMADD213PS, x[2], s[1], x[1])
			emitEach(VFNMADD231PS, s[0], x[1], x[0])
		},
	},
	{
		name: "adagradAVX2", signature: "func(w, s, g []float32, rate, epsilon float32)",
		doc:     "adagradAVX2 sets s[i] = fma(g[i], g[i], s[i]), then w[i] = fma(-rate, g[i]/(sqrt(s[i])+epsilon), w[i]).",
		streams: []stream{{"w", read | write}, {"s", read | write}, {"g", read}},
		scalars: []string{"rate", "epsilon"},
		vectors: 2,
		body: func(x []group, s []VecVirtual) {
			emitEach(VFMADD231PS, x[2], x[2], x[1])
			root := x[1].newLike()
			emitEach(VSQRTPS, x[1], root)
			emitEach(VADDPS, s[1], root, root)
			emitEach(VDIVPS, root, x[2], x[2])
			emitEach(VFNMADD231PS, s[0], x[2], x[0])
		},
	},
	{
		name:      "ftrlAVX2",
		signature: "func(w, z, n, g []float32, inverse, beta, first, l1, l2 float32)",
		doc:       "ftrlAVX2 is the vectorized ftrlPortable.",
		streams:   []stream{{"w", read | write}, {"z", read | write}, {"n", read | write}, {"g", read}},
		scalars:   []string{"inverse", "beta", "first", "l1", "l2"},
		vectors:   1,
		body: func(x []group, s []VecVirtual) {
			w, z, n, g := x[0], x[1], x[2], x[3]
			invRate, beta, initScale, l1, l2 := s[0], s[1], s[2], s[3], s[4]
			sign, t, u, v := constantBits(1<<31), g.newLike(), g.newLike(), g.newLike()
			Comment("z = -(w*first + copySign(l1, w)) where n == 0 && z == 0 && w != 0")
			emitEach(VXORPS, u, u, u)
			emitEach(VCMPPS, equal, n, u, t)
			emitEach(VCMPPS, equal, z, u, v)
			emitEach(VANDPS, v, t, t)
			emitEach(VCMPPS, notEqual, w, u, v)
			emitEach(VANDPS, v, t, t)
			emitEach(VMULPS, initScale, w, v)
			emitEach(VANDPS, sign, w, u)
			emitEach(VORPS, l1, u, u)
			emitEach(VADDPS, u, v, v)
			emitEach(VXORPS, sign, v, v)
			emitEach(blend, t, v, z, z)
			Comment("v = sqrt(n); n = g*g + n; t = sqrt(n)")
			emitEach(VSQRTPS, n, v)
			emitEach(VMULPS, g, g, u)
			emitEach(VADDPS, u, n, n)
			emitEach(VSQRTPS, n, t)
			Comment("z = z + g - (t-v)*inverse*w")
			emitEach(VSUBPS, v, t, v)
			emitEach(VMULPS, invRate, v, v)
			emitEach(VMULPS, w, v, v)
			emitEach(VADDPS, g, z, z)
			emitEach(VSUBPS, v, z, z)
			Comment("w = (copySign(l1, z) - z) / ((beta+t)*inverse + l2) where |z| > l1, else 0")
			emitEach(VADDPS, beta, t, t)
			emitEach(VMULPS, invRate, t, t)
			emitEach(VADDPS, l2, t, t)
			emitEach(VANDPS, sign, z, u)
			emitEach(VXORPS, u, z, v)
			emitEach(VCMPPS, greater, l1, v, v)
			emitEach(VORPS, l1, u, u)
			emitEach(VSUBPS, z, u, u)
			emitEach(VDIVPS, t, u, u)
			emitEach(VANDPS, v, u, w)
		},
	},
	{
		name:      "incrementalFTRLAVX2",
		signature: "func(w, z, n, g []float32, invRate, beta, l1, l2 float32)",
		doc:       "incrementalFTRLAVX2 is the vectorized incrementalFTRLPortable.",
		streams:   []stream{{"w", read | write}, {"z", read | write}, {"n", read | write}, {"g", read}},
		scalars:   []string{"invRate", "beta", "l1", "l2"},
		vectors:   1,
		body: func(x []group, s []VecVirtual) {
			w, z, n, g := x[0], x[1], x[2], x[3]
			invRate, beta, l1, l2 := s[0], s[1], s[2], s[3]
			sign, r, d, u, v := constantBits(1<<31), g.newLike(), g.newLike(), g.newLike(), g.newLike()
			compareWithL1 := func() {
				Comment("u = copySign(l1, z); v = |z| > l1")
				emitEach(VANDPS, sign, z, u)
				emitEach(VXORPS, u, z, v)
				emitEach(VCMPPS, greater, l1, v, v)
				emitEach(VORPS, l1, u, u)
			}
			compareWithL1()
			emitEach(blend, v, u, z, z)
			Comment("r = -copySign(l1, w) where w != 0, else z clamped")
			emitEach(VXORPS, v, v, v)
			emitEach(VCMPPS, notEqual, w, v, v)
			emitEach(VANDNPS, sign, w, u)
			emitEach(VORPS, l1, u, u)
			emitEach(blend, v, u, z, r)
			Comment("n = g*g + n; d = (beta+sqrt(n))*invRate + l2")
			emitEach(VMULPS, g, g, u)
			emitEach(VADDPS, u, n, n)
			emitEach(VSQRTPS, n, d)
			emitEach(VADDPS, beta, d, d)
			emitEach(VMULPS, invRate, d, d)
			emitEach(VADDPS, l2, d, d)
			Comment("z = r + g - d*w")
			emitEach(VMULPS, w, d, u)
			emitEach(VADDPS, g, r, z)
			emitEach(VSUBPS, u, z, z)
			compareWithL1()
			Comment("w = w + (u - r - g) / d where v, else 0")
			emitEach(VSUBPS, r, u, u)
			emitEach(VSUBPS, g, u, u)
			emitEach(VDIVPS, d, u, u)
			emitEach(VADDPS, u, w, u)
			emitEach(VANDPS, v, u, w)
		},
	},
	{
		name:       "adamAVX2",
		signature:  "func(w, m, v, g []float32, rate, epsilon, beta1, share1, scale1, beta2, share2, scale2 float32)",
		doc:        "adamAVX2 is the vectorized adamPortable.",
		streams:    []stream{{"w", read | write}, {"m", read | write}, {"v", read | write}, {"g", read}},
		scalars:    []string{"rate", "epsilon", "beta1", "share1", "scale1", "beta2", "share2", "scale2"},
		vectors:    1,
		prefetches: true,
		body: func(x []group, s []VecVirtual) {
			w, m, v, g := x[0], x[1], x[2], x[3]
			rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 := s[0], s[1], s[2], s[3], s[4], s[5], s[6], s[7]
			t := g.newLike()
			Comment("m = fma(beta1, m, share1*g)")
			emitEach(VMULPS, oneMinusBeta1, g, t)
			emitEach(VFMADD213PS, t, beta1, m)
			Comment("v = fma(beta2, v, share2*g*g)")
			emitEach(VMULPS, oneMinusBeta2, g, t)
			emitEach(VMULPS, g, t, t)
			emitEach(VFMADD213PS, t, beta2, v)
			Comment("w = fma(-rate, m*scale1 / (sqrt(v*scale2)+epsilon), w)")
			emitEach(VMULPS, correction2, v, t)
			emitEach(VSQRTPS, t, t)
			emitEach(VADDPS, epsilon, t, t)
			emitEach(VMULPS, correction1, m, g)
			emitEach(VDIVPS, t, g, g)
			emitEach(VFNMADD231PS, rate, g, w)
		},
	},
}
