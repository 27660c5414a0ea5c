package model

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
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
	switch {
	case m.loss.metrics == regressionMetrics:
		return []string{RMSE}
	case m.loss.RanksOnly() && m.group >= 0:
		return []string{GroupROC, AreaROC}
	case m.loss.RanksOnly():
		return []string{AreaROC}
	case m.group >= 0:
		return []string{LogLoss, Accuracy, AreaROC, GroupROC}
	case m.classes <= maxAUCClasses:
		return []string{LogLoss, Accuracy, AreaROC}
	}
	return []string{LogLoss, Accuracy}
}

// MainMetric returns the default metric for comparing and selecting models. It is the most informative one: AUC ignores
// miscalibration, and accuracy ignores confidence.
func (m *Model) MainMetric() string { return m.comparisonMetrics()[0] }

// LowerIsBetter reports whether lower values of a metric are better.
func LowerIsBetter(metric string) bool { return metric == LogLoss || metric == RMSE }

// outcomes holds the per-record results that a paired comparison needs.
type outcomes struct {
	metric string
	labels []int32
	values []float64 // correctness, log loss or squared error, depending on the metric
	scores []float32 // like Evaluation.scores, but in record order
	groups []uint32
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
	gradient := make([]float32, width)
	for r := range b.Rows {
		row := outputs[r*width : (r+1)*width]
		switch o.metric {
		case Accuracy:
			predicted, _ := predictClass(row)
			correct := 0.0
			if predicted == int(b.Labels[r]) {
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
			o.groups = append(o.groups, e.model.groupOf(&b, r))
		}
	}
	if o.metric == AreaROC && len(e.scores) > 1 {
		start := len(o.scores)
		o.scores = append(o.scores, outputs...)
		kernel.Softmax(o.scores[start:], outputs, b.Rows, width)
	}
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
//	log_loss   Student's t on the differences of the losses
//	rmse       Student's t on the squared errors, scaled by the delta method
//	auc        DeLong et al. 1988, with Welch's degrees of freedom; for the mean over classes if multiclass
//	group_auc  Student's t on the groups, weighted by their sizes
//
// The measured coverage of a 95% interval is 91% to 100%. It is lowest when a few records cause most of the loss.
func (e *Evaluation) Compare(other *Evaluation, confidence float64) (Comparison, error) {
	metric := e.outcomes.metric
	score, hasScore := e.Metrics()[metric]
	otherScore, hasOtherScore := other.Metrics()[metric] // Metrics also sorts the scores.
	if !hasScore || !hasOtherScore {
		return Comparison{}, fmt.Errorf("%s is undefined on these records; choose another metric, or use records that cover all classes", metric)
	}
	c := Comparison{Difference: score - otherScore}
	if LowerIsBetter(metric) {
		c.Difference = otherScore - score
	}
	if e.records < minCompared {
		return c, fmt.Errorf("%d records are too few to compare models; at least %d are required", e.records, minCompared)
	}
	var center, stdErr, degreesOfFreedom float64
	if metric == Accuracy {
		center, stdErr = e.outcomes.compareAccuracy(other.outcomes)
		degreesOfFreedom = math.Inf(1)
	} else {
		samples, err := e.samples(other, score, otherScore)
		if err != nil {
			return c, err
		}
		center = c.Difference
		if stdErr, degreesOfFreedom, err = standardError(samples); err != nil {
			return c, err
		}
	}
	margin := float64(studentQuantile(confidence, degreesOfFreedom) * stdErr)
	c.Low, c.High = min(center-margin, c.Difference), max(center+margin, c.Difference)
	return c, nil
}

// compareAccuracy returns the center of the interval for the difference of two accuracies, and its standard error.
func (o *outcomes) compareAccuracy(other *outcomes) (center, deviation float64) {
	gained, lost := 0.5, 0.5
	for i, correct := range o.values {
		switch correct - other.values[i] {
		case 1:
			gained++
		case -1:
			lost++
		}
	}
	n := float64(len(o.values) + 2)
	center = (gained - lost) / n
	return center, math.Sqrt((gained+lost)/n-float64(center*center)) / math.Sqrt(n)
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
		for i, label := range a.labels {
			samples[label] = append(samples[label], ours[i]-theirs[i])
		}
		return samples, nil
	}
	scaleA, scaleB := 1.0, 1.0
	if a.metric == RMSE {
		scaleA, scaleB = max(2*score, math.SmallestNonzeroFloat32), max(2*otherScore, math.SmallestNonzeroFloat32)
	}
	sample := make([]float64, len(a.values))
	for i := range sample {
		sample[i] = a.values[i]/scaleA - b.values[i]/scaleB
	}
	return [][]float64{sample}, nil
}

// placements returns DeLong's placement value of each record: the fraction of records of the opposite class that are
// ranked correctly against it, with ties counting half. For several classes, it is the record's contribution to the
// mean AUC. Metrics must have sorted the scores.
func (e *Evaluation) placements() []float64 {
	o, classes := e.outcomes, len(e.scores)
	parts := make([]float64, len(o.labels))
	for c, sides := range e.scores {
		negatives, positives := sides[0], sides[1]
		if classes == 1 {
			c = 1 // The scores are those of the second class.
		}
		for i, label := range o.labels {
			score := o.scores[i*classes+c%classes]
			if int(label) == c {
				parts[i] += fractionBelow(negatives, score) / float64(classes)
				continue
			}
			part := 1 - fractionBelow(positives, score)
			if classes > 1 { // A negative of class c shares its weight with the records of all other classes.
				part = part / float64(classes) * float64(len(e.scores[label][1])) / float64(len(negatives))
			}
			parts[i] += part
		}
	}
	return parts
}

// fractionBelow returns the fraction of the sorted scores that are below score, with ties counting half.
func fractionBelow(scores []float32, score float32) float64 {
	less, _ := slices.BinarySearch(scores, score)
	notAbove := less
	if less < len(scores) && scores[less] == score {
		notAbove, _ = slices.BinarySearchFunc(scores, score, func(x, score float32) int {
			if x > score {
				return 1
			}
			return -1
		})
	}
	return float64(less+notAbove) / 2 / float64(len(scores))
}

// groupSamples returns one value per group that has both classes: the deviation of its AUC difference from the mean,
// weighted by its size. The groups are those of e's model.
func (e *Evaluation) groupSamples(other *Evaluation) ([][]float64, error) {
	a, b := e.outcomes, other.outcomes
	order := make([]int, len(a.groups))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return cmp.Or(cmp.Compare(a.groups[i], a.groups[j]), i-j) })
	var differences, records []float64
	total, mean := 0.0, 0.0
	for first := 0; first < len(order); {
		var ours, theirs [2][]float32
		for group := a.groups[order[first]]; first < len(order) && a.groups[order[first]] == group; first++ {
			i := order[first]
			ours[a.labels[i]] = append(ours[a.labels[i]], a.scores[i])
			theirs[b.labels[i]] = append(theirs[b.labels[i]], b.scores[i])
		}
		if len(ours[0]) == 0 || len(ours[1]) == 0 {
			continue
		}
		n := float64(len(ours[0]) + len(ours[1]))
		difference := AUC(ours[0], ours[1]) - AUC(theirs[0], theirs[1])
		differences, records = append(differences, difference), append(records, n)
		mean += float64(difference * n)
		total += n
	}
	if len(records) < minCompared {
		return nil, fmt.Errorf("only %d groups contain both positive and negative records; at least %d are required to compare models", len(records), minCompared)
	}
	mean /= total
	for i := range differences {
		differences[i] = float64((differences[i]-mean)*records[i]) / total * float64(len(records))
	}
	return [][]float64{differences}, nil
}

