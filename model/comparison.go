package model

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/model/internal/stats"
)

// Metrics by which two models can be compared. Evaluation.Metrics defines them.
const (
	Accuracy = "accuracy"
	LogLoss  = "log_loss"
	AreaROC  = "auc"
	GroupROC = "group_auc"
	RMSE     = "rmse"
)

// comparisonMetrics returns the metrics by which the model can be compared. The first is closest to its training
// objective.
func (m *Model) comparisonMetrics() []string {
	hasGroups := m.classes == 2 && (m.group >= 0 || m.hasGroups)
	switch {
	case m.tasks != nil, m.ownLoss:
		return []string{TotalLoss}
	case m.loss.metrics == regressionMetrics && m.regressionLoss.Metric != "":
		return []string{m.regressionLoss.Metric, RMSE}
	case m.loss.metrics == regressionMetrics:
		return []string{RMSE}
	case m.loss.RanksOnly() && hasGroups:
		return []string{GroupROC, AreaROC}
	case m.loss.RanksOnly():
		return []string{AreaROC}
	case hasGroups:
		return []string{LogLoss, Accuracy, AreaROC, GroupROC}
	case m.classes <= maxAUCClasses:
		return []string{LogLoss, Accuracy, AreaROC}
	}
	return []string{LogLoss, Accuracy}
}

// ForData returns the model for evaluation on a dataset with the given schema, whose groups need not be those of the
// training data.
func (m *Model) ForData(s Schema) *Model {
	adapted := *m
	adapted.hasGroups = s.Group != ""
	return &adapted
}

// MainMetric returns the default metric for comparing and selecting models. It is the most informative one: AUC ignores
// miscalibration, and accuracy ignores confidence.
func (m *Model) MainMetric() string { return m.comparisonMetrics()[0] }

// LowerIsBetter reports whether lower values of a metric are better.
func LowerIsBetter(metric string) bool { return evaluation.LowerIsBetter(metric) }

// outcomes holds the per-record results that a paired comparison needs.
type outcomes struct {
	metric  string
	labels  []int32
	values  []float64 // correctness, loss or squared error, depending on the metric
	scores  []float32 // like Evaluation.scores, but in record order
	groups  []uint64
	weights []float64 // nil without weights
	dropped int       // see dropWeightless
}

// CompareBy makes the evaluation retain what Compare needs for a metric. Call it before Add. It fails if the metric
// does not apply to the model.
func (e *Evaluation) CompareBy(metric string) error {
	if available := e.model.comparisonMetrics(); !slices.Contains(available, metric) {
		return fmt.Errorf("metric %s does not apply to this type of model (available: %s)", metric, strings.Join(available, ", "))
	}
	e.outcomes = &outcomes{metric: metric}
	return nil
}

// addOutcomes records the results of a batch, given the outputs of the last layer.
func (e *Evaluation) addOutcomes(b Batch, outputs []float32) {
	o, width := e.outcomes, len(outputs)/b.Rows
	o.labels = append(o.labels, b.Labels...)
	for _, weight := range b.Weights {
		o.weights = append(o.weights, float64(weight))
	}
	if o.metric == GroupROC {
		o.groups = append(o.groups, b.Groups...)
	}
	gradient := make([]float32, width)
	for r := range b.Rows {
		row := outputs[r*width : (r+1)*width]
		switch o.metric {
		case Accuracy:
			correct := 0.0
			if e.classes[r] == b.Labels[r] {
				correct = 1
			}
			o.values = append(o.values, correct)
		case LogLoss:
			o.values = append(o.values, logLosses(row, b.Labels[r:r+1], gradient))
		case RMSE:
			residual := float64(row[0]-b.Targets[r]) / float64(e.model.target.Scale)
			o.values = append(o.values, float64(residual*residual))
		case AreaROC, GroupROC:
			if len(e.scores) == 1 {
				_, margin := predictClass(row)
				o.scores = append(o.scores, margin)
			}
		}
	}
	if o.metric == AreaROC && len(e.scores) > 1 {
		start := len(o.scores)
		o.scores = append(o.scores, outputs...)
		kernel.Softmax(o.scores[start:], outputs, b.Rows, width)
	}
}

