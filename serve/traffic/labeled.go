package traffic

import (
	"fmt"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// minPerClass is the number of labels of each class that both versions need before they are judged. The intervals rest on the
// normal approximation, and labels of only one class show nothing.
const minPerClass = 30

// Labeled holds the requests of a canary's stage that have true labels. Each request is one observation (J18).
type Labeled struct {
	Control, Treatment LabeledSide
}

// LabeledSide holds the labeled requests of one version. Its fields are nil if there are none.
type LabeledSide struct {
	// LogLoss has the losses (x) and the numbers of records (y).
	LogLoss *weirv1.RatioSums
	// Calibration has the predicted (x) and the observed (y) numbers of positive records.
	Calibration *weirv1.RatioSums
}

// AddPair adds one observation to sums, which may be nil, and returns the result.
func AddPair(sums *weirv1.RatioSums, x, y float64) *weirv1.RatioSums {
	if sums == nil {
		sums = new(weirv1.RatioSums)
	}
	sums.Count++
	sums.X += x
	sums.Y += y
	sums.Xx += x * x
	sums.Xy += x * y
	sums.Yy += y * y
	return sums
}

// estimate is a value with the variance of its estimator and the number of observations.
type estimate struct{ value, variance, n float64 }

// logRatio estimates the logarithm of Σx/Σy by the delta method. It is closer to normal than the ratio if few y are positive.
func logRatio(s *weirv1.RatioSums) estimate {
	return estimate{math.Log(s.X / s.Y), max(s.Xx/(s.X*s.X)-2*s.Xy/(s.X*s.Y)+s.Yy/(s.Y*s.Y), 0), float64(s.Count)}
}

// ratio estimates Σx/Σy.
func ratio(s *weirv1.RatioSums) estimate {
	e, value := logRatio(s), s.X/s.Y
	return estimate{value, value * value * e.variance, e.n}
}

// minus returns the difference of two independent estimates.
func (e estimate) minus(other estimate) estimate {
	return estimate{e.value - other.value, e.variance + other.variance, min(e.n, other.n)}
}

func (e estimate) abs() estimate { return estimate{math.Abs(e.value), e.variance, e.n} }

// interval returns a confidence interval that may be checked repeatedly.
func (e estimate) interval() (low, high float64) {
	half := halfWidth(e.n, e.n*e.variance, canaryAlpha)
	return e.value - half, e.value + half
}

// counts returns the numbers of positive and negative labels.
func (s LabeledSide) counts() (positives, negatives uint64) {
	return uint64(s.Calibration.GetY()), uint64(s.LogLoss.GetY() - s.Calibration.GetY())
}

// isEnough reports whether the versions can be judged.
func (l *Labeled) isEnough() bool {
	if l == nil {
		return false
	}
	a, b := l.Control.counts()
	c, d := l.Treatment.counts()
	return min(a, b, c, d) >= minPerClass
}

// NeedsLabels reports whether the canary checks the candidate's predictions against true labels.
func (c Canary) NeedsLabels() bool { return c.Calibration > 0 || c.LogLoss > 0 }

// isLastComparison reports whether the stage with the given share is the last in which the current version gets requests.
func (c Canary) isLastComparison(share uint32) bool {
	return share < FullShare && !slices.ContainsFunc(c.Steps, func(step float64) bool { return Share(step) > share && Share(step) < FullShare })
}

// awaitLabels returns the reason to wait in a stage that has too few labels. Only the last comparison waits for them, because
// a small share may take very long to collect enough.
func awaitLabels(c Canary, s CanaryState) string {
	switch {
	case !c.isLastComparison(s.Share):
		return ""
	case s.Labeled == nil:
		return "its labels have not been read yet"
	}
	positives, negatives := s.Labeled.Treatment.counts()
	return fmt.Sprintf("each version needs %d labels of each class for requests whose window of %s has closed; "+
		"the candidate has %s positive and %s negative ones", minPerClass,
		formatDuration(c.Window.Duration()), humanize.Count(positives), humanize.Count(negatives))
}

// checkCalibration rolls back a candidate whose calibration is significantly outside the limit, and significantly further from 1
// than the current version's. If both are outside, the cause may be the traffic or missing labels, so the canary waits. Promotion
// needs an estimate within the limit, and an interval within twice the limit.
func checkCalibration(c Canary, s CanaryState) (failure, pending string) {
	switch {
	case c.Calibration == 0 || s.Share == FullShare:
		return "", ""
	case !s.Labeled.isEnough():
		return "", awaitLabels(c, s)
	}
	candidate, current := logRatio(s.Labeled.Treatment.Calibration), logRatio(s.Labeled.Control.Calibration)
	low, high := candidate.interval()
	value, low, high := math.Exp(candidate.value), math.Exp(low), math.Exp(high)
	description := fmt.Sprintf("the candidate's calibration is %.3f (%s CI %.3f to %.3f), compared with %.3f for the current version; the limit is %s",
		value, formatPercent(1-canaryAlpha), low, high, math.Exp(current.value), c.calibrationRange())
	isOutside := low > 1+c.Calibration || high < 1-c.Calibration
	further, _ := candidate.abs().minus(current.abs()).interval()
	switch {
	case isOutside && further > 0:
		return fmt.Sprintf("Miscalibrated: %s.", description), ""
	case isOutside:
		return "", description + "; if both versions are outside it, check that every record gets a label"
	case c.isLastComparison(s.Share) && (math.Abs(value-1) > c.Calibration || max(high-1, 1-low) > 2*c.Calibration):
		return "", "it needs more labels, because " + description
	}
	return "", ""
}

// checkLogLoss is like checkCalibration, for the amount by which the candidate's log loss exceeds the current version's.
func checkLogLoss(c Canary, s CanaryState) (failure, pending string) {
	switch {
	case c.LogLoss == 0 || s.Share == FullShare:
		return "", ""
	case !s.Labeled.isEnough():
		return "", awaitLabels(c, s)
	}
	candidate, current := ratio(s.Labeled.Treatment.LogLoss), ratio(s.Labeled.Control.LogLoss)
	excess := candidate.minus(current)
	low, high := excess.interval()
	description := fmt.Sprintf("the candidate's log loss is %.4g, compared with %.4g for the current version (%s CI of the difference %+.3g to %+.3g); "+
		"the limit is %+g", candidate.value, current.value, formatPercent(1-canaryAlpha), low, high, c.LogLoss)
	switch {
	case low > c.LogLoss:
		return fmt.Sprintf("Log loss too high: %s.", description), ""
	case c.isLastComparison(s.Share) && (excess.value > c.LogLoss || high > 2*c.LogLoss):
		return "", "it needs more labels, because " + description
	}
	return "", ""
}

func (c Canary) calibrationRange() string {
	return fmt.Sprintf("%.4g to %.4g", 1-c.Calibration, 1+c.Calibration)
}

func (c Canary) calibrationRule() string { return "calibration from " + c.calibrationRange() }

func (c Canary) logLossRule() string {
	return fmt.Sprintf("log loss at most %g above the current version's", c.LogLoss)
}

// describeCalibration returns the calibration of both versions, as a suffix for the condition.
func (l *Labeled) describeCalibration() string {
	return l.describe(func(s LabeledSide) *weirv1.RatioSums { return s.Calibration })
}

// describeLogLoss returns the log loss of both versions, as a suffix for the condition.
func (l *Labeled) describeLogLoss() string {
	return l.describe(func(s LabeledSide) *weirv1.RatioSums { return s.LogLoss })
}

func (l *Labeled) describe(metric func(LabeledSide) *weirv1.RatioSums) string {
	if !l.isEnough() {
		return " (too few labels so far)"
	}
	return fmt.Sprintf(" (candidate %.4g, current version %.4g)", ratio(metric(l.Treatment)).value, ratio(metric(l.Control)).value)
}
