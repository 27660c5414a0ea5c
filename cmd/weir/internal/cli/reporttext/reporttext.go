// Package reporttext formats evaluation reports for the terminal.
package reporttext

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model/evaluation"
)

// Limits that keep a report readable. The JSON has everything.
const (
	maxCell          = 32 // characters of a name or a value
	maxMatrixClasses = 12
	summaryRows      = 5
	fullRows         = 20
	valuesPerError   = 3
	curveRows        = 10
)

// metricOrder lists the metrics in the order in which they are shown.
var metricOrder = []string{
	"accuracy", "precision", "recall", "f1", "auc", "group_auc", "average_precision", "ndcg", "log_loss", "calibration",
	"calibration_error", "pinball_loss", "poisson_deviance", "tweedie_deviance", "rmse", "mae", "r2",
}

// metricNames returns metricOrder, followed by the further metrics that were requested for any of the reports.
func metricNames(reports ...*evaluation.Report) []string {
	var requested []string
	for _, r := range reports {
		for name := range r.Metrics {
			if _, err := evaluation.ParseMetric(name); err == nil && !slices.Contains(metricOrder, name) {
				requested = append(requested, name)
			}
		}
	}
	slices.Sort(requested)
	return slices.Concat(metricOrder, slices.Compact(requested))
}

// page is text that consists of titled tables.
type page struct{ strings.Builder }

// table adds a table, unless it has no rows.
func (p *page) table(title string, header []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	var text strings.Builder
	_ = output.Table(&text, append([][]string{header}, rows...)) // A builder does not fail.
	fmt.Fprintf(p, "\n%s\n", title)
	for line := range strings.Lines(text.String()) {
		fmt.Fprintf(p, "  %s\n", strings.TrimRight(line, " \n"))
	}
}

// cell makes user data safe for a table.
func cell(text string) string { return humanize.Truncate(output.OneLine(text), maxCell) }

