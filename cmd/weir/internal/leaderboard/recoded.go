package leaderboard

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/workflow/proposal"
)

const (
	// minRecodedGain is the fraction by which categories must lower the loss. They need a margin, because a category
	// cannot generalize to a value that training has not seen.
	minRecodedGain = 0.003
	// minIDs is the number of distinct integers below which trees separate the values of a numeric column easily.
	minIDs = 8
	// maxScreenedClasses limits the work of screening a column.
	maxScreenedClasses = 10
)

// tryAsCategories repeats a comparison on the same folds, with the integer features that may be ids as categories. It
// returns nil unless that is clearly better than board.
func (t *testbed) tryAsCategories(ctx context.Context, open dataloader.Opener, models []string, board proposal.Leaderboard) (*proposal.Leaderboard, error) {
	names := t.possibleIDs()
	if names == nil {
		return nil, nil
	}
	other := *t
	other.schema.Categories = slices.Concat(t.schema.Categories, names)
	other.schema.Quantities = slices.Concat(t.schema.Quantities, names)
	other.schema.Features = nil
	isRecoded := false
	for _, f := range t.schema.Features {
		if !f.Indicator { // An indicator belongs to the preceding feature.
			isRecoded = f.Elapsed == "" && slices.Contains(names, f.Name)
		}
		if !isRecoded {
			other.schema.Features = append(other.schema.Features, f)
		}
	}
	if other.read(ctx, open) != nil { // Other records are valid, so the folds no longer match.
		return nil, context.Cause(ctx)
	}
	recoded, err := other.run(ctx, open, models)
	if err != nil || bestLoss(recoded) >= bestLoss(board)*(1-minRecodedGain) { // The error may be that the table is now too wide.
		return nil, context.Cause(ctx)
	}
	recoded.Categorical = names
	return &recoded, nil
}

func bestLoss(board proposal.Leaderboard) float64 {
	best := math.Inf(1)
	for _, e := range slices.Concat(board.Entries, board.Reduced) {
		if isTrained(e) {
			best = min(best, e.Loss)
		}
	}
	return best
}

// possibleIDs returns the features with repeated integers on which the label depends, but not smoothly. Training a model for
// each subset of the integer features would take too long.
func (t *testbed) possibleIDs() (names []string) {
	features := t.schema.Unscaled().Features
	values := t.raw.Block(0, t.raw.Records()).Features
	targets := t.screenedTargets()
	for i, f := range features {
		if f.Elapsed != "" || strings.ContainsAny(f.Name, "*(),") {
			continue
		}
		groups := recordsByInteger(values[i:], len(features))
		if len(groups) < minIDs || 2*len(groups) > t.raw.Records() {
			continue
		}
		if slices.ContainsFunc(targets, func(target []float32) bool { return isRough(groups, target) }) {
			names = append(names, f.Name)
		}
	}
	return names
}

// screenedTargets returns the numeric label, or indicators of the classes.
func (t *testbed) screenedTargets() (targets [][]float32) {
	if t.schema.IsNumber() {
		return [][]float32{t.labels}
	}
	for class := range min(len(t.schema.Classes), maxScreenedClasses) {
		target := make([]float32, len(t.labels))
		for r, label := range t.labels {
			if int(label) == class {
				target[r] = 1
			}
		}
		targets = append(targets, target)
	}
	return targets
}

// recordsByInteger returns the records of each value of a column, in ascending order of the values. It returns nil if a
// value has a fraction.
func recordsByInteger(values []float32, stride int) (groups [][]int) {
	byValue := make(map[float64][]int)
	for r := 0; r*stride < len(values); r++ {
		x := float64(values[r*stride])
		if math.IsNaN(x) {
			continue
		}
		if x != math.Trunc(x) {
			return nil
		}
		byValue[x] = append(byValue[x], r)
	}
	for _, x := range slices.Sorted(maps.Keys(byValue)) {
		groups = append(groups, byValue[x])
	}
	return groups
}

// isRough reports whether the mean target of a group differs from the mean of its two neighbors by more than noise
// explains. For a smooth function of a quantity, the squared differences average one variance.
func isRough(groups [][]int, target []float32) bool {
	// maxScore keeps a single step or outlier from deciding. scoreVariance is that of a chi-squared score, 2, widened for
	// the correlation between neighboring scores.
	const maxScore, scoreVariance, minDeviations = 9, 4, 2.5
	means := make([]float64, len(groups))
	squares, freedom := 0.0, 0
	for i, records := range groups {
		for _, r := range records {
			means[i] += float64(target[r]) / float64(len(records))
		}
		for _, r := range records {
			d := float64(target[r]) - means[i]
			squares += float64(d * d)
		}
		freedom += len(records) - 1
	}
	noise := max(squares/float64(max(freedom, 1)), 1e-12)
	share := func(i int) float64 { return 1 / float64(len(groups[i])) }
	sum, n := 0.0, float64(len(groups)-2)
	for i := 1; i < len(groups)-1; i++ {
		d := means[i] - float64((means[i-1]+means[i+1])/2)
		variance := noise * (share(i) + float64((share(i-1)+share(i+1))/4))
		sum += min(d*d/variance, maxScore)
	}
	return sum/n-1 > minDeviations*math.Sqrt(scoreVariance/n)
}
