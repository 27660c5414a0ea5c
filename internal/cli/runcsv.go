package cli

import (
	"encoding/csv"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/filter"
)

// writeRunCSV writes the columns that were asked for, or all that the runs have. Each run has its attributes as well.
func writeRunCSV(out io.Writer, runs []*weirv1.RunSummary, fields []filter.Field) error {
	attributes := []filter.Field{}
	for _, name := range filter.Attributes() {
		attributes = append(attributes, filter.Field{Kind: filter.Attribute, Name: name})
	}
	if len(fields) == 0 {
		fields = allFields(runs)
	}
	fields = append(attributes, fields...)
	w := csv.NewWriter(out)
	line := make([]string, len(fields))
	for i, field := range fields {
		line[i] = strings.ReplaceAll(field.String(), "`", "")
	}
	_ = w.Write(line) // Error says it at the end.
	for _, run := range runs {
		for i, field := range fields {
			line[i] = cell(fieldOf(run, field))
		}
		_ = w.Write(line)
	}
	w.Flush()
	return w.Error()
}

// cell keeps a spreadsheet from taking a text for a formula.
func cell(text string) string {
	if text == "" || !strings.ContainsRune("=+-@\t\r", rune(text[0])) {
		return text
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return text
	}
	return "'" + text
}

func allFields(runs []*weirv1.RunSummary) []filter.Field {
	found := make(map[filter.Field]bool)
	for _, run := range runs {
		for name := range run.GetParams() {
			found[filter.Field{Kind: filter.Param, Name: name}] = true
		}
		for name := range run.GetMetrics() {
			found[filter.Field{Kind: filter.Metric, Name: name}] = true
		}
		for name := range run.GetTags() {
			found[filter.Field{Kind: filter.Tag, Name: name}] = true
		}
	}
	return slices.SortedFunc(maps.Keys(found), func(a, b filter.Field) int { return strings.Compare(a.String(), b.String()) })
}
