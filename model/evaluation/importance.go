package evaluation

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// Bounds of the sample and of the shuffles per column.
const (
	minSample, goodSample, maxSample = 100, 500, 2000
	minRepeats, maxRepeats           = 3, 5
	// maxOverrun is the factor by which the smallest plan may exceed the budget.
	maxOverrun = 4
)

// Permutation is a plan for measuring permutation importance (Breiman 2001).
type Permutation struct {
	Seed             uint64
	Records, Repeats int
}

// PlanPermutation returns the largest useful plan that takes at most budget predictions. If even the smallest plan
// exceeds the budget, PlanPermutation returns the smallest plan; fits is false if that plan exceeds the budget by far.
func PlanPermutation(seed uint64, records, columns, budget int) (p Permutation, fits bool) {
	p = Permutation{Seed: seed, Repeats: maxRepeats}
	if budget/(1+columns*p.Repeats) < min(records, goodSample) {
		p.Repeats = minRepeats
	}
	affordable := budget / (1 + columns*p.Repeats)
	p.Records = min(max(affordable, minSample), records, maxSample)
	return p, p.Records <= maxOverrun*affordable
}

// Sample returns the records to shuffle.
func (p Permutation) Sample(r *Records) (sample []Record) {
	sampler := Sampler{Seed: p.Seed, Wanted: p.Records, Total: len(r.list)}
	for _, record := range r.list {
		if sampler.Take() {
			sample = append(sample, record)
		}
	}
	return sample
}

// ErrUndefined reports a sample on which the main metric is undefined.
var ErrUndefined = errors.New("the main metric is undefined on the sample, as with only one class or a negative count")

// Shuffle is a variant of the sample, in which record i has the value of record Order[i] in one column. For the unchanged
// sample, Column is -1.
type Shuffle struct {
	Column int
	Order  []int
}

// Shuffles returns the variants to predict: the unchanged sample, followed by p.Repeats shuffles of each column.
func (p Permutation) Shuffles(numColumns int) []Shuffle {
	orders := make([][]int, p.Repeats) // All columns get the same shuffles, which makes their differences less noisy.
	for i := range orders {
		orders[i] = shuffled(p.Records, random.Key{Seed: p.Seed, Purpose: random.Evaluate, Stream: uint64(i + 1)})
	}
	shuffles := []Shuffle{{Column: -1}}
	for column := range numColumns {
		for _, order := range orders {
			shuffles = append(shuffles, Shuffle{column, order})
		}
	}
	return shuffles
}

// Losses collects the results of Permutation.Shuffles. The zero value is empty.
type Losses struct {
	metric string
	values []float64
}

// Add adds the predictions for the next shuffle. The error is ErrUndefined.
func (l *Losses) Add(predictions *Records) error {
	loss, ok := predictions.loss()
	if !ok {
		return ErrUndefined
	}
	l.metric, l.values = predictions.mainMetric(), append(l.values, loss)
	return nil
}

// Importance returns the importance of the columns, given the losses of all their shuffles.
func (p Permutation) Importance(columns []string, l Losses) *Importance {
	result, base := &Importance{Metric: l.metric, Records: p.Records, Repeats: p.Repeats}, l.values[0]
	for column, name := range columns {
		var center, variance mean
		losses := l.values[1+column*p.Repeats:][:p.Repeats]
		for _, loss := range losses {
			center.add(loss-base, 1)
		}
		for _, loss := range losses {
			deviation := loss - base - center.value()
			variance.add(deviation*deviation, 1)
		}
		result.Columns = append(result.Columns, ColumnImportance{Truncate(name), center.value(), math.Sqrt(variance.value())})
	}
	slices.SortStableFunc(result.Columns, func(a, b ColumnImportance) int { return cmp.Compare(b.Mean, a.Mean) })
	result.Columns = result.Columns[:min(len(result.Columns), maxImportances)]
	return result
}

// loss returns the main metric, negated if higher values are better.
func (r *Records) loss() (loss float64, ok bool) {
	switch r.Task {
	case Regression:
		metrics := make(map[string]float64)
		r.addRegressionMetrics(metrics)
		loss, ok = metrics[r.mainMetric()]
		return loss, ok
	case Ranking:
		k := r.rank(1)
		auc, _ := k.areas()
		return -auc, k.hasBothSides()
	}
	return r.logLoss(), true
}

// shuffled returns a random permutation of n indexes.
func shuffled(n int, key random.Key) []int {
	order := sequence(n)
	for i := n - 1; i > 0; i-- {
		j := random.Uint64(key, uint64(i)) % uint64(i+1)
		order[i], order[j] = order[j], order[i]
	}
	return order
}
