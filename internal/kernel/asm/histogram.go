package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
)

// histograms emits one pass of kernel.AddToHistograms, with an unrolled loop for each number of histograms.
func histograms() {
	const histogramsPerPass, histogramBytes, prefetchRows = 8, 256 * 16, 16
	TEXT("addToHistogramsAVX2", NOSPLIT, "func(histograms [][256][2]int64, bins []uint8, stride int, pairs [][2]int32, rows []int32)")
	Pragma("noescape")
	Doc("addToHistogramsAVX2 is addToHistogramsPortable for 1 to 8 histograms and at least one row.")
	sums := Load(Param("histograms").Base(), GP64())
	bins := Load(Param("bins").Base(), GP64())
	stride := Load(Param("stride"), GP64())
	pairs := Load(Param("pairs").Base(), GP64())
	next := Load(Param("rows").Base(), GP64())
	last := Load(Param("rows").Len(), GP64())
	LEAQ(Mem{Base: next, Index: last, Scale: 4, Disp: -4}, last)
	count := Load(Param("histograms").Len(), GP64())
	loop := func(n int) string { return fmt.Sprint("histograms", n) }
	for n := histogramsPerPass; n > 1; n-- {
		CMPQ(count, Imm(uint64(n)))
		JE(LabelRef(loop(n)))
	}
	for n := 1; n <= histogramsPerPass; n++ {
		Label(loop(n))
		ahead := GP64()
		LEAQ(Mem{Base: next, Disp: 4 * prefetchRows}, ahead)
		CMPQ(ahead, last)
		CMOVQHI(last, ahead)
		MOVLQSX(Mem{Base: ahead}, ahead)
		PREFETCHT0(Mem{Base: pairs, Index: ahead, Scale: 8})
		IMULQ(stride, ahead)
		PREFETCHT0(Mem{Base: bins, Index: ahead, Scale: 1, Disp: n - 1})

		row, pair := GP64(), XMM()
		MOVLQSX(Mem{Base: next}, row)
		VPMOVSXDQ(Mem{Base: pairs, Index: row, Scale: 8}, pair)
		IMULQ(stride, row)
		for j := range n {
			bin, sum := GP64(), XMM()
			MOVBQZX(Mem{Base: bins, Index: row, Scale: 1, Disp: j}, bin)
			ADDQ(bin, bin) // A bin has 16 bytes, but the largest scale is 8.
			address := Mem{Base: sums, Index: bin, Scale: 8, Disp: j * histogramBytes}
			VPADDQ(address, pair, sum)
			VMOVDQU(sum, address)
		}
		ADDQ(Imm(4), next)
		CMPQ(next, last)
		JLS(LabelRef(loop(n)))
		RET()
	}
}
