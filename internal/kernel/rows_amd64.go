//go:build !noasm

package kernel

import "slices"

func copyRows(dst, src Rows, rows, cols int) {
	if useAVX2() {
		copyRowsAVX2(&dst.Data[0], dst.Stride, &src.Data[0], src.Stride, rows, cols)
	} else {
		copyRowsPortable(dst, src, rows, cols)
	}
}

func addRows(dst, src Rows, rows, cols int) {
	if useAVX2() {
		addRowsAVX2(&dst.Data[0], dst.Stride, &src.Data[0], src.Stride, rows, cols)
	} else {
		addRowsPortable(dst, src, rows, cols)
	}
}

func maxRows(dst, src Rows, rows, cols int) {
	if useAVX2() {
		maxRowsAVX2(&dst.Data[0], dst.Stride, &src.Data[0], src.Stride, rows, cols)
	} else {
		maxRowsPortable(dst, src, rows, cols)
	}
}

func routeRows(dst []float32, in Rows, grad []float32, out Rows, rows, cols int) {
	if useAVX2() {
		routeRowsAVX2(&dst[0], &in.Data[0], in.Stride, &grad[0], &out.Data[0], out.Stride, rows, cols)
	} else {
		routeRowsPortable(dst, in, grad, out, rows, cols)
	}
}

func gatherRows(dst, table Rows, indices []uint32, cols int) {
	if useAVX2() {
		gatherRowsAVX2(&dst.Data[0], dst.Stride, &table.Data[0], table.Stride, len(indices), cols, &indices[0])
	} else {
		gatherRowsPortable(dst, table, indices, cols)
	}
}

func scatterRows(table, src Rows, indices []uint32, cols int) {
	if useAVX2() {
		scatterRowsAVX2(&table.Data[0], table.Stride, &src.Data[0], src.Stride, len(indices), cols, &indices[0])
	} else {
		scatterRowsPortable(table, src, indices, cols)
	}
}

func gatherRecords(dst, table Rows, indices []uint32, perRecord, cols int) {
	if useAVX2() && cols%8 == 0 {
		gatherRecordsAVX2(&dst.Data[0], dst.Stride, &table.Data[0], table.Stride, indices, perRecord, cols)
	} else {
		gatherRecordsPortable(dst, table, indices, perRecord, cols)
	}
}

func scatterRecords(table, src Rows, indices []uint32, perRecord, cols int) {
	if useAVX2() && cols%8 == 0 {
		scatterRecordsAVX2(&src.Data[0], src.Stride, &table.Data[0], table.Stride, indices, perRecord, cols)
	} else {
		scatterRecordsPortable(table, src, indices, perRecord, cols)
	}
}

func largestIndex(indices []uint32) uint32 {
	if useAVX2() {
		return largestIndexAVX2(indices)
	}
	return slices.Max(indices)
}

func addPairs(p Pairs, logits []float32, categories int) {
	if p.fillsVectors() {
		addPairsAVX2(logits, &p.Sums[0], &p.Table[0], &p.Indices[0], categories, p.Factors/8)
	} else {
		addPairsPortable(p, logits, categories)
	}
}

func addPairGradient(p Pairs, grad, delta []float32, categories int) {
	if p.fillsVectors() {
		addPairGradientAVX2(delta, &p.Sums[0], &p.Table[0], &p.Indices[0], categories, p.Factors/8, &grad[0])
	} else {
		addPairGradientPortable(p, grad, delta, categories)
	}
}

// fillsVectors reports whether the AVX2 kernels can process p.
func (p Pairs) fillsVectors() bool {
	return useAVX2() && len(p.Indices) > 0 && p.Factors > 0 && p.Factors <= lanes && p.Factors%8 == 0
}
