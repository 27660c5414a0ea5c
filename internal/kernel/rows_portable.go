//go:build !amd64 || noasm

package kernel

import "slices"

func copyRows(dst, src Rows, rows, cols int) {
	copyRowsPortable(dst, src, rows, cols)
}

func addRows(dst, src Rows, rows, cols int) {
	addRowsPortable(dst, src, rows, cols)
}

func maxRows(dst, src Rows, rows, cols int) {
	maxRowsPortable(dst, src, rows, cols)
}

func routeRows(dst []float32, in Rows, grad []float32, out Rows, rows, cols int) {
	routeRowsPortable(dst, in, grad, out, rows, cols)
}

func gatherRows(dst, table Rows, indices []uint32, cols int) {
	gatherRowsPortable(dst, table, indices, cols)
}

func scatterRows(table, src Rows, indices []uint32, cols int) {
	scatterRowsPortable(table, src, indices, cols)
}

func gatherRecords(dst, table Rows, indices []uint32, perRecord, cols int) {
	gatherRecordsPortable(dst, table, indices, perRecord, cols)
}

func scatterRecords(table, src Rows, indices []uint32, perRecord, cols int) {
	scatterRecordsPortable(table, src, indices, perRecord, cols)
}

func largestIndex(indices []uint32) uint32 { return slices.Max(indices) }

func addPairs(p Pairs, logits []float32, categories int) {
	addPairsPortable(p, logits, categories)
}

func addPairGradient(p Pairs, grad, delta []float32, categories int) {
	addPairGradientPortable(p, grad, delta, categories)
}
