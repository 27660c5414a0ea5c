package kernel

import "math"

// FTRL applies one step of the FTRL-Proximal optimizer, which keeps a parameter at exactly 0 until its accumulated
// gradient exceeds l1. z and n are the optimizer state, both zero before the first step. With σ = (√(n+g²) - √n)/rate:
//
//	z += g - σ·w;  n += g²
//	w  = 0 if |z| ≤ l1, else -(z - sign(z)·l1) / ((beta+√n)/rate + l2)
//
// If a parameter starts at a nonzero value, z is initialized to match it. Each operation is rounded separately. Source:
// McMahan et al. 2013, "Ad Click Prediction: a View from the Trenches", Algorithm 1.
func FTRL(w, z, n, g []float32, rate, beta, l1, l2 float32) {
	checkLengths("FTRL", len(w), len(z), len(n), len(g))
	invRate := 1 / rate
	ftrl(w, z, n, g, invRate, beta, float32(beta*invRate)+l2, copySign(l1, 1), l2)
}

// ftrlPortable implements FTRL. invRate is 1/rate, initScale is the factor that derives z from a parameter's initial
// value, and l1 is non-negative.
func ftrlPortable(w, z, n, g []float32, invRate, beta, initScale, l1, l2 float32) {
	for i, gradient := range g {
		if n[i] == 0 && z[i] == 0 && w[i] != 0 {
			z[i] = -(float32(w[i]*initScale) + copySign(l1, w[i]))
		}
		sumSquares := float32(gradient*gradient) + n[i]
		root := squareRoot(sumSquares)
		sigma := (root - squareRoot(n[i])) * invRate
		z[i] = z[i] + gradient - float32(sigma*w[i])
		n[i] = sumSquares
		w[i] = 0
		if z[i] > l1 || z[i] < -l1 {
			w[i] = (copySign(l1, z[i]) - z[i]) / (float32((beta+root)*invRate) + l2)
		}
	}
}

// minFTRLRate keeps the products in IncrementalFTRL finite when a schedule reaches 0.
const minFTRLRate = 1e-20

// IncrementalFTRL is FTRL for settings that may change between steps. It derives z from w, so the settings affect only the
// step, and not what earlier steps have learned. With d = (beta+√(n+g²))/rate + l2:
//
//	r = -sign(w)·l1 if w ≠ 0, else z clamped to ±l1
//	z = r + g - d·w;  n += g²
//	w = 0 if |z| ≤ l1, else w + (sign(z)·l1 - r - g) / d
//
// With constant settings it differs from FTRL only by rounding, and the two can continue each other's state.
func IncrementalFTRL(w, z, n, g []float32, rate, beta, l1, l2 float32) {
	checkLengths("IncrementalFTRL", len(w), len(z), len(n), len(g))
	incrementalFTRL(w, z, n, g, 1/max(rate, minFTRLRate), beta, copySign(l1, 1), l2)
}

// incrementalFTRLPortable implements IncrementalFTRL. invRate is 1/rate, and l1 is non-negative.
func incrementalFTRLPortable(w, z, n, g []float32, invRate, beta, l1, l2 float32) {
	for i, gradient := range g {
		r := z[i]
		if w[i] != 0 {
			r = -copySign(l1, w[i])
		} else if r > l1 || r < -l1 {
			r = copySign(l1, r)
		}
		n[i] = float32(gradient*gradient) + n[i]
		d := float32((beta+squareRoot(n[i]))*invRate) + l2
		z[i] = r + gradient - float32(d*w[i])
		if z[i] > l1 || z[i] < -l1 {
			w[i] += (copySign(l1, z[i]) - r - gradient) / d
		} else {
			w[i] = 0
		}
	}
}

func copySign(x, sign float32) float32 {
	return math.Float32frombits(math.Float32bits(x)&^(1<<31) | math.Float32bits(sign)&(1<<31))
}
