package boost

import (
	"cmp"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

const (
	// fixedOne is the largest fixed-point gradient or Hessian. The sum over 2³¹ rows fits in an int64.
	fixedOne = 1 << 30
	// poissonDamping inflates the Hessian, because a Newton step overshoots where the predicted mean is too small. It is
	// about e^0.7, which LightGBM uses.
	poissonDamping = 2
	// maxLogStep bounds the Newton step of a leaf whose scores are logarithms, where the Hessian can vanish.
	maxLogStep = 10
	// maxLogMean keeps a mean finite.
	maxLogMean = 80
	// blockRows is the number of rows whose intermediate results stay in the cache.
	blockRows = 1024
)

// gradient is the fixed-point gradient and Hessian of one row, multiplied by its weight.
type gradient struct{ g, h int32 }

// objective is a loss, with the scales that it takes from the training labels.
type objective struct {
	loss     string
	outputs  int
	quantile float64
	power    float64   // the power parameter of the Tweedie loss
	base     []float64 // the best constant scores
	// maxG and maxH are the largest gradient and Hessian of a row with the weight 1. Larger ones are clamped.
	maxG, maxH            float64
	maxWeight, meanWeight float64
	maxStep               float64
	labelRange            float64
	lossUnit              float64 // the order of magnitude of the largest loss of a row
}

func newObjective(c Config, l labelSummary, rows int, sample Rows) objective {
	mean := l.sum / l.weight
	o := objective{
		loss: c.Loss, outputs: c.outputs(), maxG: 1, maxH: 1, maxWeight: l.maxWeight, meanWeight: l.weight / float64(rows),
		maxStep: math.MaxFloat32, labelRange: cmp.Or(l.high-l.low, 1), lossUnit: 1,
	}
	switch c.Loss {
	case CrossEntropy:
		o.maxStep = maxLogStep
		for _, w := range l.classWeights {
			o.base = append(o.base, logarithm(max(w/l.weight, 1e-10)))
		}
		if c.Classes == 2 {
			o.base = []float64{o.base[1] - o.base[0]}
		}
	case MSE:
		o.base = []float64{mean}
		o.maxG = 2 * o.labelRange
		o.lossUnit = o.labelRange * o.labelRange
	case Poisson:
		high := cmp.Or(l.high, 1)
		o.base = []float64{logarithm(max(l.sum/l.exposure, 1e-30))}
		o.maxStep = maxLogStep
		o.maxG, o.maxH, o.lossUnit = 2*high, 2*high*poissonDamping, high
	case Tweedie:
		o.power = cmp.Or(c.VariancePower, DefaultVariancePower)
		o.base = []float64{logarithm(max(l.sum/l.exposure, 1e-30))}
		o.maxStep = maxLogStep
		o.lossUnit = cmp.Or(l.high, 1) * exponential((1-o.power)*logarithm(max(cmp.Or(mean, 1), 1e-30)))
		o.maxG = tweedieHeadroom * o.lossUnit
		o.maxH = tweedieHeadroom * o.lossUnit
	case Quantile:
		o.quantile, o.lossUnit = cmp.Or(c.Quantile, 0.5), o.labelRange
		o.base = []float64{labelQuantile(sample, o.quantile)}
	}
	return o
}

func logarithm(x float64) float64 {
	v := []float32{float32(x)}
	kernel.Log(v, v)
	return float64(v[0])
}

func exponential(x float64) float64 {
	v := []float32{float32(x)}
	kernel.Exp(v, v)
	return float64(v[0])
}

// labelQuantile returns the weighted quantile q of the labels.
func labelQuantile(rows Rows, q float64) float64 {
	order, total := make([]int, rows.Len()), 0.0
	for i := range order {
		order[i] = i
		total += float64(rows.weight(i))
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(rows.Labels[a], rows.Labels[b]) })
	label, below := 0.0, 0.0
	for _, i := range order {
		label = float64(rows.Labels[i])
		below += float64(rows.weight(i))
		if below >= q*total {
			break
		}
	}
	return label
}

// units returns the values of a fixed-point gradient and Hessian of 1.
func (o *objective) units() (g, h float64) {
	return o.maxG * o.maxWeight / fixedOne, o.maxH * o.maxWeight / fixedOne
}

// predict returns the probabilities or means for row-major scores, in buffer. It applies only if hasLink.
func (o *objective) predict(buffer []float32, scores []float64) []float32 {
	p := buffer[:len(scores)]
	for i, s := range scores {
		p[i] = float32(s)
	}
	switch {
	case o.loss == Poisson:
		for i := range p {
			p[i] = min(p[i], maxLogMean)
		}
		kernel.Exp(p, p)
	case o.outputs == 1:
		kernel.Sigmoid(p, p)
	default:
		kernel.Softmax(p, p, len(p)/o.outputs, o.outputs)
	}
	return p
}

