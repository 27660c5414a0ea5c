//go:build !noasm

package kernel

import "golang.org/x/sys/cpu"

const (
	avx2   = portable + 1 + iota // AVX2, FMA, BMI2, and F16C, which every CPU with AVX2 has
	avx512                       // adds AVX-512F and AVX-512DQ
)

var isaNames = [...]string{"portable", "avx2", "avx512"}

// bestISA returns the highest level that the CPU supports. It honors settings such as GODEBUG=cpu.fma=off.
func bestISA() instructionSet {
	switch x := cpu.X86; {
	case !x.HasAVX2 || !x.HasFMA || !x.HasBMI2:
		return portable
	case !x.HasAVX512F || !x.HasAVX512DQ:
		return avx2
	}
	return avx512
}

// useAVX2 reports whether the AVX2 kernels may be called.
func useAVX2() bool { return instructionSet(activeISA.Load()) >= avx2 }

// useAVX512 reports whether the AVX-512 kernels may be called.
func useAVX512() bool { return instructionSet(activeISA.Load()) >= avx512 }

func axpy(alpha float32, x, y []float32) {
	if useAVX2() {
		axpyAVX2(alpha, x, y)
	} else {
		axpyPortable(alpha, x, y)
	}
}

func add(dst, x []float32) {
	if useAVX2() {
		addAVX2(dst, x)
	} else {
		addPortable(dst, x)
	}
}

func copyValues(dst, src []float32) {
	if useAVX2() {
		copyAVX2(dst, src)
	} else {
		copy(dst, src)
	}
}

func addTwo(dst, a, b []float32) {
	if useAVX2() {
		addTwoAVX2(dst, a, b)
	} else {
		addTwoPortable(dst, a, b)
	}
}

func addFour(dst, a, b, c, d []float32) {
	if useAVX2() {
		addFourAVX2(dst, a, b, c, d)
	} else {
		addFourPortable(dst, a, b, c, d)
	}
}

func scale(alpha float32, x []float32) {
	if useAVX2() {
		scaleAVX2(alpha, x)
	} else {
		scalePortable(alpha, x)
	}
}

func divide(divisor float32, x []float32) {
	if useAVX2() {
		divideAVX2(divisor, x)
	} else {
		dividePortable(divisor, x)
	}
}

func dot(x, y []float32) float32 {
	if useAVX2() {
		return dotAVX2(x, y)
	}
	return dotPortable(x, y)
}

func sum(x []float32) float32 {
	if useAVX2() {
		return sumAVX2(x)
	}
	return sumPortable(x)
}

func maximum(x []float32) float32 {
	if useAVX2() {
		return maximumAVX2(x)
	}
	return maximumPortable(x)
}

func magnitude(x []float32) float32 {
	if useAVX2() {
		return magnitudeAVX2(x)
	}
	return magnitudePortable(x)
}

func finite(x []float32) bool {
	if useAVX2() {
		return finiteAVX2(x)
	}
	return finitePortable(x)
}

func fingerprint(lanes *[32]uint32, words []uint32, factor uint32) {
	if useAVX2() {
		fingerprintAVX2(lanes, words, factor)
	} else {
		fingerprintPortable(lanes, words, factor)
	}
}

func exp(dst, src []float32) {
	if useAVX2() {
		expAVX2(dst, src)
	} else {
		expPortable(dst, src)
	}
}

func log(dst, src []float32) {
	if useAVX2() {
		logAVX2(dst, src)
	} else {
		logPortable(dst, src)
	}
}

func tanh(dst, src []float32) {
	if useAVX2() {
		tanhAVX2(dst, src)
	} else {
		tanhPortable(dst, src)
	}
}

func sigmoid(dst, src []float32) {
	if useAVX2() {
		sigmoidAVX2(dst, src)
	} else {
		sigmoidPortable(dst, src)
	}
}

func relu(dst, src []float32) {
	if useAVX2() {
		reluAVX2(dst, src)
	} else {
		reluPortable(dst, src)
	}
}

func reluGrad(dst, grad, out []float32) {
	if useAVX2() {
		reluGradAVX2(dst, grad, out)
	} else {
		reluGradPortable(dst, grad, out)
	}
}

func tanhGrad(dst, grad, out []float32) {
	if useAVX2() {
		tanhGradAVX2(dst, grad, out)
	} else {
		tanhGradPortable(dst, grad, out)
	}
}

func sigmoidGrad(dst, grad, out []float32) {
	if useAVX2() {
		sigmoidGradAVX2(dst, grad, out)
	} else {
		sigmoidGradPortable(dst, grad, out)
	}
}

func splitLogits(e, penalties, x []float32, labels []int32) {
	if useAVX2() {
		splitLogitsAVX2(e, penalties, x, labels)
	} else {
		splitLogitsPortable(e, penalties, x, labels)
	}
}

func logitGrad(grad, e, x []float32, labels []int32) {
	if useAVX2() {
		logitGradAVX2(grad, e, x, labels)
	} else {
		logitGradPortable(grad, e, x, labels)
	}
}

