package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// fingerprint emits the loop of kernel.Fingerprint: lanes = lanes·factor + words for each block.
func fingerprint() {
	TEXT("fingerprintAVX2", NOSPLIT, "func(lanes *[32]uint32, words []uint32, factor uint32)")
	Pragma("noescape")
	Doc("fingerprintAVX2 folds words into the checksum lanes.")
	state := Load(Param("lanes"), GP64())
	remaining := Load(Param("words").Len(), GP64()).(GPVirtual)
	base := Load(Param("words").Base(), GP64())
	factor := broadcast("factor")
	sums := make([]VecVirtual, blockVectors)
	for v := range sums {
		sums[v] = YMM()
		VMOVDQU(Mem{Base: state, Disp: v * vectorBytes}, sums[v])
	}
	index := GP64()
	XORQ(index, index)
	accumulate := func(load func(v int, from Mem, dst Register)) {
		for v, sum := range sums {
			words := YMM()
			load(v, Mem{Base: base, Index: index, Scale: 4, Disp: v * vectorBytes}, words)
			VPMULLD(factor, sum, sum)
			VPADDD(words, sum, sum)
		}
	}
	repeat("blocks", "tail", remaining, index, blockVectors, func() {
		accumulate(func(_ int, from Mem, dst Register) { VMOVDQU(from, dst) })
	})
	Label("tail")
	TESTQ(remaining, remaining)
	JZ(LabelRef("done"))
	masks := tailMasks(blockVectors, remaining)
	accumulate(func(v int, from Mem, dst Register) { masks[v].load(from, dst) })
	Label("done")
	for v, sum := range sums {
		VMOVDQU(sum, Mem{Base: state, Disp: v * vectorBytes})
	}
	VZEROUPPER()
	RET()
}
