package leaderboard

import "math"

// Fewer than minGroups do not show how a gain varies. With more than maxGroups, a gain that matters is clear even if
// each group counts as one record.
const minGroups, maxGroups = 6, 2000

// indexGroups numbers the groups of the scored records. It returns nil unless gains should be compared between them.
func (t *testbed) indexGroups() map[uint64]int {
	if t.groups == nil {
		return nil
	}
	indexes := make(map[uint64]int)
	for _, f := range t.folds {
		for _, r := range f.validation {
			if _, found := indexes[t.groups[r]]; !found && t.weights[r] > 0 {
				indexes[t.groups[r]] = len(indexes)
			}
		}
	}
	if len(indexes) < minGroups || len(indexes) > maxGroups {
		return nil
	}
	return indexes
}

// groupScore returns proposal.Entry.GroupScore, given the predictions for each fold. It uses the cluster-robust standard
// error of the mean gain (Liang & Zeger 1986).
func (t *testbed) groupScore(predictions [][]float32) float64 {
	if t.groupIndexes == nil {
		return 0
	}
	groups := make([]struct{ gain, weight float64 }, len(t.groupIndexes))
	var totalGain, totalWeight float64
	for i, f := range t.folds {
		constant := t.constantPrediction(f)
		for j, r := range f.validation {
			weight := float64(t.weights[r])
			gain := float64(weight * (t.recordLoss(r, constant) - t.recordLoss(r, predictions[i][j*t.outputs():])))
			group := &groups[t.groupIndexes[t.groups[r]]]
			group.gain += gain
			group.weight += weight
			totalGain += gain
			totalWeight += weight
		}
	}
	if !(totalGain > 0) {
		return 0
	}
	squares := 0.0
	for _, group := range groups {
		residual := group.gain - totalGain*group.weight/totalWeight
		squares += float64(residual * residual)
	}
	n := float64(len(groups))
	const maxScore = 1000 // Equal gains have an infinite score, which JSON cannot encode.
	return min(totalGain/math.Sqrt(squares*n/(n-1)), maxScore)
}
