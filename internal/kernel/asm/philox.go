package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// philox emits the loop of kernel.Philox. A register holds the same word of four blocks, each in the low half of a
// 64-bit lane, where VPMULUDQ reads its operands. The high halves are ignored.
func philox() {
	const blocks, groups, rounds = 4, 2, 10 // blocks per register; registers per word
	TEXT("philoxAVX2", NOSPLIT, "func(dst []float32, block, stream uint64, key0, key1 uint32)")
	Pragma("noescape")
	Doc("philoxAVX2 is the vectorized philoxPortable for a multiple of 32 elements.")
	dst, remaining := Load(Param("dst").Base(), GP64()), Load(Param("dst").Len(), GP64())
	counter, stream := YMM(), parameter("stream")
	VPBROADCASTQ(parameter("block"), counter)
	VPADDQ(ascending(blocks), counter, counter)

	Label("blocks")
	CMPQ(remaining, U32(4*blocks*groups))
	JL(LabelRef("done"))
	keys := [2]VecVirtual{broadcast("key0"), broadcast("key1")}
	var states [groups][4]VecVirtual
	for g := range states {
		c := &states[g]
		for i := range c {
			c[i] = YMM()
		}
		Comment("The counter is the block index followed by the stream.")
		VMOVDQU(counter, c[0])
		VPSRLQ(U8(32), c[0], c[1])
		VPBROADCASTQ(stream, c[2])
		VPSRLQ(U8(32), c[2], c[3])
		VPADDQ(splat64(blocks), counter, counter)
	}
	for round := range rounds {
		Commentf("Round %d.", round+1)
		if round > 0 {
			VPADDD(constantBits(0x9E3779B9), keys[0], keys[0])
			VPADDD(constantBits(0xBB67AE85), keys[1], keys[1])
		}
		for g := range states {
			c, product0, product1 := &states[g], YMM(), YMM()
			VPMULUDQ(constantBits(0xD2511F53), c[0], product0)
			VPMULUDQ(constantBits(0xCD9E8D57), c[2], product1)
			VPSRLQ(U8(32), product1, c[0])
			VPXOR(c[1], c[0], c[0])
			VPXOR(keys[0], c[0], c[0])
			VPSRLQ(U8(32), product0, c[2])
			VPXOR(c[3], c[2], c[2])
			VPXOR(keys[1], c[2], c[2])
			c[1], c[3] = product1, product0
		}
	}
	for g := range states {
		c := &states[g]
		Comment("Interleave the four words of each block and convert them to floats in [-1, 1).")
		VPSLLQ(U8(32), c[1], c[1])
		VPBLENDD(U8(0xaa), c[1], c[0], c[0])
		VPSLLQ(U8(32), c[3], c[3])
		VPBLENDD(U8(0xaa), c[3], c[2], c[2])
		VPUNPCKLQDQ(c[2], c[0], c[1])
		VPUNPCKHQDQ(c[2], c[0], c[3])
		VPERM2I128(U8(0x20), c[3], c[1], c[0])
		VPERM2I128(U8(0x31), c[3], c[1], c[2])
		for i, words := range []VecVirtual{c[0], c[2]} {
			VPSRAD(U8(8), words, words)
			VCVTDQ2PS(words, words)
			VMULPS(constant(0x1p-23), words, words)
			VMOVUPS(words, Mem{Base: dst, Disp: (2*g + i) * vectorBytes})
		}
	}
	ADDQ(U32(groups*2*vectorBytes), dst)
	SUBQ(U32(4*blocks*groups), remaining)
	JMP(LabelRef("blocks"))
	Label("done")
	VZEROUPPER()
	RET()
}

// ascending returns a vector in memory that holds 0 to n-1, 64 bits each.
func ascending(n int) Mem {
	m := GLOBL("ascending", RODATA|NOPTR)
	for lane := range n {
		DATA(8*lane, U64(lane))
	}
	return m
}

// splat64 returns a vector in memory that holds n in every 64-bit lane.
func splat64(n int) Mem {
	if splat64Mem == nil {
		m := GLOBL("every", RODATA|NOPTR)
		for lane := range 4 {
			DATA(8*lane, U64(n))
		}
		splat64Mem = &m
	}
	return *splat64Mem
}

var splat64Mem *Mem
