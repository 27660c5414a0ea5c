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

// groupVectors is the number of vectors that share an exponent, and groupBytes is the size of a group including its
// exponent.
const groupVectors, groupBytes = 4, 33

// groupConversions emits the conversions to and from block floating point. They handle only full groups.
func groupConversions() {
	TEXT("toGroupsAVX2", NOSPLIT, "func(dst []byte, src []float32)")
	Pragma("noescape")
	Doc("toGroupsAVX2 is the vectorized toGroupsPortable for a multiple of 32 elements.")
	remaining := Load(Param("src").Len(), GP64())
	dst, src, index := Load(Param("dst").Base(), GP64()), Load(Param("src").Base(), GP64()), GP64()
	XORQ(index, index)
	repeat("groups", "done", remaining, index, groupVectors, func() {
		x, largest, other := newGroup(groupVectors), YMM(), YMM()
		VMOVUPS(constantBits(7<<23), largest)
		for v := range x {
			VMOVUPS(Mem{Base: src, Index: index, Scale: 4, Disp: v * vectorBytes}, x[v])
			VANDPS(constantBits(0xff<<23), x[v], other)
			VPMAXSD(other, largest, largest)
		}
		Comment("Give all lanes the largest exponent.")
		VPERM2I128(U8(1), largest, largest, other)
		VPMAXSD(other, largest, largest)
		for _, order := range []uint8{0b01_00_11_10, 0b10_11_00_01} {
			VPSHUFD(U8(order), largest, other)
			VPMAXSD(other, largest, largest)
		}
		VPSRLD(U8(23), largest, other)
		VPEXTRB(U8(0), other.AsX(), Mem{Base: dst})
		VMOVUPS(constantBits((2*127+6)<<23), other)
		VPSUBD(largest, other, other)
		for v := range x {
			VMULPS(other, x[v], x[v])
			VCVTPS2DQ(x[v], x[v])
		}
		Comment("Pack with saturation, clamp to -127, and undo the interleaving of the halves.")
		VPACKSSDW(x[1], x[0], x[0])
		VPACKSSDW(x[3], x[2], x[2])
		VPACKSSWB(x[2], x[0], x[0])
		VPMAXSB(constantBits(0x81818181), x[0], x[0])
		VPERMQ(U8(0b11_01_10_00), x[0], x[0])
		VPSHUFD(U8(0b11_01_10_00), x[0], x[0])
		VMOVDQU(x[0], Mem{Base: dst, Disp: 1})
		ADDQ(U32(groupBytes), dst)
	})
	Label("done")
	VZEROUPPER()
	RET()

	TEXT("fromGroupsAVX2", NOSPLIT, "func(dst []float32, src []byte)")
	Pragma("noescape")
	Doc("fromGroupsAVX2 is the vectorized fromGroupsPortable for a multiple of 32 elements.")
	remaining = Load(Param("dst").Len(), GP64())
	dst, src, index = Load(Param("dst").Base(), GP64()), Load(Param("src").Base(), GP64()), GP64()
	XORQ(index, index)
	repeat("groups", "done", remaining, index, groupVectors, func() {
		unit := YMM()
		VPBROADCASTB(Mem{Base: src}, unit)
		VPSLLD(U8(24), unit, unit)
		VPSRLD(U8(1), unit, unit)
		VMULPS(constant(0x1p-6), unit, unit)
		for v := range groupVectors {
			x := YMM()
			VPMOVSXBD(Mem{Base: src, Disp: 1 + v*lanes}, x)
			VCVTDQ2PS(x, x)
			VMULPS(unit, x, x)
			VMOVUPS(x, Mem{Base: dst, Index: index, Scale: 4, Disp: v * vectorBytes})
		}
		ADDQ(U32(groupBytes), src)
	})
	Label("done")
	VZEROUPPER()
	RET()
}
