package traffic

import "math"

// optimalSampleSize is the number of observations per arm for which the confidence sequence is tuned. At other sizes,
// detecting the same difference takes somewhat more observations.
const optimalSampleSize = 10_000

// halfWidth returns the half-width of a confidence interval for the difference of two means. With probability 1-alpha
// the intervals contain the true difference at all sample sizes simultaneously, so they may be checked repeatedly. This
// is the asymptotic confidence sequence with a Gaussian mixture boundary. Source: Waudby-Smith, Arbour, Sinha, Kennedy
// and Ramdas 2024, Time-uniform central limit theory and asymptotic confidence sequences, Theorem 2.2.
//
// n is the size of the smaller arm, and variance is the variance of the difference scaled to one observation.
func halfWidth(n, variance, alpha float64) float64 {
	logTerm := -2 * math.Log(alpha)
	rho := (logTerm + math.Log(logTerm) + 1) / optimalSampleSize // ρ² in the paper
	scaledN := n*rho + 1
	return math.Sqrt(variance * 2 * scaledN / (n * n * rho) * math.Log(math.Sqrt(scaledN)/alpha))
}

// splitEvidence returns an e-value for a sample ratio mismatch, where share is the treatment's expected fraction. If
// the split is correct, the probability that it ever exceeds 1/alpha is at most alpha. Source: Lindon and Malek 2022,
// Anytime-valid inference for multinomial count data, with two categories.
func splitEvidence(control, treatment uint64, share float64) float64 {
	// The prior is centered on share, with a standard deviation of about 1.5 percentage points at 50%.
	const concentration = 1000
	a, b := concentration*share, concentration*(1-share)
	x, y := float64(treatment), float64(control)
	return math.Exp(logBeta(a+x, b+y) - logBeta(a, b) - x*math.Log(share) - y*math.Log1p(-share))
}

func logBeta(a, b float64) float64 {
	x, _ := math.Lgamma(a)
	y, _ := math.Lgamma(b)
	z, _ := math.Lgamma(a + b)
	return x + y - z
}

// excessEvidence returns an e-value against the hypothesis that the probability of a hit is at most bound, given hits
// in n trials. Under that hypothesis, the probability that it ever exceeds 1/alpha is at most alpha. It is the mean of
// the likelihood ratios for several higher probabilities, so it is valid for small n too.
func excessEvidence(hits, n uint64, bound float64) float64 {
	if hits == 0 || bound >= 1 {
		return 0
	}
	bound = max(bound, 1e-6)
	sum, alternatives := 0.0, 0
	for _, odds := range []float64{1.25, 1.5, 2, 3, 5, 10, 30, 100, 1000} {
		p := odds * bound / (1 - bound + odds*bound)
		sum += math.Exp(float64(hits)*math.Log(p/bound) + float64(n-hits)*math.Log((1-p)/(1-bound)))
		alternatives++
	}
	return sum / float64(alternatives)
}

// highRate returns an upper confidence bound for the probability of a hit: the upper end of the Wilson interval with z
// = 3.
func highRate(hits, n uint64) float64 {
	if n == 0 {
		return 0.5
	}
	const z = 3
	p, m := float64(hits)/float64(n), float64(n)
	return (p + z*z/(2*m) + z*math.Sqrt(p*(1-p)/m+z*z/(4*m*m))) / (1 + z*z/m)
}
