package stats

import (
	"errors"
	"math"
)

// Linearize transforms a sample in place, so that its plain mean has the same variance as the weighted mean of the
// original sample.
func Linearize(sample, weights []float64) {
	total, mean := 0.0, 0.0
	for i, x := range sample {
		mean += float64(x * weights[i])
		total += weights[i]
	}
	mean /= total
	for i, x := range sample {
		sample[i] = float64((x-mean)*weights[i]) / total * float64(len(sample))
	}
}

// StandardError returns the standard error of the sum of the samples' means, and its Welch–Satterthwaite degrees of
// freedom.
func StandardError(samples [][]float64) (deviation, degreesOfFreedom float64, err error) {
	variance, uncertainty := 0.0, 0.0
	for _, sample := range samples {
		n := float64(len(sample))
		if n < 2 {
			return 0, 0, errors.New("a class has fewer than two records, which is too few to compare models by auc; choose another metric, or use more records")
		}
		mean, squares := 0.0, 0.0
		for _, x := range sample {
			mean += x
		}
		mean /= n
		for _, x := range sample {
			squares += float64((x - mean) * (x - mean))
		}
		part := squares / (n - 1) / n
		variance += part
		uncertainty += float64(part*part) / (n - 1)
	}
	if uncertainty == 0 {
		return 0, math.Inf(1), nil
	}
	return math.Sqrt(variance), float64(variance*variance) / uncertainty, nil
}

// StudentQuantile returns the two-sided critical value of Student's t for a confidence in (0, 1). It uses only basic
// arithmetic, so the result is the same on every machine. Source: Abramowitz & Stegun 1964, 26.7.5, an expansion around
// the normal distribution.
func StudentQuantile(confidence, degreesOfFreedom float64) float64 {
	low, high := 0.0, 6.0
	for range 60 {
		if middle := (low + high) / 2; normalWithin(middle) < confidence {
			low = middle
		} else {
			high = middle
		}
	}
	z, f := low, max(degreesOfFreedom, 1)
	square := float64(z * z)
	polynomial := func(coefficients ...float64) float64 { // odd powers of z, highest first
		sum := 0.0
		for _, c := range coefficients {
			sum = float64(sum*square) + c
		}
		return float64(sum * z)
	}
	return z + polynomial(1, 1)/4/f + polynomial(5, 16, 3)/96/f/f + polynomial(3, 19, 17, -15)/384/f/f/f
}

// normalWithin returns P(|Z| < x) for a standard normal Z and x up to 6, by the Taylor series of the error function.
func normalWithin(x float64) float64 {
	const density = 0.7978845608028654 // twice the normal density at 0
	sum, term, half := 0.0, x, float64(x*x)/2
	for k := 1; k <= 120; k++ {
		sum += term / float64(2*k-1)
		term = -float64(term*half) / float64(k)
	}
	return float64(density * sum)
}
