package proposal

import (
	"maps"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
)

const (
	numFolds = 10
	// minRepeats is the number of records from which a value predicts its own outcome. Fewer may be duplicates of one
	// record, in which any column determines any other.
	minRepeats = 5
)

// assignFolds returns a fold for each record. groups, if not nil, numbers the groups, whose records stay together.
func assignFolds(records int, groups []float64) []int {
	folds := make([]int, records)
	for r := range folds {
		unit := uint64(r)
		if r < len(groups) && !math.IsNaN(groups[r]) {
			unit = uint64(groups[r])
		}
		folds[r] = int(random.Uint64(random.Key{Purpose: random.Split}, unit) % numFolds)
	}
	return folds
}

// predicts cross-validates a nearest-neighbor prediction of y from x, on the records that have both. It reports whether
// the error is at most limit times that of a constant, and whether it is 0.
func predicts(x, y variable, folds []int, limit float64) (nearly, exactly bool) {
	var xs, ys []float64
	var foldOf []int
	for r, fold := range folds {
		if x.has(r) && y.has(r) {
			xs = append(xs, x.values[r])
			ys = append(ys, y.values[r])
			foldOf = append(foldOf, fold)
		}
	}
	var kind outcomeKind = classOutcome{}
	if y.isOrdered {
		kind = rankOutcome{}
		ys, _ = centeredRanks(ys)
	}
	if !kind.isEnough(ys) {
		return false, false
	}
	maxLoss := limit * constantLoss(kind, ys)
	var loss float64
	var scored []float64
	for fold := 0; fold < numFolds && loss <= maxLoss; fold++ { // Most columns fail in the first fold.
		training := make(map[float64][]float64)
		for i, value := range xs {
			if foldOf[i] != fold {
				training[value] = append(training[value], ys[i])
			}
		}
		n := newNeighbors(training, kind, x.isOrdered)
		for i, value := range xs {
			if foldOf[i] != fold {
				continue
			}
			if below, above, ok := n.predict(value); ok {
				loss += kind.loss(ys[i], below, above)
				scored = append(scored, ys[i])
			}
		}
	}
	nearly = 2*len(scored) >= len(ys) && kind.isEnough(scored) && loss <= limit*constantLoss(kind, scored)
	return nearly, nearly && loss == 0
}

// neighbors predicts an outcome from one value.
type neighbors struct {
	isOrdered bool
	values    []float64 // distinct and ascending
	outcomes  []float64 // the typical outcome of each value
	counts    []int     // the records with each value
	records   int
}

// newNeighbors takes the outcomes of the training records by their value.
func newNeighbors(training map[float64][]float64, kind outcomeKind, isOrdered bool) neighbors {
	n := neighbors{isOrdered: isOrdered, values: slices.Sorted(maps.Keys(training))}
	for _, value := range n.values {
		outcomes := training[value]
		n.outcomes = append(n.outcomes, kind.typical(outcomes))
		n.counts = append(n.counts, len(outcomes))
		n.records += len(outcomes)
	}
	return n
}

// predict returns the outcome of a value twice if it repeats, or if the values do on average. Otherwise it returns the
// outcomes of the next lower and higher values, if both exist. The training records do not show where the outcome changes
// between those two, so choosing one would add an error at every class boundary.
func (n neighbors) predict(value float64) (below, above float64, ok bool) {
	i, found := slices.BinarySearch(n.values, value)
	if found && max(n.counts[i], n.records/len(n.values)) >= minRepeats {
		return n.outcomes[i], n.outcomes[i], true
	}
	next := i
	if found {
		next++
	}
	if !n.isOrdered || i == 0 || next == len(n.values) {
		return 0, 0, false
	}
	return n.outcomes[i-1], n.outcomes[next], true
}

// outcomeKind defines how predictions of classes or of quantities are scored.
type outcomeKind interface {
	// typical returns the best constant prediction.
	typical(outcomes []float64) float64
	// loss returns the error of a result of neighbors.predict.
	loss(outcome, below, above float64) float64
	// isEnough reports whether outcomes are too many and too varied to be predicted by chance.
	isEnough(outcomes []float64) bool
}

func constantLoss(kind outcomeKind, outcomes []float64) (sum float64) {
	constant := kind.typical(outcomes)
	for _, outcome := range outcomes {
		sum += kind.loss(outcome, constant, constant)
	}
	return sum
}

// classOutcome counts misclassified records.
type classOutcome struct{}

func (classOutcome) typical(outcomes []float64) float64 {
	class, _ := mode(outcomes)
	return class
}

func (classOutcome) loss(outcome, below, above float64) float64 {
	if outcome == below || outcome == above {
		return 0
	}
	return 1
}

func (classOutcome) isEnough(outcomes []float64) bool {
	const minRecords, minMinority = 30, 5
	_, majority := mode(outcomes)
	return len(outcomes) >= minRecords && len(outcomes)-majority >= minMinority
}

// rankOutcome sums the squared errors of ranks, which outliers cannot dominate.
type rankOutcome struct{}

func (rankOutcome) typical(outcomes []float64) float64 {
	sum := 0.0
	for _, outcome := range outcomes {
		sum += outcome
	}
	return sum / float64(len(outcomes))
}

func (rankOutcome) loss(outcome, below, above float64) float64 {
	distance := max(min(below, above)-outcome, outcome-max(below, above), 0)
	return float64(distance * distance)
}

func (rankOutcome) isEnough(outcomes []float64) bool {
	_, tied := mode(outcomes)
	return len(outcomes)-tied >= minUntied
}

// mode returns the most frequent value and its count.
func mode(values []float64) (value float64, count int) {
	counts := make(map[float64]int)
	for _, v := range values {
		counts[v]++
		if counts[v] > count {
			value, count = v, counts[v]
		}
	}
	return value, count
}
