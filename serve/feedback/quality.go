package feedback

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

// labeled is a prediction with its true label. The metrics in this file need individual records, so they cover only the
// requests that a join still holds.
type labeled struct {
	prediction
	record uint32
	class  uint64 // hash of the label
	// labelTime is in Unix µs.
	labelTime uint64
	loss      float64
}

// addClassMetrics sets the precision and recall of each class, and the AUC of a model with two classes.
func addClassMetrics(m *weirv1.LiveMetrics, records []labeled) {
	type counts struct{ labeled, predicted, correct uint64 }
	byClass := make(map[uint64]counts)
	var version *weirv1.VersionPredictions
	var scores [2][]float32
	for _, r := range records {
		if len(r.version.ClassNames) == 0 { // An earlier release made the prediction, or the classes are too many.
			continue
		}
		version = r.version
		actual := byClass[r.class]
		actual.labeled++
		if r.loss == 0 {
			actual.correct++
		}
		byClass[r.class] = actual
		predicted := byClass[r.Values[r.record]]
		predicted.predicted++
		byClass[r.Values[r.record]] = predicted
		if side := slices.Index(version.Classes, r.class); len(version.Classes) == 2 && side >= 0 && len(r.Scores) == int(r.Records) {
			scores[side] = append(scores[side], r.Scores[r.record])
		}
	}
	for _, name := range version.GetClassNames() {
		c := byClass[hashClass(name)]
		m.Classes = append(m.Classes, &weirv1.LiveClass{
			Name: name, Records: c.labeled, Precision: share(c.correct, c.predicted), Recall: share(c.correct, c.labeled),
		})
	}
	if len(scores[0]) > 0 && len(scores[1]) > 0 {
		m.Auc = new(model.AUC(scores[0], scores[1]))
	}
}

// share returns part/whole, or nil if whole is 0.
func share(part, whole uint64) *float64 {
	if whole == 0 {
		return nil
	}
	return new(float64(part) / float64(whole))
}

// metricsOfRecords returns all metrics of some records of one version. Their calibration describes the class positive.
func metricsOfRecords(records []labeled, positive string) *weirv1.LiveMetrics {
	var t weirv1.VersionTotals
	for _, r := range records {
		t.Classifier = r.version.Classifier
		addRecord(&t, r, positive)
	}
	m := metricsOf(&t)
	addClassMetrics(m, records)
	return m
}

// historyPeriod returns the length of each period in a history that runs from first to now. A history has at most 72
// periods.
func historyPeriod(first uint64, now time.Time) time.Duration {
	for _, period := range []time.Duration{time.Minute, 10 * time.Minute, time.Hour, 6 * time.Hour} {
		if age(first, now) < 71*period {
			return period
		}
	}
	return 24 * time.Hour
}

// historyOf returns the metrics of a version's records by the period of their prediction, oldest first.
func historyOf(records []labeled, period time.Duration, positive string) (history []*weirv1.LivePeriod) {
	byStart := make(map[int64][]labeled)
	for _, r := range records {
		start := time.UnixMicro(int64(r.Time)).Truncate(period).Unix()
		byStart[start] = append(byStart[start], r)
	}
	for _, start := range slices.Sorted(maps.Keys(byStart)) {
		history = append(history, &weirv1.LivePeriod{Start: uint64(start), Metrics: metricsOfRecords(byStart[start], positive)})
	}
	return history
}

func selectRecords(records []labeled, selected func(labeled) bool) []labeled {
	return slices.DeleteFunc(slices.Clone(records), func(r labeled) bool { return !selected(r) })
}

const (
	// Confidence intervals are 95% intervals from the normal approximation. They require at least minCompared records per
	// version.
	normalQuantile = 1.96
	minCompared    = 30
)

// compareVersions compares the versions of a rollout. For a shadow rollout, it uses the records that both versions have
// predicted. Otherwise it uses the records of the period in which the candidate has had its share. It returns nil if either
// version has no such records.
func compareVersions(current, candidate []labeled, rollout *weirv1.Trial) *weirv1.LiveComparison {
	since := uint64(max(cmp.Or(rollout.GetShareAt(), rollout.GetStartedAt()).AsTime().UnixMicro(), 0))
	var differences []float64
	if rollout.GetShadow() {
		current, candidate, differences = pair(current, candidate)
	} else {
		isInPeriod := func(r labeled) bool { return r.Time >= since && !r.Shadow }
		current, candidate = selectRecords(current, isInPeriod), selectRecords(candidate, isInPeriod)
	}
	if len(current) == 0 || len(candidate) == 0 || current[0].version.Classifier != candidate[0].version.Classifier {
		return nil
	}
	positive := positiveClass(candidate[0].version)
	c := &weirv1.LiveComparison{Paired: rollout.GetShadow(), Current: metricsOfRecords(current, positive), Candidate: metricsOfRecords(candidate, positive)}
	c.Metric, c.Difference = "mae", c.Candidate.GetMae()-c.Current.GetMae()
	// The prior adds one hypothetical error in each direction. Without it, versions that have never differed would get an
	// interval of zero width.
	var prior float64
	if current[0].version.Classifier {
		c.Metric, c.Difference, prior = "accuracy", c.Candidate.GetAccuracy()-c.Current.GetAccuracy(), 2
	}
	if min(len(current), len(candidate)) >= minCompared {
		variance := varianceOfMean(lossesOf(current), prior/2) + varianceOfMean(lossesOf(candidate), prior/2)
		if c.Paired {
			variance = varianceOfMean(differences, prior)
		}
		half := float64(normalQuantile * math.Sqrt(variance))
		c.Low, c.High = new(c.Difference-half), new(c.Difference+half)
	}
	return c
}

// pair returns the records that both lists have, in the same order, with the differences of their losses.
func pair(current, candidate []labeled) (first, second []labeled, differences []float64) {
	type recordID struct {
		request uint64
		record  uint32
	}
	byID := make(map[recordID]labeled, len(candidate))
	for _, r := range candidate {
		byID[recordID{r.Id, r.record}] = r
	}
	for _, r := range current {
		if other, found := byID[recordID{r.Id, r.record}]; found {
			first = append(first, r)
			second = append(second, other)
			differences = append(differences, other.loss-r.loss)
		}
	}
	return first, second, differences
}

func lossesOf(records []labeled) []float64 {
	losses := make([]float64, len(records))
	for i, r := range records {
		losses[i] = r.loss
	}
	return losses
}

// varianceOfMean estimates the variance of the mean of at least two values, with prior added to their squared deviations.
func varianceOfMean(values []float64, prior float64) float64 {
	n, mean, squares := float64(len(values)), 0.0, prior
	for _, x := range values {
		mean += x / n
	}
	for _, x := range values {
		squares += float64((x - mean) * (x - mean))
	}
	return squares / (n - 1) / n
}
