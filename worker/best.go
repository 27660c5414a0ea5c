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
func (c *bestTracker) observe(version uint64, score float64) (isBest bool) {
	better := score > c.score
	if !c.higherIsBetter {
		better = score < c.score
	}
	if c.best == 0 || better || math.IsNaN(c.score) && !math.IsNaN(score) {
		c.best, c.score, c.sinceBest = version, score, 0
		return true
	}
	c.sinceBest++
	return false
}

// shouldStop reports whether the early stopping patience is exhausted.
func (c *bestTracker) shouldStop() bool { return c.patience > 0 && c.sinceBest >= c.patience }
