package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// The shape of a sparse panel. These values must match sparseDepth and sparseColumns in package kernel.
const (
	sparseDepth   = 64 // one bit of a mask for each row of B
	sparseVectors = 8  // enough independent sums to hide the latency of two FMA units
	sparseShift   = 9  // log2 of the bytes in a row of B

	wideLanes = 16 // float32 values per 512-bit register
	wideBytes = 4 * wideLanes
)

// sparseFunctions emits the kernels of the product that skips the zeros of A.
func sparseFunctions() {
	nonzeroMasks()
	finitePanel()
	sparsePanel()
}

func nonzeroMasks() {
	TEXT("nonzeroMasksAVX512", NOSPLIT, "func(masks []uint64, a *float32, aRow, depth int)")
	Pragma("noescape")
	Doc(
		"nonzeroMasksAVX512 sets bit p of masks[i] if p < depth and a[i][p] != 0, and clears the other bits.",
		"It reads 64 elements of each row. masks must not be empty, and aRow is in elements.",
	)
	masks, rows := Load(Param("masks").Base(), GP64()), Load(Param("masks").Len(), GP64())
	a, aRow, depth := Load(Param("a"), GP64()), Load(Param("aRow"), GP64()), Load(Param("depth"), GP64())
	zero := ZMM()
	VXORPS(zero, zero, zero)
	Label("row")
	mask := GP64()
	XORQ(mask, mask)
	for v := range sparseDepth / wideLanes {
		isNonzero, bits := K(), GP64()
		VCMPPS(notEqual, Mem{Base: a, Disp: v * wideBytes}, zero, isNonzero)
		KMOVW(isNonzero, bits.As32())
		SHLQ(U8(v*wideLanes), bits)
		ORQ(bits, mask)
	}
	BZHIQ(depth, mask, mask)
	MOVQ(mask, Mem{Base: masks})
	ADDQ(U8(8), masks)
	LEAQ(Mem{Base: a, Index: aRow, Scale: 4}, a)
	DECQ(rows)
	JNZ(LabelRef("row"))
	VZEROUPPER()
	RET()
}

func finitePanel() {
	TEXT("finitePanelAVX512", NOSPLIT, "func(b *float32, rows int) bool")
	Pragma("noescape")
	Doc("finitePanelAVX512 reports whether one or more contiguous rows of 128 elements hold neither an infinity nor a NaN.")
	b, rows := Load(Param("b"), GP64()), Load(Param("rows"), GP64())
	zero, sums := ZMM(), make([]VecVirtual, sparseVectors)
	VXORPS(zero, zero, zero)
	for v := range sums {
		sums[v] = ZMM()
		VMOVAPS(zero, sums[v])
	}
	Comment("sums[j] = fma(0, b[p][j], sums[j]), which is +0 or NaN.")
	Label("row")
	for v := range sums {
		VFMADD231PS(Mem{Base: b, Disp: v * wideBytes}, zero, sums[v])
	}
	ADDQ(U32(sparseVectors*wideBytes), b)
	DECQ(rows)
	JNZ(LabelRef("row"))
	for _, sum := range sums[1:] {
		VORPS(sum, sums[0], sums[0])
	}
	isNaN, result := K(), GP8()
	VPTESTMD(sums[0], sums[0], isNaN)
	KORTESTW(isNaN, isNaN)
	SETEQ(result)
	VZEROUPPER()
	Store(result, ReturnIndex(0))
	RET()
}

func sparsePanel() {
	TEXT("sparsePanelAVX512", NOSPLIT,
		"func(masks []uint64, a, b, src *float32, srcRow int, dst *float32, dstRow int, next *float32, runs *int) (hasNegativeZero bool)")
	Pragma("noescape")
	Doc(
		"sparsePanelAVX512 sets dst to src + A·B, with only the terms that masks selects, and reports whether dst has a -0.",
		"A has one mask and 64 elements per row. B, src and dst have 128 columns. A and B are contiguous, and strides are in",
		"elements. masks must not be empty. With row i, it prefetches the 64 elements from next[runs[i]] on.",
	)
	masks, rows := Load(Param("masks").Base(), GP64()), Load(Param("masks").Len(), GP64())
	a, b, runs := Load(Param("a"), GP64()), Load(Param("b"), GP64()), Load(Param("runs"), GP64())
	src, srcRow := Load(Param("src"), GP64()), Load(Param("srcRow"), GP64())
	dst, dstRow := Load(Param("dst"), GP64()), Load(Param("dstRow"), GP64())
	SHLQ(U8(2), srcRow) // to bytes
	SHLQ(U8(2), dstRow)
	lowest := ZMM()
	VXORPS(lowest, lowest, lowest)

	Label("row")
	sums := make([]VecVirtual, sparseVectors)
	for v := range sums {
		sums[v] = ZMM()
		VMOVUPS(Mem{Base: src, Disp: v * wideBytes}, sums[v])
	}
	Comment("Prefetch a part of the next panel, and a later row of dst.")
	run := GP64()
	MOVQ(Mem{Base: runs}, run)
	SHLQ(U8(2), run)
	ADDQ(parameter("next"), run)
	for v := range sparseDepth / wideLanes {
		PREFETCHT1(Mem{Base: run, Disp: v * wideBytes})
	}
	for v := range sums {
		PREFETCHT1(Mem{Base: dst, Index: dstRow, Scale: 4, Disp: v * wideBytes})
	}

	Comment("sums[j] = fma(a[p], b[p][j], sums[j]) for each bit p of the mask, ascending.")
	mask, p, factor := GP64(), GP64(), ZMM()
	MOVQ(Mem{Base: masks}, mask)
	TESTQ(mask, mask)
	JZ(LabelRef("store"))
	Label("term")
	TZCNTQ(mask, p)
	VBROADCASTSS(Mem{Base: a, Index: p, Scale: 4}, factor)
	SHLQ(U8(sparseShift), p)
	ADDQ(b, p)
	for v := range sums {
		VFMADD231PS(Mem{Base: p, Disp: v * wideBytes}, factor, sums[v])
	}
	BLSRQ(mask, mask)
	JNZ(LabelRef("term"))

	Label("store")
	Comment("Store the row, and keep the minimum of its bits as integers. -0 is the lowest of all.")
	for v := range sums {
		VMOVUPS(sums[v], Mem{Base: dst, Disp: v * wideBytes})
	}
	for half := sparseVectors / 2; half > 0; half /= 2 {
		for v := range half {
			VPMINSD(sums[v+half], sums[v], sums[v])
		}
	}
	VPMINSD(sums[0], lowest, lowest)
	ADDQ(U8(8), masks)
	ADDQ(U8(8), runs)
	ADDQ(U32(4*sparseDepth), a)
	ADDQ(srcRow, src)
	ADDQ(dstRow, dst)
	DECQ(rows)
	JNZ(LabelRef("row"))

	negativeZero, isEqual, result := ZMM(), K(), GP8()
	VBROADCASTSS(constantBits(1<<31), negativeZero)
	VPCMPEQD(negativeZero, lowest, isEqual)
	KORTESTW(isEqual, isEqual)
	SETNE(result)
	VZEROUPPER()
	Store(result, ReturnIndex(0))
	RET()
}
