package serving

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/output"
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
		add := func(name string, format func(float64) string, get func(*weirv1.LiveMetrics) float64) {
			row := []string{version, name, strconv.FormatUint(total.GetRecords(), 10), format(get(total)), "-"}
			if recent.GetRecords() > 0 {
				row[4] = format(get(recent))
			}
			rows = append(rows, row)
		}
		number := func(x float64) string { return describeMean(&weirv1.RecordMean{Mean: &x}) }
		switch {
		case total.GetRecords() == 0:
		case total.Accuracy != nil:
			add("accuracy", formatPercent, (*weirv1.LiveMetrics).GetAccuracy)
		default:
			add("MAE", number, (*weirv1.LiveMetrics).GetMae)
			add("RMSE", number, (*weirv1.LiveMetrics).GetRmse)
		}
		for _, name := range slices.Sorted(maps.Keys(v.GetValues())) {
			mean := v.Values[name]
			rows = append(rows, []string{version, "mean " + output.OneLine(name), strconv.FormatUint(mean.GetRecords(), 10), describeMean(mean), "-"})
		}
	}
	fmt.Fprintln(w)
	if len(rows) > 1 {
		if err := output.Table(w, rows); err != nil {
			return err
		}
	}
	if f.GetSampleEvery() > 0 { // Otherwise the feedback could not be read.
		fmt.Fprintf(w, "Feedback: %s matched, %s pending, %s late, %s unknown, %s duplicate, %s malformed.\n", humanize.Count(f.GetMatched()),
			humanize.Count(f.GetPending()), humanize.Count(f.GetLate()), humanize.Count(f.GetUnknown()), humanize.Count(f.GetDuplicate()), humanize.Count(f.GetMalformed()))
	}
	for _, note := range f.GetNotes() {
		fmt.Fprintln(w, note)
	}
	return nil
}
