package leaderboard

import (
	"cmp"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/workflow/proposal"
)

const (
	// Below fewRecords, a fifth of the records is too few to score models, and independent draws could leave a fold empty.
	fewRecords = 40
	// A random fold holds a fifth of the records. A comparison uses as many folds as it takes to score enoughRecords.
	maxFolds      = 5
	enoughRecords = 4000
	// minDependentFolds is the number of folds when the data is split by group or by period. Errors vary more between
	// such folds than between random sets of records.
	minDependentFolds = 3
	// periodPercent is the share of the records in each period that a model forecasts.
	periodPercent = 15
)

// fold divides the records, by their indexes.
type fold struct{ training, validation []int }

// divide chooses folds that imitate the use of the model: on later records, on new groups, or on similar records.
// isOrdered means that the test set follows the training set.
func (t *testbed) divide(isOrdered bool) {
	records := t.raw.Records()
	if records >= fewRecords && isOrdered {
		positions := make([]float32, records)
		for r := range positions {
			positions[r] = float32(r)
		}
		t.folds = forwardFolds(positions)
	} else if records >= fewRecords && t.groups == nil {
		t.divideByTime()
	}
	t.isForward = t.folds != nil
	if !t.isForward {
		t.folds = randomFolds(records, t.groups)
	}
}

// divideByTime sets the folds if the records form time series, as in a table that is sorted by city and then by year.
func (t *testbed) divideByTime() {
	features := t.schema.Unscaled().Features
	values := t.raw.Block(0, t.raw.Records()).Features
	for i, f := range slices.Backward(features) { // Elapsed times come last, and are finer than years.
		if f.Elapsed == "" && !proposal.IsTimeName(f.Name) {
			continue
		}
		times := make([]float32, t.raw.Records())
		for r := range times {
			times[r] = values[r*len(features)+i]
		}
		if !isSeries(times) {
			continue
		}
		t.folds = forwardFolds(times)
		if t.folds != nil {
			t.time = cmp.Or(f.Elapsed, f.Name)
			return
		}
	}
}

// isSeries reports whether times mostly run in one direction. In a shuffled table, they fall as often as they rise.
func isSeries(times []float32) bool {
	rises, falls := 0, 0
	for i := 1; i < len(times); i++ {
		if times[i] > times[i-1] {
			rises++
		} else if times[i] < times[i-1] {
			falls++
		}
	}
	return max(rises, falls) >= 3*max(min(rises, falls), 1)
}

// forwardFolds returns folds with a rolling origin: each validates on one of the last periods, and trains on all earlier
// records. Equal times stay together, and a missing time counts as the earliest. It returns nil if there are too few
// distinct times.
func forwardFolds(times []float32) (folds []fold) {
	sorted := slices.Sorted(slices.Values(times))
	start := func(period int) float32 { return sorted[len(sorted)*(100-period*periodPercent)/100] }
	for period := 1; period <= minDependentFolds; period++ {
		var f fold
		for r, time := range times {
			if cmp.Less(time, start(period)) {
				f.training = append(f.training, r)
			} else if period == 1 || cmp.Less(time, start(period-1)) {
				f.validation = append(f.validation, r)
			}
		}
		if len(f.validation) > 0 && 3*len(f.training) >= len(times) {
			folds = append(folds, f)
		}
	}
	return folds
}

// randomFolds returns folds that keep the records of a group together.
func randomFolds(records int, groups []uint64) []fold {
	count := min(maxFolds, (enoughRecords*maxFolds+records-1)/records)
	if groups != nil {
		count = max(count, minDependentFolds)
	}
	draws := make([]uint64, records)
	for r := range draws {
		unit := uint64(r)
		if groups != nil {
			unit = groups[r]
		}
		draws[r] = random.Uint64(random.Key{Seed: seed, Purpose: random.Split, Stream: 1}, unit)
	}
	var dealt []uint64 // If there may be few units, they are assigned to the folds in this order.
	if records < fewRecords || groups != nil {
		dealt = slices.Compact(slices.Sorted(slices.Values(draws)))
	}
	folds := make([]fold, count)
	for r, drawn := range draws {
		in := int(drawn % maxFolds)
		if position, isDealt := slices.BinarySearch(dealt, drawn); isDealt {
			in = position % maxFolds
		}
		for i := range folds {
			f := &folds[i]
			if i == in {
				f.validation = append(f.validation, r)
			} else {
				f.training = append(f.training, r)
			}
		}
	}
	return folds
}
