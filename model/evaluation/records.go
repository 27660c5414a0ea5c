package evaluation

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// Record is the label of one record and a model's prediction for it.
type Record struct {
	// Index is the record's position in its dataset.
	Index int
	// Label and Class are the actual and the predicted class. Target is the label of a regression.
	Label, Class int32
	Target       float64
	// Weight is 1 if the data has no weights.
	Weight float64
	Group  uint64

	likelihood float64 // the probability of Label
}

// Records holds the predictions of one model. Set the exported fields, then call Add.
type Records struct {
	Task Task
	// Classes is nil for regression.
	Classes   []string
	HasGroups bool
	Loss      Loss
	// Requested are further metrics to compute.
	Requested []Metric

	list []Record
	// scores has width() values per record: the predicted number, the probability of the second of two classes, or the
	// probabilities of all classes.
	scores []float64
}

// width returns the number of scores per record. It is 0 if there are too many classes for curves.
func (r *Records) width() int {
	switch {
	case r.Task != Multiclass:
		return 1
	case len(r.Classes) <= maxCurveClasses:
		return len(r.Classes)
	}
	return 0
}

// Capacity returns the maximum number of records from which a report is computed. This bounds the memory to about 100 MB.
// The bound does not apply if metrics are requested, because sampling the records would break up their groups.
func (r *Records) Capacity() int {
	if len(r.Requested) > 0 {
		return math.MaxInt32
	}
	return 8_000_000 / (7 + max(r.width(), 1))
}

// Memory estimates the bytes that the report of a dataset needs.
func Memory(records int) int64 { return min(100*int64(records), 100<<20) }

// Add appends a record, given its predicted number or the probabilities of all classes, which must be finite. It ignores
// a record without weight.
func (r *Records) Add(record Record, predictions []float64) {
	if record.Weight == 0 {
		return
	}
	if r.Task != Regression {
		record.likelihood = predictions[record.Label]
	}
	r.list = append(r.list, record)
	r.scores = append(r.scores, predictions[len(predictions)-r.width():]...)
}

// Grow reserves memory for n more records.
func (r *Records) Grow(n int) {
	r.list, r.scores = slices.Grow(r.list, n), slices.Grow(r.scores, n*r.width())
}

// All returns the records in the order in which they were added. The caller must not modify them.
func (r *Records) All() []Record { return r.list }

// Empty returns records of the same task.
func (r *Records) Empty() *Records {
	return &Records{Task: r.Task, Classes: r.Classes, HasGroups: r.HasGroups, Loss: r.Loss, Requested: r.Requested}
}

// Select returns the records with the given values of Index. Records must have been added by ascending Index.
func (r *Records) Select(indexes []int) *Records {
	selected, width := r.Empty(), r.width()
	for _, index := range indexes {
		if i, found := slices.BinarySearchFunc(r.list, index, func(a Record, b int) int { return cmp.Compare(a.Index, b) }); found {
			selected.list = append(selected.list, r.list[i])
			selected.scores = append(selected.scores, r.scores[i*width:(i+1)*width]...)
		}
	}
	return selected
}

// Sampler selects exactly Wanted of Total items at random, in one pass (Knuth's algorithm S).
type Sampler struct {
	Seed          uint64
	Wanted, Total int
}

// Take reports whether the next item is selected.
func (s *Sampler) Take() bool {
	key := random.Key{Seed: s.Seed, Purpose: random.Evaluate}
	taken := s.Wanted >= s.Total || random.Uint64(key, uint64(s.Total))%uint64(s.Total) < uint64(s.Wanted)
	s.Total--
	if taken {
		s.Wanted--
	}
	return taken
}

// Report returns the parts of the report that depend only on the records, of which there must be at least one. The
// caller adds the rest, and any metrics that it has computed itself.
func (r *Records) Report() *Report {
	report := &Report{Format: Format, Task: r.Task, Quantile: r.Loss.Quantile, VariancePower: r.Loss.VariancePower, Baseline: r.baseline(), Worst: r.worst()}
	report.Metrics, report.Curves = r.measure()
	report.Baseline.Beaten = beats(report.Baseline.Metric, report.Metrics, report.Baseline.Metrics)
	if r.Task == Binary || r.Task == Ranking {
		report.Positive = Truncate(r.Classes[1])
	}
	switch r.Task {
	case Regression:
		report.Residuals = r.residuals()
	case Binary, Multiclass:
		report.Classes, report.Confusion = r.classify()
	}
	return report
}

// Truncate shortens a name or a value for a report, and makes it valid UTF-8.
func Truncate(text string) string {
	if len(text) > maxTextBytes {
		return strings.ToValidUTF8(text[:maxTextBytes], "") + "…"
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}

// formatNumber formats a label or a prediction. More digits would show the rounding errors of float32.
func formatNumber(x float64) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 6, 64), 64) // It parses what it has formatted.
	if magnitude := max(x, -x); magnitude >= 1e-4 && magnitude < 1e15 {
		return strconv.FormatFloat(rounded, 'f', -1, 64)
	}
	return strconv.FormatFloat(rounded, 'g', -1, 64)
}

// ratio returns a / b, or 0 if b is 0.
func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// mean accumulates a weighted mean.
type mean struct{ sum, weight float64 }

func (m *mean) add(x, weight float64) {
	m.sum += float64(x * weight)
	m.weight += weight
}

func (m mean) value() float64 { return ratio(m.sum, m.weight) }
