package evaluation

import (
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/weir-ml/weir/model/sparse"
)

// ranked is a record in the ranking of one class against all others.
type ranked struct {
	score, weight float64
	record        int32 // position in Records.list
	isPositive    bool
}

// ranking is sorted by descending score.
type ranking struct {
	records              []ranked
	negatives, positives float64 // total weights
}

// rank sorts the records by their score for a class. If there are only two classes, it must be the second class.
func (r *Records) rank(class int) ranking {
	k, width := ranking{records: make([]ranked, len(r.list))}, r.width()
	score := func(i int) float64 { return r.scores[i*width+class%width] }
	for position, i := range ascending(len(r.list), func(i int) float64 { return -score(i) }) {
		record := &r.list[i]
		k.records[position] = ranked{score(int(i)), record.Weight, int32(i), int(record.Label) == class}
	}
	for c := range k.cuts() { // Summing in this order makes the last rates exactly 1.
		k.negatives, k.positives = c.negatives, c.positives
	}
	return k
}

// ascending returns the indexes below n, by ascending value and then by index. No value may be NaN. It uses a radix sort, which
// is several times faster than comparisons.
func ascending(n int, value func(i int) float64) []uint32 {
	keys, order := make([]uint64, n), make([]uint32, n)
	for i := range keys {
		x := value(i)
		keys[i], order[i] = math.Float64bits(x)|1<<63, uint32(i) // -0 equals 0.
		if x < 0 {
			keys[i] = ^keys[i]
		}
	}
	sparse.SortKeys(keys, order)
	for first, end := 0, 0; first < n; first = end {
		for end < n && keys[end] == keys[first] {
			end++
		}
		slices.Sort(order[first:end])
	}
	return order
}

// cut selects the first end records of a ranking, which are those whose score is at least threshold.
type cut struct {
	end                  int
	threshold            float64
	negatives, positives float64 // their weights
}

// cuts yields a cut for each distinct score.
func (k ranking) cuts() iter.Seq[cut] {
	return func(yield func(cut) bool) {
		var c cut
		for i, record := range k.records {
			if record.isPositive {
				c.positives += record.weight
			} else {
				c.negatives += record.weight
			}
			c.end, c.threshold = i+1, record.score
			if (c.end == len(k.records) || k.records[c.end].score != record.score) && !yield(c) {
				return
			}
		}
	}
}

func (k ranking) point(c cut) Point {
	return Point{
		Threshold: c.threshold, FalsePositiveRate: c.negatives / k.negatives,
		Recall: c.positives / k.positives, Precision: c.positives / (c.positives + c.negatives),
	}
}

func (k ranking) hasBothSides() bool { return k.negatives > 0 && k.positives > 0 }

// areas returns the area under the ROC curve and the average precision.
func (k ranking) areas() (auc, averagePrecision float64) {
	var last Point
	for c := range k.cuts() {
		p := k.point(c)
		auc += float64((p.FalsePositiveRate - last.FalsePositiveRate) * (p.Recall + last.Recall) / 2)
		averagePrecision += float64((p.Recall - last.Recall) * p.Precision)
		last = p
	}
	return auc, averagePrecision
}

// points returns the first and the last operating point, and others at even distances along the ROC curve.
func (k ranking) points() (points []Point) {
	total := 0
	for range k.cuts() {
		total++
	}
	const step = 2.0 / (maxCurvePoints - 2) // The two rates add up to 2 in the end.
	reached := -1
	for c := range k.cuts() {
		p := k.point(c)
		if steps := int((p.FalsePositiveRate + p.Recall) / step); steps > reached || total <= maxCurvePoints || c.end == len(k.records) {
			points, reached = append(points, p), steps
		}
	}
	return points
}

// numBins is the number of bins of a calibration curve and of the residuals by prediction.
const numBins = 20

// bins divides records that are sorted by ascending score into runs of about equal weight. Equal scores stay together.
func bins(records []ranked) (result [][]ranked) {
	total := 0.0
	for _, record := range records {
		total += record.weight
	}
	size := math.Ceil(float64(len(records))/numBins) * total / float64(len(records))
	start, weight := 0, 0.0
	for i, record := range records {
		weight += record.weight
		if i+1 == len(records) || (weight >= size && records[i+1].score != record.score) {
			result, start, weight = append(result, records[start:i+1]), i+1, 0
		}
	}
	return result
}

