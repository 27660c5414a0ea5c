package model

import (
	"cmp"
	"math"

	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/model/evaluation"
)

// regressionLossOf returns the metric that matches the loss of trees, if it is not the RMSE.
func regressionLossOf(spec Spec) evaluation.Loss {
	switch spec.Loss {
	case boost.Poisson:
		return evaluation.Loss{Metric: evaluation.PoissonDeviance}
	case boost.Tweedie:
		return evaluation.Loss{Metric: evaluation.TweedieDeviance, VariancePower: cmp.Or(spec.Trees.VariancePower, boost.DefaultVariancePower)}
	case boost.Quantile:
		return evaluation.Loss{Metric: evaluation.PinballLoss, Quantile: cmp.Or(spec.Trees.Quantile, 0.5)}
	}
	return evaluation.Loss{}
}

// RegressionLoss returns the main metric of a model with the poisson, tweedie or quantile loss, and otherwise the zero value.
func (m *Model) RegressionLoss() evaluation.Loss { return m.regressionLoss }

// WithRegressionLoss returns a variant of m that is evaluated by l, which is the RegressionLoss of the model that m is
// compared with.
func (m *Model) WithRegressionLoss(l evaluation.Loss) *Model {
	adapted := *m
	adapted.regressionLoss = l
	return &adapted
}

// addRegressionLosses adds the RegressionLoss of a batch, given its normalized predictions.
func (e *Evaluation) addRegressionLosses(b Batch, outputs []float32) {
	m := e.model
	if m.regressionLoss.Metric == "" || m.target == nil {
		return
	}
	for r, target := range b.Targets {
		label, loss := float64(m.denormalize(target)), 0.0
		if math.Abs(label) < 1e-6*math.Abs(float64(m.target.Offset)) {
			label = 0 // Normalization may have rounded a count of 0 to a negative number.
		}
		if weight := float64(b.weight(r)); weight > 0 {
			loss = m.regressionLoss.Of(label, float64(m.denormalize(outputs[r])))
			e.regressionLoss += float64(weight * loss)
		}
		if o := e.outcomes; o != nil && o.metric == m.regressionLoss.Metric {
			o.values = append(o.values, loss)
		}
	}
}
