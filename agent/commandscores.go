package agent

import (
	"math"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/series"
)

// The names of a shared tag's series are in the replicated state, so they are bounded.
const maxSeriesNames, maxSeriesNameBytes = 8, 250

// scores are the metrics of a command that has exited; see Step.metrics and Step.metric_summaries.
type scores struct {
	values    map[string]float64
	summaries map[string]*weirv1.MetricSummary
}

// metricScore is what a command has reported about one metric.
type metricScore struct {
	hasPoint bool
	step     uint64 // the highest training step with a value
	value    float64
	origin   weirv1.MetricOrigin
	extremes series.Extremes
	series   []string
}

// scoreboard reduces the lines of a command's metrics to one score for each name.
type scoreboard map[string]*metricScore

// add records a point. A value at the highest step so far replaces the score, even one of the saved model: the command
// has continued to train or to evaluate.
func (b scoreboard) add(p series.Point) {
	for name, value := range p.Values {
		score := b.find(name)
		if score == nil {
			continue
		}
		score.hasPoint = true
		score.extremes.Add(value)
		if p.Step >= score.step {
			score.step, score.value, score.origin = p.Step, value, weirv1.MetricOrigin_METRIC_ORIGIN_UNSPECIFIED
		}
	}
}

// find returns the score of a metric, which it creates if necessary. It returns nil if there are too many.
func (b scoreboard) find(name string) *metricScore {
	if b[name] == nil && len(b) < maxPoints {
		b[name] = &metricScore{value: math.NaN()}
	}
	return b[name]
}

// annotate applies an annotation. It may name a metric that only an earlier start has reported.
func (b scoreboard) annotate(a *series.Annotation) {
	for name, value := range a.Saved {
		if score := b.find(name); score != nil {
			score.value, score.origin = math.NaN(), weirv1.MetricOrigin_METRIC_ORIGIN_SAVED_MODEL
			if value != nil {
				score.value = *value
			}
		}
	}
	for _, name := range a.OtherWeights { // The output files overrule Trainer, which reports only the model in its memory.
		if score := b.find(name); score != nil {
			score.hasPoint = score.hasPoint || score.isOfSavedModel()
			score.origin = weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS
		}
	}
	for tag, names := range a.Series {
		score := b.find(tag)
		if score == nil {
			continue
		}
		score.series = nil
		for _, name := range names {
			if len(score.series) < maxSeriesNames && len(name) <= maxSeriesNameBytes {
				score.series = append(score.series, name)
			}
		}
	}
}

func (s *metricScore) isOfSavedModel() bool {
	return s.origin == weirv1.MetricOrigin_METRIC_ORIGIN_SAVED_MODEL
}

// addStored includes the stored curves, which also have the points of earlier starts.
func (b scoreboard) addStored(stored *series.Series) {
	for _, name := range stored.Metrics() {
		score := b.find(name)
		if score == nil {
			continue
		}
		last := stored.ColumnPart(name, stored.Count(name)-1, stored.Count(name))
		if !score.isOfSavedModel() && (!score.hasPoint || score.step < last.Steps[0]) {
			score.value = last.Values[0]
		}
		score.hasPoint = true
		score.extremes.Add(stored.Column(name).Values...)
	}
}

// scores returns the scores that fit into the replicated state.
func (b scoreboard) scores() scores {
	result := scores{values: make(map[string]float64, len(b))}
	for name, score := range b {
		if score.hasPoint || score.isOfSavedModel() {
			result.values[name] = score.value
		}
	}
	series.LimitLast(result.values)
	result.summaries = make(map[string]*weirv1.MetricSummary, len(result.values))
	for name, value := range result.values {
		score := b[name]
		score.extremes.Add(value) // The curve of a fork may begin after its saved model.
		lowest, highest := score.extremes.Bounds()
		result.summaries[name] = &weirv1.MetricSummary{Lowest: lowest, Highest: highest, Origin: score.origin, Series: score.series}
	}
	return result
}
