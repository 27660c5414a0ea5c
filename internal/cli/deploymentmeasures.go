package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// shownValues is how many values of a column are shown of each version. Processes may have told of different ones.
const shownValues = 20

// printRecords says how the records of a deployment differ from those of the training, with a table of its metrics, and one for each column
// with slices.
func printRecords(w io.Writer, records *weirv1.ShowRecordsResponse) error {
	if len(records.GetVersions()) == 0 && records.GetDrift() == "" {
		return nil
	}
	if _, err := fmt.Fprintf(w, "\n%s\n", records.GetSummary()); err != nil {
		return err
	}
	metrics := [][]string{{"METRIC", "VERSION", "MEAN", "RECORDS"}}
	columns, names := make(map[string]bool), make(map[string]bool)
	versionOf := func(v *weirv1.RecordFigures) string { return fmt.Sprintf("%s@%d", v.GetModel(), v.GetVersion()) }
	for _, v := range records.Versions {
		for _, name := range slices.Sorted(maps.Keys(v.GetMetrics())) {
			names[name] = true
			metrics = append(metrics, []string{name, versionOf(v), describeMean(v.Metrics[name]), strconv.FormatUint(v.Metrics[name].GetRecords(), 10)})
		}
		for _, s := range v.GetSlices() {
			columns[s.GetColumn()] = true
		}
	}
	tables := [][][]string{metrics}
	for _, column := range slices.Sorted(maps.Keys(columns)) {
		rows := [][]string{append([]string{column, "VERSION", "RECORDS", "PREDICTION"}, slices.Sorted(maps.Keys(names))...)}
		for _, v := range records.Versions {
			shown := 0
			for _, s := range v.GetSlices() { // The most frequent ones come first.
				if s.GetColumn() != column || shown == shownValues {
					continue
				}
				shown++
				row := []string{cmp.Or(oneLine(s.GetValue()), "(missing)"), versionOf(v), strconv.FormatUint(s.GetRecords(), 10), describeMean(s.GetPrediction())}
				for _, name := range rows[0][4:] {
					row = append(row, describeMean(s.GetMetrics()[name]))
				}
				rows = append(rows, row)
			}
		}
		tables = append(tables, rows)
	}
	for _, rows := range tables {
		if len(rows) == 1 {
			continue
		}
		fmt.Fprintln(w)
		if err := table(w, rows); err != nil {
			return err
		}
	}
	return nil
}

func describeMean(m *weirv1.RecordMean) string {
	if m == nil || m.Mean == nil {
		return "-"
	}
	if math.Abs(*m.Mean) >= 1000 {
		return strconv.FormatFloat(*m.Mean, 'f', 0, 64)
	}
	return threeDigits(*m.Mean)
}
