package summary

import (
	"cmp"
	"math"
	"slices"
)

// Importance is computed only for at least minRuns runs, and for at most maxRounds settings; further rounds find
// nothing significant.
const (
	minRuns   = 6
	maxRounds = 8
)

// importance returns, for each setting, the fraction of the variance in the ranking of scores that it explains beyond
// the more important settings, from 0 to 1. It returns nil if there are too few runs.
//
// It uses leave-one-out prediction: each run's rank is predicted from the other runs with the same value or, if there
// are none, with the nearest numeric values. A setting's share is the reduction in squared error compared with
// predicting the mean, so an irrelevant setting scores about 0 even if its value is unique in every run. The best
// setting is chosen greedily and the next is fitted to the residuals, which reveals small effects next to large ones
// and does not count correlated settings twice. Ranks are used instead of scores so that outliers do not dominate.
func importance(settings []row, scores []float64) []float64 {
	var known []int // indexes of the runs with a score
	for i, score := range scores {
		if !math.IsNaN(score) {
			known = append(known, i)
		}
	}
	if len(known) < minRuns {
		return nil
	}
	shares := make([]float64, len(settings))
	chosen := make([]bool, len(settings))
	residuals := ranks(known, scores)
	sum := 0.0
	for _, rank := range residuals {
		sum += rank
	}
	for pos, rank := range residuals { // The baseline predicts the mean of the other runs.
		residuals[pos] -= (sum - rank) / float64(len(residuals)-1)
	}
	total := squaredError(residuals, make([]float64, len(residuals)))
	if total == 0 {
		return shares // All have the same score.
	}
	numbers := make([][]float64, len(settings))
	for i, s := range settings {
		numbers[i] = numbersOf(s.values)
	}
	for range maxRounds {
		best, bestPredictions := -1, []float64(nil)
		sse := squaredError(residuals, make([]float64, len(residuals)))
		for i, s := range settings {
			if chosen[i] {
				continue
			}
			predictions := predict(known, s.values, numbers[i], residuals)
			shares[i] = max(0, (sse-squaredError(residuals, predictions))/total)
			// In a tie, a number wins: a string such as an output directory often just repeats it.
			winsTie := best >= 0 && shares[i] == shares[best] && numbers[i] != nil && numbers[best] == nil
			if shares[i] > 0 && (best < 0 || shares[i] > shares[best] || winsTie) {
				best, bestPredictions = i, predictions
			}
		}
		if best < 0 {
			break
		}
		chosen[best] = true
		for pos := range residuals {
			residuals[pos] -= bestPredictions[pos]
		}
	}
	return shares
}

// squaredError returns the sum of squared differences between values and predictions.
func squaredError(values, predictions []float64) float64 {
	sse := 0.0
	for i, x := range values {
		sse += (x - predictions[i]) * (x - predictions[i])
	}
	return sse
}

// predict returns the leave-one-out prediction of each known run's target, or 0 if there is none. numbers holds the
// setting's values if all are numeric.
func predict(known []int, values []string, numbers, targets []float64) []float64 {
	type group struct {
		sum   float64
		count int
	}
	groups := make(map[string]group)
	for at, i := range known {
		g := groups[values[i]]
		groups[values[i]] = group{g.sum + targets[at], g.count + 1}
	}
	neighbors := neighborMeans(known, numbers, targets)
	predictions := make([]float64, len(known))
	for at, i := range known {
		switch g := groups[values[i]]; {
		case g.count > 1:
			predictions[at] = (g.sum - targets[at]) / float64(g.count-1)
		case neighbors != nil && !math.IsNaN(neighbors[at]):
			predictions[at] = neighbors[at]
		}
	}
	return predictions
}

// ranks returns the rank of each known score. Ties get their average rank.
func ranks(known []int, scores []float64) []float64 {
	order := make([]int, len(known))
	for at := range order {
		order[at] = at
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(scores[known[a]], scores[known[b]]) })
	result := make([]float64, len(known))
	for first := 0; first < len(order); {
		end := first + 1
		for end < len(order) && scores[known[order[end]]] == scores[known[order[first]]] {
			end++
		}
		for _, at := range order[first:end] {
			result[at] = float64(first+end-1) / 2
		}
		first = end
	}
	return result
}

// neighborMeans returns, for each run, the mean target of the runs with the nearest numbers. It returns nil if numbers
// is nil.
func neighborMeans(known []int, numbers, targets []float64) []float64 {
	if numbers == nil {
		return nil
	}
	var order []int
	means := make([]float64, len(known))
	for at, i := range known {
		means[at] = math.NaN()
		if !math.IsNaN(numbers[i]) {
			order = append(order, at)
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(numbers[known[a]], numbers[known[b]]) })
	side := max(1, int(math.Sqrt(float64(len(order))))/2) // neighbors on each side
	for position, at := range order {
		first, end := max(position-side, 0), min(position+side+1, len(order))
		if end-first < 2 {
			continue
		}
		sum := -targets[at]
		for _, other := range order[first:end] {
			sum += targets[other]
		}
		means[at] = sum / float64(end-first-1)
	}
	return means
}
