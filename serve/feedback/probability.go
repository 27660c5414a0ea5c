package feedback

import (
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// minProbability keeps the log loss finite. A float32 cannot get much closer to 1 than this.
const minProbability = 1e-7

// positiveClass returns the class whose calibration evaluate reports by default, or "" unless the version has two classes.
func positiveClass(v *weirv1.VersionPredictions) string {
	switch {
	case len(v.ClassNames) != 2:
		return ""
	case v.FirstIsPositive:
		return v.ClassNames[0]
	}
	return v.ClassNames[1]
}

// probabilityOf returns the predicted probability of the class with the given hash. ok is false unless the version returns
// probabilities for that class and one other.
func (r labeled) probabilityOf(class uint64) (p float64, ok bool) {
	side := slices.Index(r.version.Classes, class)
	if len(r.version.Classes) != 2 || side < 0 || len(r.Scores) != int(r.Records) {
		return 0, false
	}
	p = float64(r.Scores[r.record])
	if side == 0 {
		p = 1 - p
	}
	return max(p, minProbability), p >= 0 && p <= 1
}

// addProbability adds a record to the sums of the log loss and of the calibration of the class positive.
func addProbability(t *weirv1.VersionTotals, r labeled, positive string) {
	class := hashClass(positive)
	predicted, ok := r.probabilityOf(class)
	ofLabel, _ := r.probabilityOf(r.class) // The label is one of the version's classes.
	if !ok {
		return
	}
	t.PositiveClass = positive
	t.Scored++
	t.LogLoss -= math.Log(ofLabel)
	t.Predicted += predicted
	if r.class == class {
		t.Positives++
	}
}

// addProbabilityMetrics sets the log loss and the calibration, as far as they are defined.
func addProbabilityMetrics(m *weirv1.LiveMetrics, t *weirv1.VersionTotals) {
	if t.Scored == 0 {
		return
	}
	m.LogLoss, m.PositiveClass = new(t.LogLoss/float64(t.Scored)), new(t.PositiveClass)
	if t.Positives > 0 {
		m.Calibration = new(t.Predicted / float64(t.Positives))
	}
}

// scoresDiffer reports whether two lists of probabilities belong to different requests. A model of rare events predicts the same
// class for nearly all of them. An imported model may round a retry differently, and earlier releases record no probabilities.
func scoresDiffer(a, b []float32) bool {
	const tolerance = 1e-3 // relative
	return len(a) == len(b) && !slices.EqualFunc(a, b, func(x, y float32) bool { return max(x-y, y-x) <= tolerance*max(x, y) })
}