// dropWeightless removes the records with the weight 0, which would narrow the interval. It returns how many it has
// removed so far.
func (o *outcomes) dropWeightless() int {
	o.labels, o.values = keepWeighted(o.labels, o.weights), keepWeighted(o.values, o.weights)
	o.scores, o.groups = keepWeighted(o.scores, o.weights), keepWeighted(o.groups, o.weights)
	records := len(o.weights)
	o.weights = keepWeighted(o.weights, o.weights)
	o.dropped += records - len(o.weights)
	return o.dropped
}

// keepWeighted removes the values of records with weight 0 from a column. The column has the same number of values,
// possibly zero, for each record.
func keepWeighted[T any](column []T, weights []float64) []T {
	if !slices.Contains(weights, 0) {
		return column
	}
	kept, width := column[:0], len(column)/len(weights)
	for r, weight := range weights {
		if weight != 0 {
			kept = append(kept, column[r*width:][:width]...)
		}
	}
	return kept
}

// Comparison is the amount by which one model is better than another on the same records, in the units of the metric.
// It is negative if the model is worse.
type Comparison struct {
	Difference float64
	// Low and High are the confidence interval of the difference.
	Low, High float64
}

// minCompared is the minimum number of records, or of groups, for a meaningful interval.
const minCompared = 10

// Compare compares e's model with other's. Both evaluations must have called CompareBy with the same metric, and have
// added the same records in the same order. The confidence interval is paired, so records that are hard for both models
// do not widen it:
//
//	accuracy   Agresti & Min 2005: adds half a record to each cell, for models that rarely disagree
//	log_loss   Student's t on the differences of the losses; likewise pinball_loss and the deviances
//	rmse       Student's t on the squared errors, scaled by the delta method
//	auc        DeLong et al. 1988, with Welch's degrees of freedom; for the mean over classes if multiclass
//	group_auc  Student's t on the groups, weighted by their sizes
//
// With weights, each of these methods is linearized, so that a few heavily weighted records widen the interval as they
// should.
//
// The measured coverage of a 95% interval is 91% to 100%. It is lowest when a few records cause most of the loss.
func (e *Evaluation) Compare(other *Evaluation, confidence float64) (Comparison, error) {
	metric := e.outcomes.metric
	score, hasScore := e.Metrics()[metric]
	otherScore, hasOtherScore := other.Metrics()[metric] // Metrics also sorts the scores.
	if !hasScore || !hasOtherScore {
		if metric == evaluation.PoissonDeviance || metric == evaluation.TweedieDeviance {
			return Comparison{}, fmt.Errorf("%s is undefined, because a label is negative or a prediction is not positive; set 'metric: rmse'", metric)
		}
		return Comparison{}, fmt.Errorf("%s is undefined on these records; choose another metric, or use records that cover all classes", metric)
	}
	if !slices.Equal(e.outcomes.weights, other.outcomes.weights) {
		return Comparison{}, errors.New("the models were scored with different weights; compare them on a set of a split step")
	}
	records := e.records - e.outcomes.dropWeightless()
	other.outcomes.dropWeightless()
	c := Comparison{Difference: score - otherScore}
	if LowerIsBetter(metric) {
		c.Difference = otherScore - score
	}
	if records < minCompared {
		return c, fmt.Errorf("%d records are too few to compare models; at least %d are required", records, minCompared)
	}
	var center, stdErr, degreesOfFreedom float64
	if metric == Accuracy {
		center, stdErr = stats.CompareAccuracy(e.outcomes.values, other.outcomes.values, e.outcomes.weights)
		degreesOfFreedom = math.Inf(1)
	} else {
		samples, err := e.samples(other, score, otherScore)
		if err != nil {
			return c, err
		}
		center = c.Difference
		if stdErr, degreesOfFreedom, err = stats.StandardError(samples); err != nil {
			return c, err
		}
	}
	margin := float64(stats.StudentQuantile(confidence, degreesOfFreedom) * stdErr)
	c.Low = min(center-margin, c.Difference)
	c.High = max(center+margin, c.Difference)
	return c, nil
}

