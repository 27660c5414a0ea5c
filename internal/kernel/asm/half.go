package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// halfConversions emits the conversions between float32 and the 16-bit formats. They handle only full vectors, because
// AVX2 has no 16-bit masked moves.
func halfConversions() {
	for _, c := range []struct {
		name, doc string
		widen     bool
		convert   func(x VecVirtual)
	}{
		{
			name: "toFloat16AVX2", doc: "toFloat16AVX2 sets dst[i] = roundToFloat16(src[i]) for a multiple of 8 elements.",
			convert: func(x VecVirtual) { VCVTPS2PH(U8(0), x, x.AsX()) },
		},
		{
			name: "fromFloat16AVX2", doc: "fromFloat16AVX2 sets dst[i] = widenFloat16(src[i]) for a multiple of 8 elements.",
			widen:   true,
			convert: func(x VecVirtual) { VCVTPH2PS(x.AsX(), x) },
		},
		{
			name: "toBFloat16AVX2", doc: "toBFloat16AVX2 sets dst[i] = roundToBFloat16(src[i]) for a multiple of 8 elements.",
			convert: toBFloat16,
		},
		{
			name: "fromBFloat16AVX2", doc: "fromBFloat16AVX2 puts src[i] into the upper half of dst[i] for a multiple of 8 elements.",
			widen: true,
			convert: func(x VecVirtual) {
				VPMOVZXWD(x.AsX(), x)
				VPSLLD(U8(16), x, x)
			},
		},
	} {
		signature := "func(dst []uint16, src []float32)"
		if c.widen {
			signature = "func(dst []float32, src []uint16)"
		}
		TEXT(c.name, NOSPLIT, signature)
		Pragma("noescape")
		Doc(c.doc)
		remaining := Load(Param("src").Len(), GP64())
		dst, src := Load(Param("dst").Base(), GP64()), Load(Param("src").Base(), GP64())
		index := GP64()
		XORQ(index, index)
		repeat("vectors", "done", remaining, index, 1, func() {
			x := YMM()
			if c.widen {
				VMOVUPS(Mem{Base: src, Index: index, Scale: 2}, x.AsX())
				c.convert(x)
				VMOVUPS(x, Mem{Base: dst, Index: index, Scale: 4})
			} else {
				VMOVUPS(Mem{Base: src, Index: index, Scale: 4}, x)
				c.convert(x)
				VMOVUPS(x.AsX(), Mem{Base: dst, Index: index, Scale: 2})
			}
		})
		Label("done")
		VZEROUPPER()
		RET()
	}
}

func toBFloat16(x VecVirtual) {
	Comment("bits + 0x7fff + (bits>>16 & 1), or a quiet NaN")
	nan, odd, quiet := YMM(), YMM(), YMM()
	VCMPPS(unordered, x, x, nan)
	VPSLLD(U8(15), x, odd)
	VPSRLD(U8(31), odd, odd)
	VORPS(constantBits(1<<22), x, quiet)
	VPADDD(constantBits(1<<15-1), x, x)
	VPADDD(odd, x, x)
	VBLENDVPS(nan, quiet, x, x)
	Comment("Pack the upper halves of all lanes.")
	VPSRLD(U8(16), x, x)
	VEXTRACTI128(U8(1), x, odd.AsX())
	VPACKUSDW(odd.AsX(), x.AsX(), x.AsX())
}
