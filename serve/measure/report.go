package measure

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/text/formula"
)

// Report is a snapshot of Measures. Its counts and sums can be added across processes.
type Report struct {
	// Metrics has the mean of each formula, by name.
	Metrics map[string]Mean `json:"metrics,omitempty"`
	// Slices has the most frequent values, by column and value. A missing value is "".
	Slices map[string]map[string]Slice `json:"slices,omitempty"`
}

// Mean summarizes Count numbers. Its Mean field is nil if Count is 0.
type Mean struct {
	Count uint64   `json:"count"`
	Sum   float64  `json:"sum"`
	Mean  *float64 `json:"mean"`
}

// Slice summarizes the records that have one value.
type Slice struct {
	Records uint64 `json:"records"`
	// Score is the predicted number, the probability of the second of two classes, or the highest probability among
	// more classes.
	Score   Mean            `json:"score"`
	Metrics map[string]Mean `json:"metrics,omitempty"`
}

// Report returns the current values.
func (m *Measures) Report() Report {
	report := Report{Metrics: m.reportMeans(m.means)}
	for i := range m.slices {
		s := &m.slices[i]
		groups := slices.Clone(s.groups)
		slices.SortFunc(groups, func(a, b group) int {
			return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(a.value.Text, b.value.Text), cmp.Compare(a.value.Number, b.value.Number))
		})
		values := make(map[string]Slice)
		for _, g := range groups[:min(len(groups), reportedValues)] {
			name := g.value.Text
			if s.column.Kind == formula.Number && g.value.Is {
				name = strconv.FormatFloat(g.value.Number, 'f', -1, 64)
			}
			values[name] = Slice{Records: g.records, Score: g.score.report(), Metrics: m.reportMeans(g.means)}
		}
		if report.Slices == nil {
			report.Slices = make(map[string]map[string]Slice)
		}
		report.Slices[s.column.Name] = values
	}
	return report
}

func (m *Measures) reportMeans(means []mean) map[string]Mean {
	if len(means) == 0 {
		return nil
	}
	report := make(map[string]Mean, len(means))
	for i, sum := range means {
		report[m.metrics[i].name] = sum.report()
	}
	return report
}

func (m mean) report() Mean {
	report := Mean{Count: m.count, Sum: m.sum}
	if m.count > 0 {
		report.Mean = new(m.sum / float64(m.count))
	}
	return report
}
