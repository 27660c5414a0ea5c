package worker

import "math"

// bestTracker tracks the best scored version, for model selection and early stopping. The result depends only on the
// scores and their order: the earlier version wins a tie, and NaN is the worst score.
type bestTracker struct {
	higherIsBetter bool
	patience       int // consecutive scores without improvement before stopping; 0 means never stop

	best      uint64 // best version; 0 before the first score
	score     float64
	sinceBest int // versions scored since best
}

// observe records the score of the next version and reports whether it is the best so far.
func (t *bestTracker) observe(version uint64, score float64) (isBest bool) {
	better := score > t.score
	if !t.higherIsBetter {
		better = score < t.score
	}
	if t.best == 0 || better || (math.IsNaN(t.score) && !math.IsNaN(score)) {
		t.best, t.score, t.sinceBest = version, score, 0
		return true
	}
	t.sinceBest++
	return false
}

// shouldStop reports whether the early stopping patience is exhausted.
func (t *bestTracker) shouldStop() bool { return t.patience > 0 && t.sinceBest >= t.patience }