// calibration returns the calibration curve. It reverses the ranking, which is unusable afterward.
func (k ranking) calibration() (curve []CalibrationBin) {
	slices.Reverse(k.records)
	for _, bin := range bins(k.records) {
		var predicted mean
		positives := 0.0
		for _, record := range bin {
			predicted.add(record.score, record.weight)
			if record.isPositive {
				positives += record.weight
			}
		}
		curve = append(curve, CalibrationBin{Predicted: predicted.value(), Observed: positives / predicted.weight, Records: len(bin)})
	}
	return curve
}

// curves returns the curves of each class that has scores, and both positive and negative records.
func (r *Records) curves() (curves []Curves) {
	for class := len(r.Classes) - r.width(); class < len(r.Classes); class++ {
		k := r.rank(class)
		if !k.hasBothSides() {
			continue
		}
		c := Curves{Class: Truncate(r.Classes[class]), Points: k.points()}
		c.AUC, c.AveragePrecision = k.areas()
		if r.Task != Ranking {
			c.Calibration = k.calibration()
		}
		curves = append(curves, c)
	}
	return curves
}

// Objective states what a decision threshold should achieve. The zero value maximizes F1. At most one field is set.
type Objective struct {
	// MinPrecision selects the highest recall with at least this precision. MinRecall selects the highest precision with
	// at least this recall.
	MinPrecision, MinRecall float64
}

func (o Objective) String() string {
	switch {
	case o.MinPrecision > 0:
		return fmt.Sprint("precision >= ", o.MinPrecision)
	case o.MinRecall > 0:
		return fmt.Sprint("recall >= ", o.MinRecall)
	}
	return "f1"
}

// value returns the quantity to maximize, and one that breaks ties. ok is false if p violates the constraint.
func (o Objective) value(p Point) (first, second float64, ok bool) {
	switch {
	case o.MinPrecision > 0:
		return p.Recall, p.Precision, p.Precision >= o.MinPrecision
	case o.MinRecall > 0:
		return p.Precision, p.Recall, p.Recall >= o.MinRecall
	}
	return ratio(2*p.Precision*p.Recall, p.Precision+p.Recall), 0, true
}

// Choose returns the best threshold for the second of two classes. Of equally good ones, it takes the highest. The
// threshold is halfway between two scores, so that rounding does not change the class of these records.
func (r *Records) Choose(o Objective) (threshold float64, err error) {
	k := r.rank(1)
	if !k.hasBothSides() {
		return 0, fmt.Errorf("the records must include both %q and %q; use more records", r.Classes[0], r.Classes[1])
	}
	var best cut
	var bestFirst, bestSecond, maxPrecision float64
	for c := range k.cuts() {
		p := k.point(c)
		maxPrecision = max(maxPrecision, p.Precision)
		if first, second, ok := o.value(p); ok && (best.end == 0 || first > bestFirst || (first == bestFirst && second > bestSecond)) {
			best, bestFirst, bestSecond = c, first, second
		}
	}
	switch best.end {
	case 0:
		return 0, fmt.Errorf("no threshold achieves %v, since the highest precision is %.4g; lower 'min_precision', or improve the model", o, maxPrecision)
	case len(k.records):
		return best.threshold, nil
	}
	below := k.records[best.end].score
	return max((best.threshold+below)/2, math.Nextafter(below, 1)), nil
}

// MetricsAt returns the precision, recall and f1 of the second of two classes with a decision threshold.
func (r *Records) MetricsAt(threshold float64) map[string]float64 {
	var t tally
	for i, record := range r.list {
		positive := float64(float64(record.Label) * record.Weight)
		t.actual += positive
		if r.scores[i] >= threshold {
			t.predicted, t.correct = t.predicted+record.Weight, t.correct+positive
		}
	}
	return map[string]float64{"precision": t.precision(), "recall": t.recall(), "f1": t.f1()}
}
