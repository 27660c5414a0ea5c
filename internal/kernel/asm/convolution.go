package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// indirectRows is the height of a tile of the indirect product. It must match indirectRows in package kernel.
const indirectRows = 9

// convolutionFunctions emits the kernels of convolutions and of pooling.
func convolutionFunctions() {
	indirectPanel(1)
	indirectPanel(2)
	backward3x3()
	poolFunctions()
}

// indirectPanel emits a matrix product that reads the patches of an image in place, for a panel of the given width.
func indirectPanel(vectors int) {
	name := fmt.Sprintf("indirectPanel%dAVX512", vectors*wideLanes)
	TEXT(name, NOSPLIT, "func(m int, image *float32, rows *uint32, columns []uint32, b, c, bias *float32, stride int)")
	Pragma("noescape")
	Doc(
		fmt.Sprintf("%s adds A·B to %d columns of C, or sets them to A·B + bias if bias is not nil.", name, vectors*wideLanes),
		"A[i][p] is image[rows[i]+columns[p]]. rows has m entries, and then repeats the last one up to a multiple of 9.",
		"stride is the distance between the rows of B and of C, in elements. m and len(columns) must be positive.",
	)
	Comment("The row pointers need most registers, so these values are on the stack.")
	strideBytes, lastRow, columnsEnd := AllocLocal(8), AllocLocal(8), AllocLocal(8)
	rows, c := Load(Param("rows"), GP64()), Load(Param("c"), GP64())
	stride, last := Load(Param("stride"), GP64()), Load(Param("m"), GP64())
	SHLQ(U8(2), stride)
	MOVQ(stride, strideBytes)
	DECQ(last)
	IMULQ(stride, last)
	ADDQ(c, last)
	MOVQ(last, lastRow)
	end, count := Load(Param("columns").Base(), GP64()), Load(Param("columns").Len(), GP64())
	LEAQ(Mem{Base: end, Index: count, Scale: 4}, end)
	MOVQ(end, columnsEnd)

	sums := make([][]VecVirtual, indirectRows)
	for i := range sums {
		for range vectors {
			sums[i] = append(sums[i], ZMM())
		}
	}
	// eachSum visits the tile of C. Rows past the last one repeat it, and so compute and store the same values.
	eachSum := func(f func(sum VecVirtual, inC Mem)) {
		row := GP64()
		MOVQ(c, row)
		for i := range sums {
			if i > 0 {
				ADDQ(strideBytes, row)
				CMPQ(row, lastRow)
				CMOVQHI(lastRow, row)
			}
			for v, sum := range sums[i] {
				f(sum, Mem{Base: row, Disp: v * wideBytes})
			}
		}
	}

	Label("tile")
	CMPQ(parameter("bias"), U8(0))
	JNE(LabelRef("zero"))
	eachSum(func(sum VecVirtual, inC Mem) { VMOVUPS(inC, sum) })
	JMP(LabelRef("multiply"))
	Label("zero")
	for i := range sums {
		for _, sum := range sums[i] {
			VXORPS(sum, sum, sum)
		}
	}
	Label("multiply")
	multiplyIndirect(sums, rows, strideBytes, columnsEnd)

	bias := Load(Param("bias"), GP64())
	TESTQ(bias, bias)
	JZ(LabelRef("store"))
	for i := range sums {
		for v, sum := range sums[i] {
			VADDPS(Mem{Base: bias, Disp: v * wideBytes}, sum, sum)
		}
	}
	Label("store")
	eachSum(func(sum VecVirtual, inC Mem) { VMOVUPS(sum, inC) })
	step := GP64()
	IMUL3Q(U32(indirectRows), strideBytes, step)
	ADDQ(step, c)
	ADDQ(U8(4*indirectRows), rows)
	CMPQ(c, lastRow)
	JBE(LabelRef("tile"))
	VZEROUPPER()
	RET()
}

// multiplyIndirect emits the inner loop of indirectPanel.
func multiplyIndirect(sums [][]VecVirtual, rows Register, strideBytes, columnsEnd Mem) {
	starts := make([]Register, len(sums))
	image := Load(Param("image"), GP64())
	for i := range starts {
		starts[i] = GP64()
		MOVLQZX(Mem{Base: rows, Disp: 4 * i}, starts[i])
		LEAQ(Mem{Base: image, Index: starts[i], Scale: 4}, starts[i])
	}
	columns, b := Load(Param("columns").Base(), GP64()), Load(Param("b"), GP64())
	Comment("c[i][j] = fma(a[i][p], b[p][j], c[i][j]) for p ascending.")
	Label("term")
	column, factor, row := GP64(), ZMM(), make([]VecVirtual, len(sums[0]))
	MOVLQZX(Mem{Base: columns}, column)
	for v := range row {
		row[v] = ZMM()
		VMOVUPS(Mem{Base: b, Disp: v * wideBytes}, row[v])
	}
	for i := range sums {
		VBROADCASTSS(Mem{Base: starts[i], Index: column, Scale: 4}, factor)
		for v := range row {
			VFMADD231PS(row[v], factor, sums[i][v])
		}
	}
	ADDQ(strideBytes, b)
	ADDQ(U8(4), columns)
	CMPQ(columns, columnsEnd)
	JB(LabelRef("term"))
}

