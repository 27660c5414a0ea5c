package kernel

import "fmt"

// SGD applies one step of gradient descent: w[i] = fma(-rate, g[i], w[i]).
func SGD(w, g []float32, rate float32) {
	checkLengths("SGD", len(w), len(g))
	axpy(-rate, g, w)
}

// Momentum applies one step of gradient descent with momentum: m = mu·m + g, then w -= rate·m. Source: Polyak 1964, in
// the form of Sutskever et al. 2013.
func Momentum(w, m, g []float32, rate, mu float32) {
	checkLengths("Momentum", len(w), len(m), len(g))
	momentum(w, m, g, rate, mu)
}

// MomentumWithSum computes the following in one pass, with the same bits and without modifying a or b:
//
//	AddTwo(g, a, b) // or g = a, if b is nil
//	squares = Dot(g, g)
//	Scale(scale, g)
//	Momentum(w, m, g, rate, mu)
//
// It requires AVX2 and a length that is a positive multiple of 32. Otherwise it changes nothing and ok is false.
func MomentumWithSum(w, m, a, b []float32, scale, rate, mu float32) (squares float32, ok bool) {
	checkLengths("MomentumWithSum", len(w), len(m), len(a))
	if b != nil {
		checkLengths("MomentumWithSum", len(w), len(b))
	}
	if len(w) == 0 || len(w)%32 != 0 {
		return 0, false
	}
	return momentumWithSum(w, m, a, b, scale, rate, mu)
}

// Adagrad applies one step with per-parameter learning rates that decay with the accumulated squared gradients: s +=
// g², then w -= rate·g/(√s + epsilon). s starts at zero, or at a small value that caps the initial rates. Source:
// Duchi, Hazan & Singer 2011.
func Adagrad(w, s, g []float32, rate, epsilon float32) {
	checkLengths("Adagrad", len(w), len(s), len(g))
	adagrad(w, s, g, rate, epsilon)
}

// Adam applies one Adam step. m and v are the moving averages of the gradient and its square, both zero before the
// first step. step counts from 1 and is used for bias correction. Source: Kingma & Ba 2015, Algorithm 1.
func Adam(w, m, v, g []float32, rate, beta1, beta2, epsilon float32, step int) {
	checkLengths("Adam", len(w), len(m), len(v), len(g))
	if step < 1 {
		panic(fmt.Sprintf("kernel: Adam: step %d, but the first is 1", step))
	}
	adam(w, m, v, g, rate, epsilon, beta1, 1-beta1, biasCorrection(beta1, step), beta2, 1-beta2, biasCorrection(beta2, step))
}

// biasCorrection returns 1/(1 - beta^step), the factor that debiases a moving average initialized to zero.
func biasCorrection(beta float32, step int) float32 {
	power, square := 1.0, float64(beta)
	for ; step > 0; step >>= 1 {
		if step&1 != 0 {
			power = float64(power * square)
		}
		square = float64(square * square)
	}
	return float32(1 / (1 - power))
}
