package serving

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/humanize"
)

// printFeedback prints the live accuracy of each version, the means of other feedback values, and what was not counted.
func printFeedback(w io.Writer, f *weirv1.LiveFeedback) error {
	if f == nil {
		return nil
	}
	rows := [][]string{{"VERSION", "FEEDBACK", "RECORDS", "TOTAL", "LAST 24H"}}
	for _, v := range f.GetVersions() {
		version, total, recent := fmt.Sprintf("%s@%d", v.GetModel(), v.GetVersion()), v.GetTotal(), v.GetRecent()
		for _, row := range metricRows(total, recent) {
			rows = append(rows, []string{version, row.name, strconv.FormatUint(row.records, 10), row.values[0], row.values[1]})
		}
		for _, name := range slices.Sorted(maps.Keys(v.GetValues())) {
			mean := v.Values[name]
			rows = append(rows, []string{version, "mean " + output.OneLine(name), strconv.FormatUint(mean.GetRecords(), 10), describeMean(mean), "-"})
		}
	}
	fmt.Fprintln(w)
	if err := printComparison(w, f.GetComparison()); err != nil {
		return err
	}
	if len(rows) > 1 {
		if err := output.Table(w, rows); err != nil {
			return err
		}
	}
	if f.GetSampleEvery() > 0 { // Otherwise the feedback could not be read.
		fmt.Fprintf(w, "Feedback: %s matched, %s pending, %s late, %s unknown, %s duplicate, %s malformed.\n", humanize.Count(f.GetMatched()),
			humanize.Count(f.GetPending()), humanize.Count(f.GetLate()), humanize.Count(f.GetUnknown()),
			humanize.Count(f.GetDuplicate()), humanize.Count(f.GetMalformed()))
	}
	for _, note := range f.GetNotes() {
		fmt.Fprintln(w, note)
	}
	return nil
}

// metricRow is one metric of two sets of records.
type metricRow struct {
	name string
	// records is the number of records in the first set, or in one class of that set.
	records uint64
	values  [2]string
}

// metricRows returns the metrics of two sets, with "-" where one of them lacks a metric.
func metricRows(first, second *weirv1.LiveMetrics) (rows []metricRow) {
	if second == nil {
		second = new(weirv1.LiveMetrics)
	}
	add := func(name string, records uint64, format func(float64) string, values ...*float64) {
		row := metricRow{name, records, [2]string{"-", "-"}}
		for i, value := range values {
			if value != nil {
				row.values[i] = format(*value)
			}
		}
		if values[0] != nil || values[1] != nil {
			rows = append(rows, row)
		}
	}
	add("accuracy", first.Records, formatPercent, first.Accuracy, second.Accuracy)
	add("AUC", first.Records, formatError, first.Auc, second.Auc)
	add("log loss", first.Records, formatError, first.LogLoss, second.LogLoss)
	add("calibration of "+output.OneLine(cmp.Or(first.GetPositiveClass(), second.GetPositiveClass())), first.Records, formatError,
		first.Calibration, second.Calibration)
	add("MAE", first.Records, formatError, first.Mae, second.Mae)
	add("RMSE", first.Records, formatError, first.Rmse, second.Rmse)
	for _, class := range first.Classes {
		other := classOf(second, class.Name)
		add("precision of "+output.OneLine(class.Name), class.Records, formatPercent, class.Precision, other.Precision)
		add("recall of "+output.OneLine(class.Name), class.Records, formatPercent, class.Recall, other.Recall)
	}
	return rows
}

// classOf returns the metrics of a class, which are empty if it is unknown.
func classOf(m *weirv1.LiveMetrics, name string) *weirv1.LiveClass {
	if i := slices.IndexFunc(m.GetClasses(), func(c *weirv1.LiveClass) bool { return c.Name == name }); i >= 0 {
		return m.Classes[i]
	}
	return new(weirv1.LiveClass)
}

func formatError(x float64) string { return describeMean(&weirv1.RecordMean{Mean: &x}) }

// printComparison prints the metrics of a rollout's versions on equal terms, and introduces the totals that follow.
func printComparison(w io.Writer, c *weirv1.LiveComparison) error {
	if c == nil {
		return nil
	}
	rows := [][]string{
		{"SAME PERIOD", "CURRENT", "CANDIDATE"},
		{"labeled records", humanize.Count(c.Current.GetRecords()), humanize.Count(c.Candidate.GetRecords())},
	}
	if c.Paired {
		rows[0][0] = "SAME RECORDS"
	}
	for _, class := range c.Current.GetClasses() { // The rarer a class, the less certain its recall.
		name := "records of " + output.OneLine(class.Name)
		rows = append(rows, []string{name, humanize.Count(class.Records), humanize.Count(classOf(c.Candidate, class.Name).Records)})
	}
	for _, row := range metricRows(c.Current, c.Candidate) {
		rows = append(rows, []string{row.name, row.values[0], row.values[1]})
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	name, format := "MAE", func(x float64) string { return fmt.Sprintf("%+.3g", x) }
	if c.Metric == "accuracy" {
		name, format = "accuracy, in percentage points,", func(x float64) string { return fmt.Sprintf("%+.1f", 100*x) }
	}
	interval := "too few records for an interval"
	if c.Low != nil {
		interval = fmt.Sprintf("95%% interval: %s to %s", format(c.GetLow()), format(c.GetHigh()))
	}
	fmt.Fprintf(w, "The candidate's %s differs by %s (%s).\n\n", name, format(c.Difference), interval)
	return output.Println(w, "Lifetime totals cover different records, so do not compare versions by them:")
}
