//go:build (!amd64 && !arm64) || noasm

package kernel

var isaNames = [...]string{"portable"}

func bestISA() instructionSet { return portable }

func axpy(alpha float32, x, y []float32)           { axpyPortable(alpha, x, y) }
func add(dst, x []float32)                         { addPortable(dst, x) }
func scale(alpha float32, x []float32)             { scalePortable(alpha, x) }
func divide(divisor float32, x []float32)          { dividePortable(divisor, x) }
func dot(x, y []float32) float32                   { return dotPortable(x, y) }
func sum(x []float32) float32                      { return sumPortable(x) }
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

func adagrad(w, s, g []float32, rate, epsilon float32) {
	adagradPortable(w, s, g, rate, epsilon)
}

func adam(w, m, v, g []float32, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 float32) {
	adamPortable(w, m, v, g, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2)
}

func incrementalFTRL(w, z, n, g []float32, invRate, beta, l1, l2 float32) {
	incrementalFTRLPortable(w, z, n, g, invRate, beta, l1, l2)
}

func ftrl(w, z, n, g []float32, invRate, beta, initScale, l1, l2 float32) {
	ftrlPortable(w, z, n, g, invRate, beta, initScale, l1, l2)
}

func gemm(overwrite, transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	gemmPortable(overwrite, transA, transB, m, n, k, a, lda, b, ldb, c, ldc)
}

func fingerprint(lanes *[32]uint32, words []uint32, factor uint32) {
	fingerprintPortable(lanes, words, factor)
}
