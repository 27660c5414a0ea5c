package reporttext

import (
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/model/evaluation"
)

// SideBySide formats two reports in shared tables. It names the better model only for metrics that are comparable.
func SideBySide(nameA, nameB string, a, b *evaluation.Report) string {
	var p page
	fmt.Fprintf(&p, "%s: %s\n%s: %s\n", nameA, describeData(a), nameB, describeData(b))
	var rows [][]string
	for _, name := range metricNames(a, b) {
		x, hasA := a.Metrics[name]
		y, hasB := b.Metrics[name]
		row := []string{name, metric(a.Metrics, name), metric(b.Metrics, name), "-", "-"}
		if hasA && hasB && isComparable(name, a, b) {
			row[3] = fmt.Sprintf("%+.4g", y-x)
			switch lossA, lossB := asLoss(name, x), asLoss(name, y); {
			case lossA < lossB:
				row[4] = nameA
			case lossB < lossA:
				row[4] = nameB
			}
		}
		if hasA || hasB {
			rows = append(rows, row)
		}
	}
	if a.Threshold != nil || b.Threshold != nil {
		rows = append(rows, []string{"threshold", thresholdOf(a), thresholdOf(b), "-", "-"})
	}
	p.table("metrics", []string{"METRIC", nameA, nameB, "DIFFERENCE", "BETTER"}, rows)

	pair := func(title, key string, list func(*evaluation.Report) []entry) {
		p.table(title, []string{key, nameA, nameB}, join(list(a), list(b)))
	}
	pair("precision / recall by class", "CLASS", func(r *evaluation.Report) (list []entry) {
		for _, c := range r.Classes {
			list = append(list, entry{c.Name, cell(c.Name), number(c.Precision) + " / " + number(c.Recall)})
		}
		return list
	})
	p.confusion("confusion matrix of "+nameA, a.Confusion)
	p.confusion("confusion matrix of "+nameB, b.Confusion)
	if main := a.Baseline.Metric; main == b.Baseline.Metric && a.Quantile == b.Quantile && a.VariancePower == b.VariancePower {
		pair(main+" by slice", "SLICE", func(r *evaluation.Report) (list []entry) {
			for _, s := range r.Slices {
				list = append(list, entry{s.Slice + "=" + s.Value, cell(s.Slice) + "=" + cell(s.Value), metric(s.Metrics, main)})
			}
			return list
		})
		pair("permutation importance by "+main, "COLUMN", importances)
	}
	return p.String()
}

// asLoss converts a metric so that lower values are better.
func asLoss(name string, x float64) float64 {
	switch {
	case name == "calibration":
		return math.Abs(x - 1)
	case evaluation.LowerIsBetter(name):
		return x
	}
	return -x
}

func thresholdOf(r *evaluation.Report) string {
	if r.Threshold == nil {
		return "-"
	}
	return number(r.Threshold.Value) + " for " + cell(r.Threshold.Class)
}

// entry is one report's part of a row.
type entry struct{ key, title, value string }

func importances(r *evaluation.Report) (list []entry) {
	if r.Importance == nil {
		return nil
	}
	for _, c := range r.Importance.Columns {
		list = append(list, entry{c.Column, cell(c.Column), number(c.Mean)})
	}
	return list
}

// join returns a row for each key: the keys of a in order, then the keys that only b has.
func join(a, b []entry) (rows [][]string) {
	value := func(list []entry, key string) string {
		if i := slices.IndexFunc(list, func(e entry) bool { return e.key == key }); i >= 0 {
			return list[i].value
		}
		return "-"
	}
	seen := make(map[string]bool)
	for _, e := range slices.Concat(a, b) {
		if !seen[e.key] {
			rows = append(rows, []string{e.title, value(a, e.key), value(b, e.key)})
			seen[e.key] = true
		}
	}
	return rows
}
