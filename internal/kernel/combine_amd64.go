//go:build !noasm

package kernel

type combineFunc func(dst *float32, dstRow int, a *float32, aRow int, b *float32, bRow, rows, cols int)

// combineFuncs has three loops for each Operation: for two matrices, for a column a, and for a column b.
var combineFuncs = [...][3]combineFunc{
	Plus:     {plusAVX2, plusColumnAAVX2, plusColumnBAVX2},
	Minus:    {minusAVX2, minusColumnAAVX2, minusColumnBAVX2},
	Times:    {timesAVX2, timesColumnAAVX2, timesColumnBAVX2},
	Over:     {overAVX2, overColumnAAVX2, overColumnBAVX2},
	Larger:   {largerAVX2, largerColumnAAVX2, largerColumnBAVX2},
	Smaller:  {smallerAVX2, smallerColumnAAVX2, smallerColumnBAVX2},
	IsEqual:  {isEqualAVX2, isEqualColumnAAVX2, isEqualColumnBAVX2},
	IsLess:   {isLessAVX2, isLessColumnAAVX2, isLessColumnBAVX2},
	IsAtMost: {isAtMostAVX2, isAtMostColumnAAVX2, isAtMostColumnBAVX2},
	KeepIf:   {keepIfAVX2, keepIfColumnAAVX2, keepIfColumnBAVX2},
	Leak:     {leakAVX2, leakColumnAAVX2, leakColumnBAVX2},
}

func combine(op Operation, dst Rows, a, b Operand, rows, cols int) {
	if !useAVX2() {
		combinePortable(op, dst, a, b, rows, cols)
		return
	}
	variant := 0
	if a.IsColumn {
		variant = 1
	} else if b.IsColumn {
		variant = 2
	}
	combineFuncs[op][variant](&dst.Data[0], dst.Stride, &a.Data[0], a.Stride, &b.Data[0], b.Stride, rows, cols)
}

func multiplyAddRows(dst, src Rows, factors []float32, rows int) {
	if useAVX2() {
		multiplyAddRowsAVX2(&dst.Data[0], dst.Stride, &src.Data[0], src.Stride, &factors[0], 0, rows, len(factors))
	} else {
		multiplyAddRowsPortable(dst, src, factors, rows)
	}
}

func sqrt(dst, src []float32) {
	if useAVX2() {
		sqrtAVX2(dst, src)
	} else {
		sqrtPortable(dst, src)
	}
}

func erf(dst, src []float32) {
	if useAVX2() {
		erfAVX2(dst, src)
	} else {
		erfPortable(dst, src)
	}
}

func panelProduct(mode Accumulation, m, n, k int, a, b, c Rows) {
	isa := instructionSet(activeISA.Load())
	width := panelColumns
	switch isa {
	case portable:
		panelProductByGemm(mode, m, n, k, a, b, c)
		return
	case avx2:
		width /= 2
	}
	for j := 0; j < n; j += width {
		gemmPanel(isa, m, k, strided{a.Data, a.Stride, 1}, strided{b.Data[j:], b.Stride, 1}, &c.Data[j], c.Stride, min(width, n-j), int(mode))
	}
}
