package boost

import "github.com/weir-ml/weir/internal/kernel"

// With the variance power p, half the Tweedie deviance of the label y and the mean μ = e^score is
//
//	y^(2-p) / ((1-p)(2-p)) - y μ^(1-p) / (1-p) + μ^(2-p) / (2-p)

const (
	// DefaultVariancePower is the default of Params.VariancePower.
	DefaultVariancePower = 1.5
	// tweedieHeadroom is the largest gradient, as a multiple of the gradient of the largest label when the prediction is
	// the mean of all labels.
	tweedieHeadroom = 32
)

// powers returns the means of at most blockRows scores, raised to an exponent.
func powers(buffer *[blockRows]float32, scores []float64, exponent float64) []float32 {
	p := buffer[:len(scores)]
	for i, s := range scores {
		p[i] = float32(clamp(s*exponent, maxLogMean))
	}
	kernel.Exp(p, p)
	return p
}

// tweedieLosses is objective.losses for Tweedie.
func (o *objective) tweedieLosses(dst []float64, buffer []float32, scores []float64, labels []float32) {
	a, b, logs := 1-o.power, 2-o.power, buffer[:len(labels)]
	for i, y := range labels {
		logs[i] = max(y, 1e-30)
	}
	kernel.Log(logs, logs)
	for i, x := range logs {
		dst[i] = float64(x)
	}
	var buffers [3][blockRows]float32
	labelA := powers(&buffers[0], dst, a)
	meanA := powers(&buffers[1], scores, a)
	meanB := powers(&buffers[2], scores, b)
	for i, y := range labels {
		dst[i] = float64(y)*(float64(labelA[i])/b-float64(meanA[i]))/a + float64(meanB[i])/b
	}
}
