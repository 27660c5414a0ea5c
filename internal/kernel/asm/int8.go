package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
)

// int8Conversions emits int8 quantization and dequantization. They handle only full vectors.
func int8Conversions() {
	TEXT("toInt8AVX2", NOSPLIT, "func(dst []uint8, src, draws []float32, scale float32)")
	Pragma("noescape")
	Doc("toInt8AVX2 is the vectorized toInt8Portable for a multiple of 8 elements.")
	remaining := Load(Param("src").Len(), GP64())
	dst, src, draws := Load(Param("dst").Base(), GP64()), Load(Param("src").Base(), GP64()), Load(Param("draws").Base(), GP64())
	scale := broadcast("scale")
	index := GP64()
	XORQ(index, index)
	repeat("vectors", "done", remaining, index, 1, func() {
		x, chance, upper := YMM(), YMM(), XMM()
		VMOVUPS(Mem{Base: src, Index: index, Scale: 4}, x)
		VDIVPS(scale, x, x)
		VMOVUPS(Mem{Base: draws, Index: index, Scale: 4}, chance)
		VMULPS(constant(0.5), chance, chance)
		VADDPS(constant(128.5), chance, chance)
		VADDPS(chance, x, x)
		VMINPS(constant(255), x, x)
		VCVTTPS2DQ(x, x)
		Comment("Pack the low bytes of all lanes.")
		VEXTRACTI128(U8(1), x, upper)
		VPACKUSDW(upper, x.AsX(), x.AsX())
		VPACKUSWB(x.AsX(), x.AsX(), x.AsX())
		VMOVQ(x.AsX(), Mem{Base: dst, Index: index, Scale: 1})
	})
	Label("done")
	VZEROUPPER()
	RET()

	TEXT("fromInt8AVX2", NOSPLIT, "func(dst []float32, src []uint8, scale float32)")
	Pragma("noescape")
	Doc("fromInt8AVX2 is the vectorized fromInt8Portable for a multiple of 8 elements.")
	remaining = Load(Param("src").Len(), GP64())
	dst, src = Load(Param("dst").Base(), GP64()), Load(Param("src").Base(), GP64())
	scale = broadcast("scale")
	index = GP64()
	XORQ(index, index)
	repeat("vectors", "done", remaining, index, 1, func() {
		x := YMM()
		VPMOVZXBD(Mem{Base: src, Index: index, Scale: 1}, x)
		VCVTDQ2PS(x, x)
		VSUBPS(constant(128), x, x)
		VMULPS(scale, x, x)
		VMOVUPS(x, Mem{Base: dst, Index: index, Scale: 4})
	})
	Label("done")
	VZEROUPPER()
	RET()
}
