package model

import "math"

const (
	// minDominated is the minimum number of records for which an evaluation reports a dominant record. With 20 normally
	// distributed errors, the chance that one causes over half of the squared error is under 1%.
	minDominated = 20
	// minDominantLogLoss keeps the only mistake of a good classifier from being reported: the true class must have a
	// probability below 1 in 22,000.
	minDominantLogLoss = 10
)

// Dominance describes a record that causes more than half of the loss of an evaluation.
type Dominance struct {
	Record  int     // index in the dataset
	Share   float64 // the record's share of the summed squared error or log loss
	Metric  string  // rmse or log_loss
	Without float64 // the metric without this record
}

// findWorst looks for the largest loss in a batch that is not yet counted. A ranking loss is not defined per record.
func (e *Evaluation) findWorst(b Batch, outputs []float32) {
	if e.model.loss.RanksOnly() {
		return
	}
	width := len(outputs) / b.Rows
	gradient := make([]float32, width)
	for r := range b.Rows {
		row, loss := outputs[r*width:(r+1)*width], 0.0
		if e.model.loss.metrics == regressionMetrics {
			loss = squaredErrors(row, b.Targets[r:r+1], gradient)
		} else if predicted, _ := predictClass(row); predicted != int(b.Labels[r]) { // The loss of a correct prediction is too small to matter.
			loss = logLosses(row, b.Labels[r:r+1], gradient)
		}
		if weight := float64(b.weight(r)); loss*weight > e.worstLoss {
			e.worst, e.worstLoss, e.worstWeight = e.records+r, loss*weight, weight
		}
	}
}

// Dominant returns the record that causes more than half of the loss, if there is one.
func (e *Evaluation) Dominant() (d Dominance, found bool) {
	if e.records < minDominated || !(2*e.worstLoss > e.loss) || e.worstWeight == e.weight {
		return d, false
	}
	meanOtherLoss := max(e.loss-e.worstLoss, 0) / (e.weight - e.worstWeight)
	d = Dominance{Record: e.worst, Share: e.worstLoss / e.loss, Metric: LogLoss, Without: meanOtherLoss}
	if e.model.loss.metrics == regressionMetrics {
		d.Metric, d.Without = RMSE, math.Sqrt(meanOtherLoss)/float64(e.model.target.Scale)
		return d, true
	}
	return d, e.worstLoss/e.worstWeight >= minDominantLogLoss
}
