package tpe

import (
	"cmp"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/text/formula"
)

// mixture is a Parzen estimator: a weighted sum of one kernel per trial, and a wide kernel as the prior.
type mixture struct {
	dims    []Dimension
	kernels []component
}

// component is a kernel. It is the product of one distribution per dimension: a normal distribution truncated to
// [0, 1], or a categorical one that prefers the choice in center.
type component struct {
	center Point
	// spread is the standard deviation in a numeric dimension. In a categorical one, it is the probability of a uniform
	// choice instead of the center.
	spread []float64
	weight float64 // the weights of a mixture sum to 1
	// logScale is the logarithm of the weight, divided by the normalizing constants of the numeric dimensions.
	logScale float64
	// logSame and logOther are the log probabilities of the center's choice and of each other one, by dimension.
	logSame, logOther []float64
}

// newMixture fits a mixture to points. The prior has weight 1. numResults measures the progress of the search: as it
// grows, the kernels may become narrower.
func newMixture(dims []Dimension, points []Point, weights []float64, numResults int) *mixture {
	m := &mixture{dims: dims, kernels: make([]component, len(points)+1)}
	total := 1.0
	for i, p := range points {
		m.kernels[i] = component{center: p, spread: make([]float64, len(dims)), weight: weights[i]}
		total += weights[i]
	}
	prior := component{center: make(Point, len(dims)), spread: slices.Repeat([]float64{1}, len(dims)), weight: 1}
	for d, dim := range dims {
		if dim.Choices > 0 {
			for _, k := range m.kernels[:len(points)] {
				k.spread[d] = float64(dim.Choices) / float64(dim.Choices+len(points)+1)
			}
			continue
		}
		prior.center[d] = 0.5
		setBandwidths(m.kernels[:len(points)], d, numResults)
	}
	m.kernels[len(points)] = prior
	for i := range m.kernels {
		m.kernels[i].normalize(dims, total)
	}
	return m
}

// setBandwidths makes each kernel, in dimension d, half as wide as the larger gap to its two neighbors. A lower bound,
// which shrinks as results arrive, keeps a cluster of early trials from ending the exploration.
func setBandwidths(kernels []component, d, numResults int) {
	sorted := slices.Clone(kernels)
	slices.SortStableFunc(sorted, func(a, b component) int { return cmp.Compare(a.center[d], b.center[d]) })
	narrowest := min(max(3/float64(max(numResults, 1)), 0.02), 1)
	for i, k := range sorted {
		gap := 0.0
		if i > 0 {
			gap = k.center[d] - sorted[i-1].center[d]
		}
		if i+1 < len(sorted) {
			gap = max(gap, sorted[i+1].center[d]-k.center[d])
		}
		k.spread[d] = max(gap/2, narrowest)
	}
}

func (k *component) normalize(dims []Dimension, totalWeight float64) {
	k.weight /= totalWeight
	k.logScale = formula.Log(k.weight)
	k.logSame = make([]float64, len(dims))
	k.logOther = make([]float64, len(dims))
	for d, dim := range dims {
		center, spread := k.center[d], k.spread[d]
		if dim.Choices > 0 {
			other := spread / float64(dim.Choices)
			k.logSame[d], k.logOther[d] = formula.Log(1-spread+other), formula.Log(other)
			continue
		}
		mass := 1 - normalTail(center/spread) - normalTail((1-center)/spread)
		k.logScale -= formula.Log(float64(spread*mass) * (math.Sqrt2 * math.SqrtPi))
	}
}

// logDensity sums the kernels relative to the largest, since their densities can underflow in many dimensions.
func (m *mixture) logDensity(p Point) float64 {
	logs := make([]float64, len(m.kernels))
	for i, k := range m.kernels {
		logs[i] = k.logScale
		for d, dim := range m.dims {
			switch {
			case dim.Choices == 0:
				z := (p[d] - k.center[d]) / k.spread[d]
				logs[i] -= float64(z * z * 0.5)
			case p[d] == k.center[d]:
				logs[i] += k.logSame[d]
			default:
				logs[i] += k.logOther[d]
			}
		}
	}
	largest, terms := slices.Max(logs), make([]float32, len(logs))
	for i, l := range logs {
		terms[i] = float32(l - largest)
	}
	kernel.Exp(terms, terms)
	return largest + formula.Log(float64(kernel.Sum(terms)))
}

func (m *mixture) sample(s *source) Point {
	i := 0
	for u := s.uniform(); i < len(m.kernels)-1 && u >= m.kernels[i].weight; i++ {
		u -= m.kernels[i].weight
	}
	k, p := m.kernels[i], make(Point, len(m.dims))
	for d, dim := range m.dims {
		switch {
		case dim.Choices == 0:
			p[d] = dim.Round(s.truncatedNormal(k.center[d], k.spread[d]))
		case s.uniform() < k.spread[d]:
			p[d] = math.Floor(s.uniform() * float64(dim.Choices))
		default:
			p[d] = k.center[d]
		}
	}
	return p
}

// normalTail returns the probability that a standard normal variable exceeds z ≥ 0, to within 1e-6.
// Source: Abramowitz & Stegun 1964, formula 26.2.17.
func normalTail(z float64) float64 {
	t, sum := 1/(1+float64(0.2316419*z)), 0.0
	for _, b := range [...]float64{1.330274429, -1.821255978, 1.781477937, -0.356563782, 0.319381530} {
		sum = float64((sum + b) * t)
	}
	density := []float32{float32(-0.5 * z * z)}
	kernel.Exp(density, density)
	return float64(sum*float64(density[0])) / (math.Sqrt2 * math.SqrtPi)
}

// source reads a random sequence from its start.
type source struct {
	key  random.Key
	next uint64
}

// uniform returns a number in [0, 1).
func (s *source) uniform() float64 {
	s.next++
	return float64(float64(random.Uint64(s.key, s.next-1)>>11) / (1 << 53))
}

// truncatedNormal returns a normal variable, conditioned on [0, 1]. It uses Marsaglia's polar method. With a mean in
// that interval and a deviation of at most 1, over a quarter of the attempts are accepted.
func (s *source) truncatedNormal(mean, deviation float64) float64 {
	for {
		u, v := float64(2*s.uniform())-1, float64(2*s.uniform())-1
		r := float64(u*u) + float64(v*v)
		if r == 0 || r >= 1 {
			continue
		}
		if x := mean + float64(deviation*u*math.Sqrt(-2*formula.Log(r)/r)); x >= 0 && x <= 1 {
			return x
		}
	}
}
