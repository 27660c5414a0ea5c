package kernel

// SoftThreshold shrinks every element of w toward 0 by threshold, which must not be negative; smaller magnitudes become
// exactly 0, and NaNs propagate. After a gradient step, it is the proximal step for the L1 penalty threshold/rate ·
// Σ|w|. Following the penalty's gradient instead would never reach exactly 0. Source: Duchi & Singer 2009, "Efficient
// Online and Batch Learning Using Forward Backward Splitting".
func SoftThreshold(w []float32, threshold float32) {
	for i, x := range w {
		w[i] = shrink(x, threshold)
	}
}

// SoftThresholdAdagrad is [SoftThreshold] for use after an [Adagrad] step. Like the learning rate, the threshold is
// divided by √s + epsilon. Parameters without a gradient so far (s is 0) are unchanged. Source: Duchi, Hazan & Singer
// 2011, §5.1.
func SoftThresholdAdagrad(w, s []float32, threshold, epsilon float32) {
	checkLengths("SoftThresholdAdagrad", len(w), len(s))
	shrinkAdaptive(w, s, threshold, epsilon, 1)
}

// SoftThresholdAdam is [SoftThreshold] for use after an [Adam] step with the same v, beta2, epsilon and step. Source:
// Yun, Lozano & Yang 2021, "Adaptive Proximal Gradient Methods for Structured Neural Networks".
func SoftThresholdAdam(w, v []float32, threshold, beta2, epsilon float32, step int) {
	checkLengths("SoftThresholdAdam", len(w), len(v))
	shrinkAdaptive(w, v, threshold, epsilon, biasCorrection(beta2, step))
}

func shrinkAdaptive(w, squares []float32, threshold, epsilon, scale float32) {
	for i, square := range squares {
		if square != 0 {
			w[i] = shrink(w[i], threshold/(squareRoot(square*scale)+epsilon))
		}
	}
}

func shrink(x, threshold float32) float32 {
	switch {
	case x > threshold:
		return x - threshold
	case x < -threshold:
		return x + threshold
	case x != x:
		return x
	}
	return 0
}