func momentum(w, m, g []float32, rate, mu float32) {
	if useAVX2() {
		momentumAVX2(w, m, g, rate, mu)
	} else {
		momentumPortable(w, m, g, rate, mu)
	}
}

func momentumWithSum(w, m, a, b []float32, scale, rate, mu float32) (squares float32, ok bool) {
	switch instructionSet(activeISA.Load()) {
	case avx512:
		return momentumWithSumAVX512(w, m, a, b, scale, rate, mu), true
	case avx2:
		return momentumWithSumAVX2(w, m, a, b, scale, rate, mu), true
	}
	return 0, false
}

func adagrad(w, s, g []float32, rate, epsilon float32) {
	if useAVX2() {
		adagradAVX2(w, s, g, rate, epsilon)
	} else {
		adagradPortable(w, s, g, rate, epsilon)
	}
}

func adam(w, m, v, g []float32, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 float32) {
	if useAVX2() {
		adamAVX2(w, m, v, g, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2)
	} else {
		adamPortable(w, m, v, g, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2)
	}
}

func incrementalFTRL(w, z, n, g []float32, invRate, beta, l1, l2 float32) {
	if useAVX2() {
		incrementalFTRLAVX2(w, z, n, g, invRate, beta, l1, l2)
	} else {
		incrementalFTRLPortable(w, z, n, g, invRate, beta, l1, l2)
	}
}

func ftrl(w, z, n, g []float32, invRate, beta, initScale, l1, l2 float32) {
	if useAVX2() {
		ftrlAVX2(w, z, n, g, invRate, beta, initScale, l1, l2)
	} else {
		ftrlPortable(w, z, n, g, invRate, beta, initScale, l1, l2)
	}
}

// philox vectorizes full groups of 8 blocks; the portable loop handles the tail.
func philox(dst []float32, block, stream uint64, key0, key1 uint32) {
	n := 0
	if useAVX2() {
		n = len(dst) &^ 31
		philoxAVX2(dst[:n], block, stream, key0, key1)
		if len(dst)-n > 4 { // A whole group costs less than two blocks, and is what an embedding row usually needs.
			var group [32]float32
			philoxAVX2(group[:], block+uint64(n/4), stream, key0, key1)
			n += copy(dst[n:], group[:])
		}
	}
	philoxPortable(dst[n:], block+uint64(n/4), stream, key0, key1)
}

// The 8-bit and 16-bit conversions vectorize full groups of 8 elements; the portable loops handle the tail.

func toFloat16(dst []uint16, src []float32) {
	n := 0
	if useAVX2() {
		n = len(src) &^ 7
		toFloat16AVX2(dst[:n], src[:n])
	}
	toFloat16Portable(dst[n:], src[n:])
}

func fromFloat16(dst []float32, src []uint16) {
	n := 0
	if useAVX2() {
		n = len(src) &^ 7
		fromFloat16AVX2(dst[:n], src[:n])
	}
	fromFloat16Portable(dst[n:], src[n:])
}

func toBFloat16(dst []uint16, src []float32) {
	n := 0
	if useAVX2() {
		n = len(src) &^ 7
		toBFloat16AVX2(dst[:n], src[:n])
	}
	toBFloat16Portable(dst[n:], src[n:])
}

func fromBFloat16(dst []float32, src []uint16) {
	n := 0
	if useAVX2() {
		n = len(src) &^ 7
		fromBFloat16AVX2(dst[:n], src[:n])
	}
	fromBFloat16Portable(dst[n:], src[n:])
}

func toInt8(dst []uint8, src, noise []float32, scale float32) {
	n := 0
	if useAVX2() {
		n = len(src) &^ 7
		toInt8AVX2(dst[:n], src[:n], noise[:n], scale)
	}
	toInt8Portable(dst[n:], src[n:], noise[n:], scale)
}

func fromInt8(dst []float32, src []uint8, scale float32) {
	n := 0
	if useAVX2() {
		n = len(src) &^ 7
		fromInt8AVX2(dst[:n], src[:n], scale)
	}
	fromInt8Portable(dst[n:], src[n:], scale)
}

func addToHistograms(histograms [][256][2]int64, bins []uint8, stride int, pairs [][2]int32, rows []int32) {
	if useAVX2() {
		addToHistogramsAVX2(histograms, bins, stride, pairs, rows)
	} else {
		addToHistogramsPortable(histograms, bins, stride, pairs, rows)
	}
}

func toGroups(dst []byte, src []float32) {
	n := 0
	if useAVX2() {
		n = len(src) / GroupValues
		toGroupsAVX2(dst[:n*GroupBytes], src[:n*GroupValues])
	}
	toGroupsPortable(dst[n*GroupBytes:], src[n*GroupValues:])
}

func fromGroups(dst []float32, src []byte) {
	n := 0
	if useAVX2() {
		n = len(dst) / GroupValues
		fromGroupsAVX2(dst[:n*GroupValues], src[:n*GroupBytes])
	}
	fromGroupsPortable(dst[n*GroupValues:], src[n*GroupBytes:])
}