// samples returns samples whose summed means have the same variance as the difference of the metrics. There is one
// sample, or one per class for AUC.
func (e *Evaluation) samples(other *Evaluation, score, otherScore float64) ([][]float64, error) {
	a, b := e.outcomes, other.outcomes
	switch a.metric {
	case GroupROC:
		return e.groupSamples(other)
	case AreaROC:
		samples := make([][]float64, e.model.classes)
		ours, theirs := e.placements(), other.placements()
		weights := make([][]float64, e.model.classes)
		for i, label := range a.labels {
			samples[label] = append(samples[label], ours[i]-theirs[i])
			if a.weights != nil {
				weights[label] = append(weights[label], a.weights[i])
			}
		}
		for class := 0; a.weights != nil && class < len(samples); class++ {
			stats.Linearize(samples[class], weights[class])
		}
		return samples, nil
	}
	scaleA, scaleB := 1.0, 1.0
	if a.metric == RMSE {
		scaleA = max(2*score, math.SmallestNonzeroFloat32)
		scaleB = max(2*otherScore, math.SmallestNonzeroFloat32)
	}
	sample := make([]float64, len(a.values))
	for i := range sample {
		sample[i] = a.values[i]/scaleA - b.values[i]/scaleB
	}
	if a.weights != nil {
		stats.Linearize(sample, a.weights)
	}
	return [][]float64{sample}, nil
}

// placements returns DeLong's placement value of each record: the fraction of records of the opposite class that are
// ranked correctly against it, with ties counting half. For several classes, it is the record's contribution to the
// mean AUC. Metrics must have sorted the scores.
func (e *Evaluation) placements() []float64 {
	o, classes := e.outcomes, len(e.scores)
	parts := make([]float64, len(o.labels))
	below := func(c, side int, score float32) float64 { return stats.FractionBelow(e.scores[c][side], score) }
	size := func(c, side int) float64 { return float64(len(e.scores[c][side])) }
	if e.weighted != nil {
		below = func(c, side int, score float32) float64 { return e.weighted[c][side].FractionBelow(score) }
		size = func(c, side int) float64 { return e.weighted[c][side].Total() }
	}
	for c := range classes {
		for i, label := range o.labels {
			score := o.scores[i*classes+c]
			if (classes == 1 && label == 1) || (classes > 1 && int(label) == c) { // A single score belongs to the second class.
				parts[i] += below(c, 0, score) / float64(classes)
				continue
			}
			part := 1 - below(c, 1, score)
			if classes > 1 { // A negative of class c shares its weight with the records of all other classes.
				part = part / float64(classes) * size(int(label), 1) / size(c, 0)
			}
			parts[i] += part
		}
	}
	return parts
}

// groupSamples returns one value per group that has both classes: the deviation of its AUC difference from the mean,
// weighted by its size. The groups are those of e's model.
func (e *Evaluation) groupSamples(other *Evaluation) ([][]float64, error) {
	a, b := e.outcomes, other.outcomes
	if (e.model.group < 0 || other.model.group < 0) && !stats.IsSamePartition(a.groups, b.groups) {
		return nil, errors.New("the 'group' of one model differs from the 'group' of the data, so their group_auc is not comparable; choose another metric")
	}
	aucs := func(o *outcomes) (aucs, sizes []float64) {
		records := make([]stats.GroupedScore, len(a.groups))
		for i, group := range a.groups {
			records[i] = (stats.GroupedScore{Group: group, Class: o.labels[i], Score: o.scores[i], Weight: 1})
			if a.weights != nil {
				records[i].Weight = float32(a.weights[i])
			}
		}
		return stats.AUCsByGroup(records, a.weights != nil)
	}
	differences, sizes := aucs(a)
	if len(sizes) < minCompared {
		return nil, fmt.Errorf("only %d groups contain both positive and negative records; at least %d are required to compare models", len(sizes), minCompared)
	}
	theirs, _ := aucs(b)
	for i := range differences {
		differences[i] -= theirs[i]
	}
	stats.Linearize(differences, sizes)
	return [][]float64{differences}, nil
}