// backward3x3 emits the backward pass of a 3×3 convolution for 16 input channels, whose patch fills nine registers.
func backward3x3() {
	const side, unitsPerMask = 3, 2 * wideLanes
	const unitBytes = side * side * wideBytes
	TEXT("backward3x3AVX512", NOSPLIT,
		"func(packed *float32, imageGrad, image, delta *float32, starts []uint32, imageRow, channels, units int)")
	Pragma("noescape")
	Doc(
		"backward3x3AVX512 adds the gradients of each patch, for 16 channels of an image. It skips the zeros of delta.",
		"packed has, for each unit, its 9×16 weights and then their gradient. starts has the offset of each patch and must",
		"not be empty. imageRow is the number of elements in a row of the image. units must be a positive multiple of 32.",
	)
	delta := Load(Param("delta"), GP64())
	starts, remaining := Load(Param("starts").Base(), GP64()), Load(Param("starts").Len(), GP64())
	imageRow, pixel := Load(Param("imageRow"), GP64()), Load(Param("channels"), GP64())
	SHLQ(U8(2), imageRow) // to bytes
	SHLQ(U8(2), pixel)
	zero := ZMM()
	VXORPS(zero, zero, zero)
	// eachPixel visits the pixels of the current patch in the image that a parameter points to.
	eachPixel := func(image string, f func(i int, at Mem)) {
		row := GP64()
		MOVLQZX(Mem{Base: starts}, row)
		SHLQ(U8(2), row)
		ADDQ(parameter(image), row)
		for y := range side {
			if y > 0 {
				ADDQ(imageRow, row)
			}
			f(y*side, Mem{Base: row})
			f(y*side+1, Mem{Base: row, Index: pixel, Scale: 1})
			f(y*side+2, Mem{Base: row, Index: pixel, Scale: 2})
		}
	}

	Label("patch")
	var patch, patchGrad [side * side]VecVirtual
	eachPixel("image", func(i int, at Mem) {
		patch[i], patchGrad[i] = ZMM(), ZMM()
		VMOVUPS(at, patch[i])
		VXORPS(patchGrad[i], patchGrad[i], patchGrad[i])
	})
	packed, units := Load(Param("packed"), GP64()), Load(Param("units"), GP64())

	Label("units")
	low, high, mask, upper := K(), K(), GP64(), GP64()
	VCMPPS(notEqual, Mem{Base: delta}, zero, low)
	VCMPPS(notEqual, Mem{Base: delta, Disp: wideBytes}, zero, high)
	KMOVW(low, mask.As32())
	KMOVW(high, upper.As32())
	SHLQ(U8(wideLanes), upper)
	ORQ(upper, mask)
	JZ(LabelRef("nextUnits"))
	Comment("For each unit whose d is nonzero, ascending: patchGrad = fma(d, weight, patchGrad); grad = fma(d, patch, grad).")
	Label("unit")
	unit, d := GP64(), ZMM()
	TZCNTQ(mask, unit)
	VBROADCASTSS(Mem{Base: delta, Index: unit, Scale: 4}, d)
	IMUL3Q(U32(2*unitBytes), unit, unit)
	ADDQ(packed, unit)
	for i := range patch {
		weight, grad, sum := Mem{Base: unit, Disp: i * wideBytes}, Mem{Base: unit, Disp: unitBytes + i*wideBytes}, ZMM()
		VFMADD231PS(weight, d, patchGrad[i])
		VMOVUPS(grad, sum)
		VFMADD231PS(patch[i], d, sum)
		VMOVUPS(sum, grad)
	}
	BLSRQ(mask, mask)
	JNZ(LabelRef("unit"))
	Label("nextUnits")
	ADDQ(U32(4*unitsPerMask), delta)
	ADDQ(U32(2*unitBytes*unitsPerMask), packed)
	SUBQ(U8(unitsPerMask), units)
	JNZ(LabelRef("units"))

	Comment("imageGrad += patchGrad")
	eachPixel("imageGrad", func(i int, at Mem) {
		VADDPS(at, patchGrad[i], patchGrad[i])
		VMOVUPS(patchGrad[i], at)
	})
	ADDQ(U8(4), starts)
	DECQ(remaining)
	JNZ(LabelRef("patch"))
	VZEROUPPER()
	RET()
}
