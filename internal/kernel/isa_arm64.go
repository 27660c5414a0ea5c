//go:build !noasm

package kernel

const neon = portable + 1

var isaNames = [...]string{"portable", "neon"}

// bestISA returns neon, which Go requires of every arm64 CPU.
func bestISA() instructionSet { return neon }

// useNEON reports whether the NEON kernels are selected.
func useNEON() bool { return instructionSet(activeISA.Load()) == neon }

func axpy(alpha float32, x, y []float32) {
	if useNEON() {
		axpyNEON(alpha, x, y)
	} else {
		axpyPortable(alpha, x, y)
	}
}

func add(dst, x []float32) {
	if useNEON() {
		addNEON(dst, x)
	} else {
		addPortable(dst, x)
	}
}

func scale(alpha float32, x []float32) {
	if useNEON() {
		scaleNEON(alpha, x)
	} else {
		scalePortable(alpha, x)
	}
}

func divide(divisor float32, x []float32) {
	if useNEON() {
		divideNEON(divisor, x)
	} else {
		dividePortable(divisor, x)
	}
}

func dot(x, y []float32) float32 {
	if useNEON() {
		return dotNEON(x, y)
	}
	return dotPortable(x, y)
}

func sum(x []float32) float32 {
	if useNEON() {
		return sumNEON(x)
	}
	return sumPortable(x)
}

func finite(x []float32) bool {
	if useNEON() {
		return finiteNEON(x)
	}
	return finitePortable(x)
}

func exp(dst, src []float32) {
	if useNEON() {
		expNEON(dst, src)
	} else {
		expPortable(dst, src)
	}
}

func log(dst, src []float32) {
	if useNEON() {
		logNEON(dst, src)
	} else {
		logPortable(dst, src)
	}
}

func tanh(dst, src []float32) {
	if useNEON() {
		tanhNEON(dst, src)
	} else {
		tanhPortable(dst, src)
	}
}

func sigmoid(dst, src []float32) {
	if useNEON() {
		sigmoidNEON(dst, src)
	} else {
		sigmoidPortable(dst, src)
	}
}

func relu(dst, src []float32) {
	if useNEON() {
		reluNEON(dst, src)
	} else {
		reluPortable(dst, src)
	}
}

func reluGrad(dst, grad, out []float32) {
	if useNEON() {
		reluGradNEON(dst, grad, out)
	} else {
		reluGradPortable(dst, grad, out)
	}
}

func tanhGrad(dst, grad, out []float32) {
	if useNEON() {
		tanhGradNEON(dst, grad, out)
	} else {
		tanhGradPortable(dst, grad, out)
	}
}

func sigmoidGrad(dst, grad, out []float32) {
	if useNEON() {
		sigmoidGradNEON(dst, grad, out)
	} else {
		sigmoidGradPortable(dst, grad, out)
	}
}

func momentum(w, m, g []float32, rate, mu float32) {
	if useNEON() {
		momentumNEON(w, m, g, rate, mu)
	} else {
		momentumPortable(w, m, g, rate, mu)
	}
}

func adagrad(w, s, g []float32, rate, epsilon float32) {
	if useNEON() {
		adagradNEON(w, s, g, rate, epsilon)
	} else {
		adagradPortable(w, s, g, rate, epsilon)
	}
}

func adam(w, m, v, g []float32, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 float32) {
	if useNEON() {
		adamNEON(w, m, v, g, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2)
	} else {
		adamPortable(w, m, v, g, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2)
	}
}

func incrementalFTRL(w, z, n, g []float32, invRate, beta, l1, l2 float32) {
	if useNEON() {
		incrementalFTRLNEON(w, z, n, g, invRate, beta, l1, l2)
	} else {
		incrementalFTRLPortable(w, z, n, g, invRate, beta, l1, l2)
	}
}

func ftrl(w, z, n, g []float32, invRate, beta, initScale, l1, l2 float32) {
	if useNEON() {
		ftrlNEON(w, z, n, g, invRate, beta, initScale, l1, l2)
	} else {
		ftrlPortable(w, z, n, g, invRate, beta, initScale, l1, l2)
	}
}

// fingerprint vectorizes full blocks; the portable loop handles the tail.
func fingerprint(lanes *[32]uint32, words []uint32, factor uint32) {
	n := 0
	if useNEON() {
		n = len(words) &^ 31
		fingerprintNEON(lanes, words[:n], factor)
	}
	fingerprintPortable(lanes, words[n:], factor)
}
