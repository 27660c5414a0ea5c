package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// packTransposed emits a function that transposes 8 rows into 8 columns, 4 source columns at a time.
func packTransposed() {
	TEXT("packTransposedAVX2", NOSPLIT, "func(dst *float32, dstRow int, src *float32, srcRow, rows, cols int)")
	Pragma("noescape")
	Doc(
		"packTransposedAVX2 sets dst[c][r] = src[r][c] for 1 to 8 rows and any cols. Strides are in elements.",
		"It writes 8 columns of dst and rounds its row count up to a multiple of 4; the padding is unspecified.",
	)
	dst, dstRow := Load(Param("dst"), GP64()), Load(Param("dstRow"), GP64())
	src, srcRow := Load(Param("src"), GP64()), Load(Param("srcRow"), GP64())
	rows, cols := Load(Param("rows"), GP64()), Load(Param("cols"), GP64()).(GPVirtual)
	SHLQ(U8(2), dstRow)
	SHLQ(U8(2), srcRow)

	Comment("Row pointers. Those past the last row repeat the last row.")
	row := []Register{src}
	for r := 1; r < 8; r++ {
		next := GP64()
		LEAQ(Mem{Base: row[r-1], Index: srcRow, Scale: 1}, next)
		CMPQ(rows, U32(r))
		CMOVQLE(row[r-1], next)
		row = append(row, next)
	}
	index := GP64()
	XORQ(index, index)

	// transpose handles 4 elements of each of the 8 rows, as two 4×4 blocks in the two halves of the registers.
	transpose := func(load func(row, dst Register), last bool) {
		x := make([]VecVirtual, 4)
		for r := range x {
			x[r] = YMM()
			upper := XMM()
			load(row[r], x[r].AsX())
			load(row[r+4], upper)
			VINSERTF128(U8(1), upper, x[r], x[r])
		}
		low01, high01, low23, high23 := YMM(), YMM(), YMM(), YMM()
		VUNPCKLPS(x[1], x[0], low01)
		VUNPCKHPS(x[1], x[0], high01)
		VUNPCKLPS(x[3], x[2], low23)
		VUNPCKHPS(x[3], x[2], high23)
		VUNPCKLPD(low23, low01, x[0])
		VUNPCKHPD(low23, low01, x[1])
		VUNPCKLPD(high23, high01, x[2])
		VUNPCKHPD(high23, high01, x[3])
		for c := range x {
			VMOVUPS(x[c], Mem{Base: dst})
			if c < 3 || !last {
				ADDQ(dstRow, dst)
			}
		}
	}
	Label("columns")
	CMPQ(cols, U32(4))
	JL(LabelRef("tail"))
	transpose(func(row, dst Register) { VMOVUPS(Mem{Base: row, Index: index, Scale: 4}, dst) }, false)
	ADDQ(U32(4), index)
	SUBQ(U32(4), cols)
	JMP(LabelRef("columns"))

	Label("tail")
	TESTQ(cols, cols)
	JZ(LabelRef("done"))
	mask := newTailMask(lanes, cols).vector.AsX()
	transpose(func(row, dst Register) { VMASKMOVPS(Mem{Base: row, Index: index, Scale: 4}, mask, dst) }, true)
	Label("done")
	VZEROUPPER()
	RET()
}
