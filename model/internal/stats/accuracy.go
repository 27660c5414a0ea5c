package stats

import "math"

// CompareAccuracy returns the center of the interval for the difference of two accuracies, and its standard error. ours
// and theirs have 1 for each correct prediction, and otherwise 0. weights may be nil.
func CompareAccuracy(ours, theirs, weights []float64) (center, deviation float64) {
	if weights != nil {
		return compareWeightedAccuracy(ours, theirs, weights)
	}
	gained, lost := 0.5, 0.5
	for i, correct := range ours {
		switch correct - theirs[i] {
		case 1:
			gained++
		case -1:
			lost++
		}
	}
	n := float64(len(ours) + 2)
	center = (gained - lost) / n
	return center, math.Sqrt((gained+lost)/n-float64(center*center)) / math.Sqrt(n)
}

// compareWeightedAccuracy scales the weights to a mean of 1, so that the added pseudo-records keep their share of the
// total weight.
func compareWeightedAccuracy(ours, theirs, weights []float64) (center, deviation float64) {
	total, n := 0.0, float64(len(ours)+2)
	for i, weight := range weights {
		total += weight
		center += float64(weight * (ours[i] - theirs[i]))
	}
	scale := float64(len(ours)) / total
	center = center * scale / n
	squares := 1 + float64(2*center*center) // the squares of the four added half-weight records
	for i, weight := range weights {
		x := weight * scale * (ours[i] - theirs[i] - center)
		squares += float64(x * x)
	}
	return center, math.Sqrt(squares) / n
}
