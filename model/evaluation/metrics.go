package evaluation

import (
	"cmp"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/text/formula"
)

// minProbability keeps the log loss finite. It is scikit-learn's limit for float64.
const minProbability = 0x1p-52

// LowerIsBetter reports whether lower values of a metric are better.
func LowerIsBetter(metric string) bool {
	return slices.Contains([]string{
		"loss", "perplexity", "log_loss", "rmse", "mae", "calibration_error", NormalizedEntropy, PinballLoss, PoissonDeviance, TweedieDeviance,
	}, metric)
}

// mainMetric returns the metric by which the baseline and the importance of columns are judged.
func (r *Records) mainMetric() string {
	switch r.Task {
	case Regression:
		return cmp.Or(r.Loss.Metric, "rmse")
	case Ranking:
		return "auc"
	}
	return "log_loss"
}

// Metrics returns the metrics of Report.Metrics that are defined, except for calibration, calibration_error and
// group_auc, which a model's own evaluation provides. It returns an empty map if there are no records.
func (r *Records) Metrics() map[string]float64 {
	metrics, _ := r.measure()
	return metrics
}

// measure returns the metrics and the curves, which share the cost of sorting.
func (r *Records) measure() (metrics map[string]float64, curves []Curves) {
	metrics = make(map[string]float64)
	if len(r.list) == 0 {
		return metrics, nil
	}
	if ndcg, ok := r.ndcg(); ok {
		metrics["ndcg"] = ndcg
	}
	for _, m := range r.Requested {
		if score, err := r.Score(m); err == nil {
			metrics[m.String()] = score
		}
	}
	if r.Task == Regression {
		r.addRegressionMetrics(metrics)
		return metrics, nil
	}
	if r.Task != Ranking {
		metrics["log_loss"] = r.logLoss()
		r.addClassMetrics(metrics)
	}
	curves = r.curves()
	if len(curves) > 0 && len(curves) == r.width() {
		var auc, precision mean
		for _, c := range curves {
			auc.add(c.AUC, 1)
			precision.add(c.AveragePrecision, 1)
		}
		metrics["auc"], metrics["average_precision"] = auc.value(), precision.value()
	}
	return metrics, curves
}

func (r *Records) logLoss() float64 {
	var loss mean
	for _, record := range r.list {
		loss.add(record.logLoss(), record.Weight)
	}
	return loss.value()
}

func (r Record) logLoss() float64 {
	return -formula.Log(min(max(r.likelihood, minProbability), 1-minProbability))
}

// meanTarget returns the mean label, and whether the labels differ.
func (r *Records) meanTarget() (value float64, varies bool) {
	var target mean
	for _, record := range r.list {
		target.add(record.Target, record.Weight)
		varies = varies || record.Target != r.list[0].Target
	}
	if !varies {
		return r.list[0].Target, false
	}
	return target.value(), true
}

func (r *Records) addRegressionMetrics(metrics map[string]float64) {
	center, varies := r.meanTarget()
	var squared, absolute, variance mean
	for i, record := range r.list {
		residual, deviation := record.Target-r.scores[i], record.Target-center
		squared.add(residual*residual, record.Weight)
		absolute.add(math.Abs(residual), record.Weight)
		variance.add(deviation*deviation, record.Weight)
	}
	metrics["rmse"], metrics["mae"] = math.Sqrt(squared.value()), absolute.value()
	if varies {
		metrics["r2"] = 1 - squared.sum/variance.sum
	}
	if loss, ok := r.meanLoss(); ok {
		metrics[r.Loss.Metric] = loss
	}
}

// tally holds the total weight of the records that have a class, that are predicted to have it, and both.
type tally struct {
	actual, predicted, correct float64
	records                    int
}

func (t tally) precision() float64 { return ratio(t.correct, t.predicted) }
func (t tally) recall() float64    { return ratio(t.correct, t.actual) }
func (t tally) f1() float64        { return ratio(2*t.correct, t.actual+t.predicted) }

func (r *Records) tallies() []tally {
	tallies := make([]tally, len(r.Classes))
	for _, record := range r.list {
		t := &tallies[record.Label]
		t.records++
		t.actual += record.Weight
		tallies[record.Class].predicted += record.Weight
		if record.Class == record.Label {
			t.correct += record.Weight
		}
	}
	return tallies
}

func (r *Records) addClassMetrics(metrics map[string]float64) {
	var accuracy, precision, recall, f1 mean
	for class, t := range r.tallies() {
		accuracy.sum = accuracy.sum + t.correct
		accuracy.weight = accuracy.weight + t.actual
		if (r.Task == Binary && class == 1) || (r.Task == Multiclass && t.actual+t.predicted > 0) {
			precision.add(t.precision(), 1)
			recall.add(t.recall(), 1)
			f1.add(t.f1(), 1)
		}
	}
	metrics["accuracy"], metrics["precision"], metrics["recall"], metrics["f1"] = accuracy.value(), precision.value(), recall.value(), f1.value()
}

