package summary

import (
	"cmp"
	"math"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runs/filter"
)

// maxSampled is the number of runs that are examined to choose the columns of a list.
const maxSampled = 200

// Columns returns the settings that best distinguish runs, at most limit, for use as the columns of a list. Each has
// its shortest unambiguous name.
func Columns(runs []*weirv1.RunSummary, limit int) []filter.Field {
	runs = runs[:min(len(runs), maxSampled)]
	type column struct {
		row
		weight float64
	}
	var found []column
	for _, r := range dedupSettings(rows(runs, (*weirv1.RunSummary).GetParams, Text)) {
		if weight := distinctness(r); weight > 0 {
			found = append(found, column{r, weight})
		}
	}
	slices.SortStableFunc(found, func(a, b column) int { return cmp.Or(cmp.Compare(b.weight, a.weight), len(a.name)-len(b.name)) })
	var fields []filter.Field
	var selected []row
	for _, c := range found {
		if slices.ContainsFunc(selected, func(r row) bool { return isDuplicate(c.row, r) }) {
			continue // the same setting under another name
		}
		if len(fields) == limit {
			break
		}
		selected = append(selected, c.row)
		fields = append(fields, filter.Field{Kind: filter.Param, Name: shortestName(c.name, runs)})
	}
	return fields
}

// isDuplicate reports whether r adds no information to other, as with a workflow input and the setting that reads it.
func isDuplicate(r, other row) bool {
	for i, value := range r.values {
		if value != "" && value != other.values[i] {
			return false
		}
	}
	return true
}

// distinctness scores how well a setting distinguishes runs: the entropy of its values, weighted by the fraction of
// runs that have it. Seeds score 0, as do paths and long strings that differ in most runs.
func distinctness(r row) float64 {
	counts := make(map[string]int)
	present := 0
	for _, value := range r.values {
		if value != "" {
			counts[value]++
			present++
		}
	}
	if len(counts) < 2 || lastWord(r.name) == "seed" {
		return 0
	}
	entropy, hasLongValue := 0.0, false
	for value, count := range counts {
		fraction := float64(count) / float64(present)
		entropy -= fraction * math.Log2(fraction)
		if value[0] == '[' || value[0] == '{' {
			return 0 // Lists and objects do not fit in a column.
		}
		hasLongValue = hasLongValue || value[0] == '/' || len(value) > 40
	}
	if hasLongValue && len(counts) > present/2 {
		return 0
	}
	// Cap the entropy at that of eight values. Round, so that ties are broken by name and not by floating-point noise.
	return math.Round(100*min(entropy, 3)*float64(present)/float64(len(r.values))) / 100
}

// shortestName returns the shortest suffix of name that resolves to the same value in every run.
func shortestName(name string, runs []*weirv1.RunSummary) string {
	for dot := strings.LastIndexByte(name, '.'); dot > 0; dot = strings.LastIndexByte(name[:dot], '.') {
		if !slices.ContainsFunc(runs, func(run *weirv1.RunSummary) bool {
			found, ok := FindParam(run, name[dot+1:])
			return run.GetParams()[found] != run.GetParams()[name] || (!ok && run.GetParams()[name] != "")
		}) {
			return name[dot+1:]
		}
	}
	return name
}

// Trim removes from a summary everything but the given settings and metrics, and its main metric. The remaining values
// are keyed by the names in fields.
func Trim(run *weirv1.RunSummary, fields []filter.Field) {
	params, metrics := make(map[string]string), make(map[string]float64)
	if value, ok := run.GetMetrics()[run.GetMainMetric()]; ok {
		metrics[run.MainMetric] = value
	}
	for _, f := range fields {
		switch f.Kind {
		case filter.Param:
			if name, ok := FindParam(run, f.Name); ok {
				params[f.Name] = run.Params[name]
			}
		case filter.Metric:
			if name, ok := Find(run.GetMetrics(), f.Name); ok {
				metrics[f.Name] = run.Metrics[name]
			}
		}
	}
	run.Params, run.Metrics, run.ShadowedParams = params, metrics, nil
}
