//go:build !amd64 || noasm

package kernel

// These kernels have assembly only for amd64.

func maximum(x []float32) float32   { return maximumPortable(x) }
func magnitude(x []float32) float32 { return magnitudePortable(x) }

func copyValues(dst, src []float32)     { copy(dst, src) }
func addTwo(dst, a, b []float32)        { addTwoPortable(dst, a, b) }
func addFour(dst, a, b, c, d []float32) { addFourPortable(dst, a, b, c, d) }

func momentumWithSum(_, _, _, _ []float32, _, _, _ float32) (squares float32, ok bool) {
	return 0, false
}

func splitLogits(e, penalties, x []float32, y []int32) { splitLogitsPortable(e, penalties, x, y) }
func logitGrad(grad, e, x []float32, y []int32)        { logitGradPortable(grad, e, x, y) }

func prefetch(regions []*byte, size int) { prefetchPortable(regions, size) }

func philox(dst []float32, block, stream uint64, key0, key1 uint32) {
	philoxPortable(dst, block, stream, key0, key1)
}

func toFloat16(dst []uint16, src []float32)    { toFloat16Portable(dst, src) }
func fromFloat16(dst []float32, src []uint16)  { fromFloat16Portable(dst, src) }
func toBFloat16(dst []uint16, src []float32)   { toBFloat16Portable(dst, src) }
func fromBFloat16(dst []float32, src []uint16) { fromBFloat16Portable(dst, src) }

func toInt8(dst []uint8, src, noise []float32, scale float32) { toInt8Portable(dst, src, noise, scale) }
func fromInt8(dst []float32, src []uint8, scale float32)      { fromInt8Portable(dst, src, scale) }

func addRow(m []float32, rows, cols int, row []float32) { addRowPortable(m, rows, cols, row) }
func sumRows(dst, m []float32, rows, cols int)          { sumRowsPortable(dst, m, rows, cols) }

func addToHistograms(histograms [][256][2]int64, bins []uint8, stride int, pairs [][2]int32, rows []int32) {
	addToHistogramsPortable(histograms, bins, stride, pairs, rows)
}

func toGroups(dst []byte, src []float32)   { toGroupsPortable(dst, src) }
func fromGroups(dst []float32, src []byte) { fromGroupsPortable(dst, src) }

func combine(op Operation, dst Rows, a, b Operand, rows, cols int) {
	combinePortable(op, dst, a, b, rows, cols)
}

func multiplyAddRows(dst, src Rows, factors []float32, rows int) {
	multiplyAddRowsPortable(dst, src, factors, rows)
}

func sqrt(dst, src []float32) { sqrtPortable(dst, src) }
func erf(dst, src []float32)  { erfPortable(dst, src) }

func panelProduct(mode Accumulation, m, n, k int, a, b, c Rows) {
	panelProductByGemm(mode, m, n, k, a, b, c)
}

func stripProduct(_, _, _ int, _ Rows, _ []float32, _ Rows) bool { return false }