// classify returns the metrics of the most frequent classes, and their confusion matrix.
func (r *Records) classify() ([]Class, *Confusion) {
	tallies := r.tallies()
	listed := sequence(len(tallies))
	slices.SortStableFunc(listed, func(a, b int) int { return cmp.Compare(tallies[b].actual, tallies[a].actual) })
	listed = listed[:min(len(listed), maxClasses)]
	slices.Sort(listed)

	var classes []Class
	confusion := &Confusion{Other: len(listed) < len(tallies)}
	rows := slices.Repeat([]int{len(listed)}, len(tallies)) // the row of each class in the matrix
	for row, class := range listed {
		t, name := tallies[class], Truncate(r.Classes[class])
		classes = append(classes, Class{Name: name, Records: t.records, Support: t.actual, Precision: t.precision(), Recall: t.recall(), F1: t.f1()})
		confusion.Classes, rows[class] = append(confusion.Classes, name), row
	}
	confusion.Counts = make([][]float64, min(len(tallies), maxClasses+1))
	for row := range confusion.Counts {
		confusion.Counts[row] = make([]float64, len(confusion.Counts))
	}
	for _, record := range r.list {
		confusion.Counts[rows[record.Label]][rows[record.Class]] += record.Weight
	}
	return classes, confusion
}

// sequence returns 0, 1, …, n-1.
func sequence(n int) []int {
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}
	return numbers
}

// baseline evaluates the best constant prediction.
func (r *Records) baseline() Baseline {
	b := Baseline{Metric: r.mainMetric()}
	var predictions []float64
	var class int
	if r.Task == Regression {
		center := r.bestConstant()
		predictions, b.Prediction = []float64{center}, formatNumber(center)
	} else {
		tallies, total := r.tallies(), 0.0
		for _, t := range tallies {
			total += t.actual
		}
		for _, t := range tallies {
			predictions = append(predictions, t.actual/total)
		}
		class = slices.Index(predictions, slices.Max(predictions))
		b.Prediction = Truncate(r.Classes[class])
	}
	constant := r.Empty()
	for _, record := range r.merged() {
		record.Class = int32(class)
		constant.Add(record, predictions)
	}
	b.Metrics = constant.Metrics()
	return b
}

// merged returns records that are equivalent to r's under a constant prediction: if possible, just one per class.
func (r *Records) merged() []Record {
	if r.Task == Regression || r.HasGroups {
		return r.list
	}
	var records []Record
	for class, t := range r.tallies() {
		records = append(records, Record{Label: int32(class), Weight: t.actual})
	}
	return records
}

// beats reports whether a model is better than the baseline by more than rounding errors.
func beats(metric string, model, baseline map[string]float64) bool {
	score, defined := model[metric]
	gain := score - baseline[metric]
	if LowerIsBetter(metric) {
		gain = -gain
	}
	return defined && gain > 1e-6*baseline[metric]
}

// ndcgRanks is the number of top-ranked records of a group that ndcg counts.
const ndcgRanks = 10

// rankedByGroup returns the indices of the records by group, and within a group by descending score.
func (r *Records) rankedByGroup() []int {
	order := sequence(len(r.list))
	slices.SortFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(r.list[a].Group, r.list[b].Group), cmp.Compare(r.scores[b], r.scores[a]), a-b)
	})
	return order
}

// ndcg returns the normalized discounted cumulative gain at ndcgRanks. The label is the gain, and records with equal
// scores share their mean gain (McSherry & Najork 2008). The result is the mean over the groups that have several records
// and any gain, each with the mean weight of its records.
func (r *Records) ndcg() (value float64, ok bool) {
	if !r.HasGroups || r.Task == Multiclass || slices.ContainsFunc(r.list, func(a Record) bool { return a.Target < 0 }) {
		return 0, false
	}
	order := r.rankedByGroup()
	var discounts [ndcgRanks]float64
	for rank := range discounts {
		discounts[rank] = math.Ln2 / formula.Log(float64(rank+2))
	}
	var result mean
	var gains, scores []float64
	for start := 0; start < len(order); {
		gains, scores = gains[:0], scores[:0]
		var weight mean
		for group := r.list[order[start]].Group; start < len(order) && r.list[order[start]].Group == group; start++ {
			record := r.list[order[start]]
			gains = append(gains, record.Target+float64(record.Label))
			scores = append(scores, r.scores[order[start]])
			weight.add(record.Weight, 1)
		}
		actual := discountedGain(gains, scores, discounts[:])
		slices.SortFunc(gains, func(a, b float64) int { return cmp.Compare(b, a) })
		if ideal := discountedGain(gains, gains, discounts[:]); ideal > 0 && len(gains) > 1 {
			result.add(actual/ideal, weight.value())
		}
	}
	return result.value(), result.weight > 0
}

// discountedGain returns the DCG of records that are sorted by descending score.
func discountedGain(gains, scores, discounts []float64) (total float64) {
	for rank := 0; rank < min(len(gains), len(discounts)); {
		var gain mean
		discount := 0.0
		for score := scores[rank]; rank < len(gains) && scores[rank] == score; rank++ {
			gain.add(gains[rank], 1)
			if rank < len(discounts) {
				discount += discounts[rank]
			}
		}
		total += float64(gain.value() * discount)
	}
	return total
}
