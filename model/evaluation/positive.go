package evaluation

import "slices"

// DependsOnPositive reports whether a metric changes if the other of two classes is the positive one.
func DependsOnPositive(metric string) bool {
	return slices.Contains([]string{"precision", "recall", "f1", "average_precision", "ndcg", "calibration"}, metric)
}

// Calibration returns the mean probability of the second of two classes, divided by its frequency.
func (r *Records) Calibration() (calibration float64, defined bool) {
	var predicted, actual mean
	for i, record := range r.list {
		predicted.add(r.scores[i], record.Weight)
		actual.add(float64(record.Label), record.Weight)
	}
	return ratio(predicted.sum, actual.sum), actual.sum > 0
}
