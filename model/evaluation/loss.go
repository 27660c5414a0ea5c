package evaluation

import (
	"math"

	"github.com/weir-ml/weir/internal/text/formula"
)

// The metrics of a Loss.
const (
	PinballLoss     = "pinball_loss"
	PoissonDeviance = "poisson_deviance"
	TweedieDeviance = "tweedie_deviance"
)

// Loss is the main metric of a regression model that is not trained on the squared error. The RMSE would misjudge such
// a model: a good estimate of a high quantile is far from most labels. The zero value leaves the RMSE as the main
// metric.
type Loss struct {
	// Metric is PinballLoss, PoissonDeviance, TweedieDeviance or empty.
	Metric string
	// Quantile is the level of PinballLoss.
	Quantile float64
	// VariancePower is the power of TweedieDeviance, in (1, 2).
	VariancePower float64
}

// Of returns the loss of one record, whose weighted mean is the metric. It is NaN where a deviance is
// undefined: for a negative label, and for a prediction that is not positive, unless both are 0.
func (l Loss) Of(label, prediction float64) float64 {
	residual := label - prediction
	switch {
	case l.Metric == PinballLoss:
		return max(float64(l.Quantile*residual), float64((l.Quantile-1)*residual))
	case label == 0 && prediction == 0:
		return 0
	case label < 0 || prediction <= 0:
		return math.NaN()
	case l.Metric == TweedieDeviance:
		a, b := 1-l.VariancePower, 2-l.VariancePower
		return 2 * (formula.Pow(label, b)/(a*b) - label*formula.Pow(prediction, a)/a + formula.Pow(prediction, b)/b)
	case label == 0:
		return 2 * prediction
	}
	return 2 * (float64(label*formula.Log(label/prediction)) - residual)
}

// meanLoss returns the metric of r.Loss. ok is false if there is none, or if it is undefined.
func (r *Records) meanLoss() (value float64, ok bool) {
	if r.Loss.Metric == "" {
		return 0, false
	}
	var loss mean
	for i, record := range r.list {
		loss.add(r.Loss.Of(record.Target, r.scores[i]), record.Weight)
	}
	return loss.value(), !math.IsNaN(loss.sum)
}

// bestConstant returns the number that minimizes the main metric of a regression.
func (r *Records) bestConstant() float64 {
	if r.Loss.Metric != PinballLoss {
		center, _ := r.meanTarget()
		return center
	}
	sorted := r.sortedBy(func(i int) float64 { return r.list[i].Target })
	total := 0.0
	for _, x := range sorted {
		total += x.weight
	}
	return quantiles(sorted, total, r.Loss.Quantile)[0].Value
}