// gradients computes the gradients of one block of rows for one output. p is the result of predict, if it applies.
func (o *objective) gradients(dst []gradient, output int, scores []float64, p, labels, weights []float32) {
	unitG, unitH := o.units()
	perG, perH := 1/unitG, 1/unitH
	// The Hessian is rounded up, so that a bin whose sum is zero has no row with a nonzero weight.
	fixed := func(i int, g, h float64) gradient {
		w := float64(weights[i])
		return gradient{int32(clamp(g*w*perG, fixedOne)), int32(clamp(h*w*perH, fixedOne)) + int32(one(w > 0))}
	}
	switch {
	case o.loss == MSE:
		for i, y := range labels {
			dst[i] = fixed(i, scores[i]-float64(y), 1)
		}
	case o.loss == Quantile:
		for i, y := range labels {
			dst[i] = fixed(i, float64(one(scores[i] >= float64(y)))-o.quantile, 1)
		}
	case o.loss == Poisson:
		for i, y := range labels {
			dst[i] = fixed(i, float64(p[i])-float64(y), float64(p[i])*poissonDamping)
		}
	case o.loss == Tweedie:
		var buffers [2][blockRows]float32
		meanA := powers(&buffers[0], scores, 1-o.power)
		meanB := powers(&buffers[1], scores, 2-o.power)
		for i, y := range labels {
			a, b := float64(float64(y)*float64(meanA[i])), float64(meanB[i])
			dst[i] = fixed(i, b-a, float64((2-o.power)*b)+float64((o.power-1)*a))
		}
	default:
		// All classes move at once, which the factor K/(K-1) accounts for (Friedman 2001, algorithm 6).
		class, factor := float32(1), 1.0
		if o.outputs > 1 {
			class = float32(output)
			factor = float64(o.outputs) / float64(o.outputs-1)
		}
		for i, y := range labels {
			q := float64(p[i*o.outputs+output])
			dst[i] = fixed(i, q-float64(one(y == class)), factor*q*(1-q))
		}
	}
}

// hasLink reports whether gradients needs the result of predict.
func (o *objective) hasLink() bool { return o.loss == CrossEntropy || o.loss == Poisson }

// losses writes the loss of each row of a block to dst. It overwrites buffer, which has one element per score.
func (o *objective) losses(dst []float64, buffer []float32, scores []float64, labels []float32) {
	const tiny = 1e-15
	switch o.loss {
	case MSE:
		for i, y := range labels {
			d := scores[i] - float64(y)
			dst[i] = d * d
		}
	case Quantile:
		for i, y := range labels {
			d := float64(y) - scores[i]
			dst[i] = max(o.quantile*d, (o.quantile-1)*d)
		}
	case Poisson: // half the deviance
		for i, y := range labels {
			buffer[i] = max(y, tiny)
		}
		kernel.Log(buffer[:len(labels)], buffer[:len(labels)])
		for i, y := range labels {
			dst[i] = float64(float64(y)*(float64(buffer[i])-scores[i])) - float64(y)
		}
		for i, mean := range o.predict(buffer, scores) {
			dst[i] += float64(mean)
		}
	case Tweedie:
		o.tweedieLosses(dst, buffer, scores, labels)
	case CrossEntropy:
		p := o.predict(buffer, scores)
		for i, y := range labels {
			switch {
			case o.outputs > 1:
				p[i] = p[i*o.outputs+int(y)]
			case y == 0:
				p[i] = 1 - p[i]
			}
			p[i] = max(p[i], tiny)
		}
		p = p[:len(labels)]
		kernel.Log(p, p)
		for i, x := range p {
			dst[i] = -float64(x)
		}
	}
}

// lossSum is a weighted sum of losses in fixed point, and thus independent of the order of the rows. The loss takes two
// words, so that neither one outlier nor a small loss exhausts its range.
type lossSum struct{ high, low, weight int64 }

func (s *lossSum) add(o *objective, loss float64, weight float32) {
	w := clamp(float64(weight)/o.maxWeight, 1<<10)
	fixed := int64(clamp(loss/o.lossUnit*w*(1<<48), 1<<62))
	s.high += fixed >> 31
	s.low += fixed & (1<<31 - 1)
	s.weight += int64(w * fixedOne)
}

// mean returns the mean loss in units of objective.lossUnit, or -1 if the rows have no weight.
func (s lossSum) mean() float32 {
	if s.weight <= 0 {
		return -1
	}
	total := float64(float64(s.high)*(1<<31)) + float64(s.low)
	return float32(max(0, total/(1<<48)/(float64(s.weight)/fixedOne)))
}

// squares sums the squared gradients of some rows in two words, and their Hessians.
type squares struct{ high, low, h int64 }

func (s *squares) add(gradients []gradient) {
	high, low, h := s.high, s.low, s.h
	for _, x := range gradients {
		square := int64(x.g) * int64(x.g)
		high, low, h = high+square>>30, low+square&(1<<30-1), h+int64(x.h)
	}
	*s = squares{high, low, h}
}

// variance returns the squared gradient per unit of Hessian.
func (s squares) variance() float64 {
	return (float64(float64(s.high)*(1<<30)) + float64(s.low)) / float64(max(s.h, 1))
}

// clamp is faster than min and max, which must handle NaN and signed zeros.
func clamp(x, limit float64) float64 {
	if x > limit {
		return limit
	}
	if x < -limit {
		return -limit
	}
	return x
}

// one returns 1 if b is true, and 0 otherwise. It compiles to an instruction without a branch.
func one(b bool) int {
	if b {
		return 1
	}
	return 0
}
