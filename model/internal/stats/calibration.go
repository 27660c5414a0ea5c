package stats

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// calibrationBins is the number of bins that Calibrate uses.
const calibrationBins = 20

// Calibrate compares the predicted probability of the second class with its observed frequency. ratio is the mean
// probability divided by the frequency. calibrationError is the expected calibration error (Naeini et al. 2015) over
// equal-size bins, which remain useful when all probabilities are small; equal scores stay in one bin. Both slices hold
// logits in ascending order.
func Calibrate(negative, positive []float32) (ratio, calibrationError float64) {
	logits := [2][]float32{negative, positive}
	var probabilities [2][]float32
	for class, x := range logits {
		probabilities[class] = make([]float32, len(x))
		kernel.Sigmoid(probabilities[class], x)
	}
	records := len(negative) + len(positive)
	size, total := (records+calibrationBins-1)/calibrationBins, 0.0
	for next := [2]int{}; next[0]+next[1] < records; {
		sum, start, last := 0.0, next, float32(0)
		for next[0]+next[1] < records {
			class := 0
			if next[0] == len(negative) || (next[1] < len(positive) && positive[next[1]] < negative[next[0]]) {
				class = 1
			}
			logit := logits[class][next[class]]
			if next[0]+next[1]-start[0]-start[1] >= size && logit != last {
				break
			}
			sum += float64(probabilities[class][next[class]])
			last = logit
			next[class]++
		}
		total += sum
		calibrationError += math.Abs(sum-float64(next[1]-start[1])) / float64(records)
	}
	return total / float64(len(positive)), calibrationError
}

// CalibrateWeighted is Calibrate with bins of equal weight. Both sides are sorted.
func CalibrateWeighted(sides *[2]WeightedScores) (ratio, calibrationError float64) {
	negative, positive := sides[0].records, sides[1].records
	records := len(negative) + len(positive)
	total := sides[0].Total() + sides[1].Total()
	size := float64((records+calibrationBins-1)/calibrationBins) * total / float64(records)
	var predicted, binWeight, binExcess float64
	var last, probability [1]float32
	for len(negative)+len(positive) > 0 {
		from, label := &negative, 0.0
		if len(negative) == 0 || (len(positive) > 0 && positive[0].score < negative[0].score) {
			from, label = &positive, 1
		}
		r := (*from)[0]
		*from = (*from)[1:]
		if binWeight >= size && r.score != last[0] {
			calibrationError += math.Abs(binExcess)
			binWeight, binExcess = 0, 0
		}
		last[0] = r.score
		kernel.Sigmoid(probability[:], last[:])
		weight, p := float64(r.weight), float64(probability[0])
		predicted += float64(weight * p)
		binWeight += weight
		binExcess += float64(weight * (p - label))
	}
	return predicted / sides[1].Total(), (calibrationError + math.Abs(binExcess)) / total
}
