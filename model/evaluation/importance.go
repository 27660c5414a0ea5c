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

// Measure returns the importance of the columns. predict returns the predictions for the sample in which record i has
// the value of record order[i] in one column. For the unchanged sample, column is -1.
func (p Permutation) Measure(columns []string, predict func(column int, order []int) (*Records, error)) (*Importance, error) {
	unchanged, err := predict(-1, nil)
	if err != nil {
		return nil, err
	}
	base, ok := unchanged.loss()
	if !ok {
		return nil, ErrUndefined
	}
	orders := make([][]int, p.Repeats) // All columns get the same shuffles, which makes their differences less noisy.
	for i := range orders {
		orders[i] = shuffled(len(unchanged.list), random.Key{Seed: p.Seed, Purpose: random.Evaluate, Stream: uint64(i + 1)})
	}
	result := &Importance{Metric: unchanged.mainMetric(), Records: len(unchanged.list), Repeats: p.Repeats}
	increases := make([]float64, p.Repeats)
	for column, name := range columns {
		var center, variance mean
		for i, order := range orders {
			records, err := predict(column, order)
			if err != nil {
				return nil, err
			}
			loss, ok := records.loss()
			if !ok {
				return nil, ErrUndefined
			}
			increases[i] = loss - base
			center.add(increases[i], 1)
		}
		for _, x := range increases {
			variance.add((x-center.value())*(x-center.value()), 1)
		}
		result.Columns = append(result.Columns, ColumnImportance{Truncate(name), center.value(), math.Sqrt(variance.value())})
	}
	slices.SortStableFunc(result.Columns, func(a, b ColumnImportance) int { return cmp.Compare(b.Mean, a.Mean) })
	result.Columns = result.Columns[:min(len(result.Columns), maxImportances)]
	return result, nil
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