// standardError returns the standard error of the sum of the samples' means, and its Welch–Satterthwaite degrees of
// freedom.
func standardError(samples [][]float64) (deviation, degreesOfFreedom float64, err error) {
	variance, uncertainty := 0.0, 0.0
	for _, sample := range samples {
		n := float64(len(sample))
		if n < 2 {
			return 0, 0, errors.New("a class has fewer than two records, which is too few to compare models by auc; choose another metric, or use more records")
		}
		mean, squares := 0.0, 0.0
		for _, x := range sample {
			mean += x
		}
		mean /= n
		for _, x := range sample {
			squares += float64((x - mean) * (x - mean))
		}
		part := squares / (n - 1) / n
		variance += part
		uncertainty += float64(part*part) / (n - 1)
	}
	if uncertainty == 0 {
		return 0, math.Inf(1), nil
	}
	return math.Sqrt(variance), float64(variance*variance) / uncertainty, nil
}

// studentQuantile returns the two-sided critical value of Student's t for a confidence in (0, 1). It uses only basic
// arithmetic, so the result is the same on every machine. Source: Abramowitz & Stegun 1964, 26.7.5, an expansion around
// the normal distribution.
func studentQuantile(confidence, degreesOfFreedom float64) float64 {
	low, high := 0.0, 6.0
	for range 60 {
		if middle := (low + high) / 2; normalWithin(middle) < confidence {
			low = middle
		} else {
			high = middle
		}
	}
	z, f := low, max(degreesOfFreedom, 1)
	square := float64(z * z)
	polynomial := func(coefficients ...float64) float64 { // odd powers of z, highest first
		sum := 0.0
		for _, c := range coefficients {
			sum = float64(sum*square) + c
		}
		return float64(sum * z)
	}
	return z + polynomial(1, 1)/4/f + polynomial(5, 16, 3)/96/f/f + polynomial(3, 19, 17, -15)/384/f/f/f
}

// normalWithin returns P(|Z| < x) for a standard normal Z and x up to 6, by the Taylor series of the error function.
func normalWithin(x float64) float64 {
	const density = 0.7978845608028654 // twice the normal density at 0
	sum, term, half := 0.0, x, float64(x*x)/2
	for k := 1; k <= 120; k++ {
		sum += term / float64(2*k-1)
		term = -float64(term*half) / float64(k)
	}
	return float64(density * sum)
}