// number formats a value with at least four significant digits.
func number(x float64) string {
	if magnitude := math.Abs(x); magnitude >= 1000 && magnitude < 1e12 {
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
	return strconv.FormatFloat(x, 'g', 4, 64)
}

// metric formats a metric, or a dash if it is undefined.
func metric(metrics map[string]float64, name string) string {
	if x, defined := metrics[name]; defined {
		return number(x)
	}
	return "-"
}

// Summary returns the main parts of a report, for a reader who also sees the step's warnings and slices.
func Summary(title string, r *evaluation.Report) string {
	var p page
	p.overview(title, r)
	p.importance(r.Importance, summaryRows)
	p.worst(r.Worst, summaryRows)
	return p.String()
}

// Full returns all parts of a report.
func Full(title string, r *evaluation.Report) string {
	var p page
	p.overview(title, r)
	p.curves(r)
	p.slices(r)
	p.importance(r.Importance, fullRows)
	p.worst(r.Worst, fullRows)
	if len(r.Warnings) > 0 {
		p.WriteString("\n")
	}
	for _, warning := range r.Warnings {
		fmt.Fprintf(&p, "warning: %s\n", output.OneLine(warning))
	}
	return p.String()
}

// describeData returns the size, the label, the positive class and the roles of the evaluated data.
func describeData(r *evaluation.Report) string {
	d := r.Data
	text := fmt.Sprintf("%s, label %s", humanize.Amount(d.Records, "record"), cell(d.Label))
	if r.Positive != "" {
		text += ", positive class " + cell(r.Positive)
	}
	if d.Weight != "" {
		text += ", weighted by " + cell(d.Weight)
	}
	if d.Group != "" {
		text += ", grouped by " + cell(d.Group)
	}
	return text
}

func (p *page) overview(title string, r *evaluation.Report) {
	fmt.Fprintf(p, "report of %s: %s\n", title, describeData(r))
	if t := r.Threshold; t != nil {
		fmt.Fprintf(p, "predicts %s from a probability of %s (%s)\n", cell(t.Class), number(t.Value), output.OneLine(t.Objective))
	}
	var rows [][]string
	for _, name := range metricNames(r) {
		if x, defined := r.Metrics[name]; defined {
			rows = append(rows, []string{name, number(x), metric(r.Baseline.Metrics, name)})
		}
	}
	p.table("metrics, beside the constant prediction "+cell(r.Baseline.Prediction), []string{"METRIC", "MODEL", "CONSTANT"}, rows)

	rows = nil
	for _, c := range r.Classes {
		rows = append(rows, []string{cell(c.Name), strconv.Itoa(c.Records), number(c.Precision), number(c.Recall), number(c.F1)})
	}
	p.table("classes", []string{"CLASS", "RECORDS", "PRECISION", "RECALL", "F1"}, rows)
	p.confusion("confusion matrix", r.Confusion)
	if res := r.Residuals; res != nil {
		header := []string{"MEAN", "DEVIATION"}
		row := []string{number(res.Mean), number(res.Deviation)}
		for _, q := range res.Quantiles {
			header, row = append(header, fmt.Sprintf("P%.0f", 100*q.Level)), append(row, number(q.Value))
		}
		p.table("residuals (label minus prediction)", header, [][]string{row})
	}
}

// confusion adds a confusion matrix or, if it is too wide, its largest errors.
func (p *page) confusion(title string, c *evaluation.Confusion) {
	if c == nil {
		return
	}
	var names []string
	for _, name := range c.Classes {
		names = append(names, cell(name))
	}
	if c.Other {
		names = append(names, "(other)")
	}
	var rows [][]string
	if len(names) <= maxMatrixClasses {
		for i, counts := range c.Counts {
			rows = append(rows, []string{names[i]})
			for _, count := range counts {
				rows[i] = append(rows[i], number(count))
			}
		}
		p.table(title, append([]string{`ACTUAL \ PREDICTED`}, names...), rows)
		return
	}
	var pairs [][2]int
	for i, counts := range c.Counts {
		for j, count := range counts {
			if i != j && count > 0 {
				pairs = append(pairs, [2]int{i, j})
			}
		}
	}
	slices.SortStableFunc(pairs, func(a, b [2]int) int { return cmp.Compare(c.Counts[b[0]][b[1]], c.Counts[a[0]][a[1]]) })
	for _, pair := range pairs[:min(len(pairs), maxMatrixClasses)] {
		rows = append(rows, []string{names[pair[0]], names[pair[1]], number(c.Counts[pair[0]][pair[1]])})
	}
	p.table(title+": the most frequent errors", []string{"ACTUAL", "PREDICTED", "COUNT"}, rows)
}

// curves adds the residuals by prediction, the curves of a binary task, or the areas of several classes.
func (p *page) curves(r *evaluation.Report) {
	var rows [][]string
	switch {
	case r.Residuals != nil:
		for _, bin := range r.Residuals.ByPrediction {
			rows = append(rows, []string{number(bin.Predicted), number(bin.Actual), number(bin.RMSE), strconv.Itoa(bin.Records)})
		}
		p.table("residuals by prediction", []string{"PREDICTED", "ACTUAL", "RMSE", "RECORDS"}, rows)
	case r.Task == evaluation.Multiclass:
		for _, c := range r.Curves {
			rows = append(rows, []string{cell(c.Class), number(c.AUC), number(c.AveragePrecision)})
		}
		p.table("each class against all others", []string{"CLASS", "AUC", "AVERAGE PRECISION"}, rows)
	case len(r.Curves) > 0:
		c, reached := r.Curves[0], 0
		for _, point := range c.Points { // the first point in each tenth of recall
			if tenths := int(point.Recall * curveRows); tenths > reached {
				rows = append(rows, []string{number(point.Threshold), number(point.Recall), number(point.Precision), number(point.FalsePositiveRate)})
				reached = tenths
			}
		}
		p.table("ROC and precision-recall curves of "+cell(c.Class), []string{"THRESHOLD", "RECALL", "PRECISION", "FALSE POSITIVE RATE"}, rows)
		rows = nil
		for _, bin := range c.Calibration {
			rows = append(rows, []string{number(bin.Predicted), number(bin.Observed), strconv.Itoa(bin.Records)})
		}
		p.table("calibration curve of "+cell(c.Class), []string{"PREDICTED", "OBSERVED", "RECORDS"}, rows)
	}
}

func (p *page) slices(r *evaluation.Report) {
	names := slices.DeleteFunc([]string{
		"accuracy", "precision", "recall", "auc", "log_loss", "pinball_loss", "poisson_deviance", "tweedie_deviance", "rmse", "mae",
	}, func(name string) bool {
		return !slices.ContainsFunc(r.Slices, func(s evaluation.Slice) bool { return metric(s.Metrics, name) != "-" })
	})
	header := []string{"SLICE", "VALUE", "RECORDS"}
	for _, name := range names {
		header = append(header, strings.ToUpper(name))
	}
	var rows [][]string
	for i, s := range r.Slices {
		rows = append(rows, []string{cell(s.Slice), cell(s.Value), strconv.Itoa(s.Records)})
		for _, name := range names {
			rows[i] = append(rows[i], metric(s.Metrics, name))
		}
	}
	p.table("slices", header, rows)
}

func (p *page) importance(importance *evaluation.Importance, limit int) {
	if importance == nil {
		return
	}
	var rows [][]string
	for _, c := range importance.Columns[:min(len(importance.Columns), limit)] {
		rows = append(rows, []string{cell(c.Column), number(c.Mean), number(c.Deviation)})
	}
	p.table(fmt.Sprintf("permutation importance: how much worse %s gets when a column is shuffled", importance.Metric),
		[]string{"COLUMN", "MEAN", "DEVIATION"}, rows)
}

func (p *page) worst(worst []evaluation.Error, limit int) {
	var rows [][]string
	for _, e := range worst[:min(len(worst), limit)] {
		var values []string
		for _, v := range e.Values[:min(len(e.Values), valuesPerError)] {
			values = append(values, cell(v.Column)+"="+cell(v.Value))
		}
		place := cmp.Or(output.OneLine(e.Place), strconv.Itoa(e.Record+1))
		rows = append(rows, []string{place, cell(e.Actual), cell(e.Predicted), number(e.Error), strings.Join(values, ", ")})
	}
	p.table("worst errors", []string{"RECORD", "ACTUAL", "PREDICTED", "ERROR", "VALUES"}, rows)
}
