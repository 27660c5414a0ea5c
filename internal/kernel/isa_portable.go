//go:build !amd64 || noasm

package kernel

import "fmt"

// ISA returns the instruction set in use: "avx512", "avx2" or "portable". Results do not depend on it.
func ISA() string { return "portable" }

// SetISA selects the instruction set. It fails if the CPU or the build does not support it.
func SetISA(name string) error {
	if name != "portable" {
		return fmt.Errorf("kernel: class %q is not supported on this CPU (available: portable)", name)
	}
	return nil
}

func axpy(alpha float32, x, y []float32)           { axpyPortable(alpha, x, y) }
func add(dst, x []float32)                         { addPortable(dst, x) }
func scale(alpha float32, x []float32)             { scalePortable(alpha, x) }
func divide(divisor float32, x []float32)          { dividePortable(divisor, x) }
func dot(x, y []float32) float32                   { return dotPortable(x, y) }
func sum(x []float32) float32                      { return sumPortable(x) }
func maximum(x []float32) float32                  { return maximumPortable(x) }
func magnitude(x []float32) float32                { return magnitudePortable(x) }
func finite(x []float32) bool                      { return finitePortable(x) }
func exp(dst, src []float32)                       { expPortable(dst, src) }
func log(dst, src []float32)                       { logPortable(dst, src) }
func tanh(dst, src []float32)                      { tanhPortable(dst, src) }
func sigmoid(dst, src []float32)                   { sigmoidPortable(dst, src) }
func relu(dst, src []float32)                      { reluPortable(dst, src) }
func reluGrad(dst, grad, out []float32)            { reluGradPortable(dst, grad, out) }
func tanhGrad(dst, grad, out []float32)            { tanhGradPortable(dst, grad, out) }
func sigmoidGrad(dst, grad, out []float32)         { sigmoidGradPortable(dst, grad, out) }
func momentum(w, m, g []float32, rate, mu float32) { momentumPortable(w, m, g, rate, mu) }

func prefetch(regions []*byte, size int) { prefetchPortable(regions, size) }

func adagrad(w, s, g []float32, rate, epsilon float32) {
	adagradPortable(w, s, g, rate, epsilon)
}

func adam(w, m, v, g []float32, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 float32) {
	adamPortable(w, m, v, g, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2)
}

func ftrl(w, z, n, g []float32, invRate, beta, initScale, l1, l2 float32) {
	ftrlPortable(w, z, n, g, invRate, beta, initScale, l1, l2)
}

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

func gemm(overwrite, transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	gemmPortable(overwrite, transA, transB, m, n, k, a, lda, b, ldb, c, ldc)
}

func fingerprint(lanes *[32]uint32, words []uint32, factor uint32) {
	fingerprintPortable(lanes, words, factor)
}

func addToHistograms(histograms [][256][2]int64, bins []uint8, stride int, pairs [][2]int32, rows []int32) {
	addToHistogramsPortable(histograms, bins, stride, pairs, rows)
}
