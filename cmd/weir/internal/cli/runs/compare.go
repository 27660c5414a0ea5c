package runs

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/runs/summary"
)

func newRunCompareCommand() *cobra.Command {
	request := new(weirv1.CompareRunsRequest)
	var format output.Format
	var diverges bool
	var step string
	cmd := &cobra.Command{
		Use:   "compare RUN...",
		Short: "Compare the parameters and metrics of runs",
		Long: `Show the parameters, data and code files that differ between runs, and all of their metrics.
A warning is printed if the runs were evaluated on different files or splits.

A sweep, or a run with nested MLflow runs, is expanded to its child runs. For more than
eight runs, the output shows hyperparameter importance and the best runs.

With --diverge, find the first training step at which two runs part, and the tensors that
differ after it. This replays both jobs in new runs, as 'weir run records' does.`,
		Example: `  weir run compare 12 14
  weir run compare --diverge 12 14
  weir run compare 12  # compare the child runs of a sweep
  weir run compare $(weir run ls "tags.sweep = 'rates'" -o name)`,
		Args: cobra.MinimumNArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			if diverges {
				return diverge(ctx, cmd, client, args, step, format)
			} else if step != "" {
				return exitcode.Usagef("--step requires --diverge")
			}
			request.Runs = args
			comparison, err := client.CompareRuns(ctx, request)
			if err != nil {
				return err
			}
			return format.Write(cmd.OutOrStdout(), comparison, func(w io.Writer) error { return printComparison(w, comparison) })
		}),
	}
	cmd.Flags().BoolVar(&request.All, "all", false, "also show parameters and data that are the same in all runs")
	cmd.Flags().StringVar(&request.Metric, "metric", "",
		"metric to rank by, such as evaluate.auc (default: the sweep's objective, or else a metric selected automatically, preferring validation metrics)")
	cmd.Flags().StringVar(&request.Best, "best", "", "which value is best: \"highest\" or \"lowest\" (default: inferred from the metric name)")
	cmd.Flags().BoolVar(&diverges, "diverge", false, "replay two runs to find the training step and the tensors at which they part")
	cmd.Flags().StringVar(&step, "step", "", "with --diverge, the workflow step, if the runs train several models")
	output.AddFlag(cmd, &format)
	return cmd
}

const (
	// maxCell is the maximum width of a cell in a comparison.
	maxCell = 40
	// maxSideBySide is the maximum number of runs that are shown as columns. Larger comparisons list only the best
	// runs, as rows.
	maxSideBySide = 8
	// bestRuns is the number of runs that a large comparison lists, and maxColumns is the number of parameters shown for
	// each run.
	bestRuns   = 10
	maxColumns = 6
)

func printComparison(w io.Writer, c *weirv1.CompareRunsResponse) error {
	output.Warnings(w, c.GetWarnings())
	fmt.Fprintln(w, c.GetSentence())
	if len(c.GetRuns()) > 1 && rankingMetric(c).GetDirectionUnknown() {
		fmt.Fprintln(w, "To rank them, add --best highest or --best lowest.")
	} else if len(c.GetRuns()) > 1 && c.GetMetric() == "" && len(c.GetMetrics()) > 1 {
		fmt.Fprintln(w, "To rank them, name a metric with --metric.")
	}
	fmt.Fprintln(w)
	if len(c.GetRuns()) > maxSideBySide {
		return printLargeComparison(w, c)
	}
	header := []string{""}
	for _, run := range c.GetRuns() {
		header = append(header, fmt.Sprintf("run %d", run.GetNumber()))
	}
	rows := [][]string{header}
	section := func(name string, n int, row func(i int) (string, []string)) {
		for i := range n {
			if i == 0 {
				// Pad the row: a shorter row would end the column block, and the rows below it would get different
				// widths.
				rows = append(rows, append([]string{name}, make([]string, len(c.GetRuns()))...))
			}
			name, values := row(i)
			cells := []string{"  " + output.OneLine(name)}
			for _, value := range values {
				cells = append(cells, comparisonCell(value))
			}
			rows = append(rows, cells)
		}
	}
	section("parameters", len(c.GetSettings()), func(i int) (string, []string) { return c.Settings[i].GetLabel(), c.Settings[i].GetValues() })
	section("data", len(c.GetData()), func(i int) (string, []string) { return c.Data[i].GetName(), c.Data[i].GetValues() })
	section("code", len(c.GetCode()), func(i int) (string, []string) { return c.Code[i].GetName(), c.Code[i].GetValues() })
	metricSection := func(name string, isIncidental bool) {
		metrics := slices.DeleteFunc(slices.Clone(c.GetMetrics()), func(m *weirv1.ComparedMetric) bool {
			return isIncidental != (m.GetIncidental() && m.GetName() != c.GetMetric())
		})
		section(name, len(metrics), func(i int) (string, []string) {
			values := make([]string, len(c.Runs))
			for j := range values {
				values[j] = formatMetric(metrics[i], j)
			}
			return metrics[i].GetName(), values
		})
	}
	metricSection("metrics", false)
	metricSection("counts and timings", true)
	return output.Table(w, rows)
}

// rankingMetric returns the metric that ranks the runs, or nil.
func rankingMetric(c *weirv1.CompareRunsResponse) *weirv1.ComparedMetric {
	for _, m := range c.GetMetrics() {
		if m.GetName() == c.GetMetric() {
			return m
		}
	}
	return nil
}

func comparisonCell(value string) string {
	return humanize.Truncate(output.OrDash(output.OneLine(value)), maxCell)
}

// formatMetric formats the value of a metric for the run with the given index, or returns "" if the run has none.
func formatMetric(m *weirv1.ComparedMetric, run int) string {
	if x := m.GetValues()[run]; !math.IsNaN(x) {
		return summary.FormatMetric(x)
	}
	return ""
}

// printLargeComparison prints the hyperparameter importance, followed by the best runs.
func printLargeComparison(w io.Writer, c *weirv1.CompareRunsResponse) error {
	rows := [][]string{{"PARAMETER", "IMPORTANCE", "VALUES"}}
	for _, s := range c.GetSettings() {
		importance := "-"
		if s.Explains != nil {
			importance = fmt.Sprintf("%.0f%%", 100*s.GetExplains())
		}
		values := slices.Compact(slices.Sorted(slices.Values(s.GetValues())))
		listed := strings.Join(values, ", ")
		if len(values) > maxSideBySide {
			listed = fmt.Sprintf("%d distinct values", len(values))
		}
		rows = append(rows, []string{output.OneLine(s.GetLabel()), importance, comparisonCell(listed)})
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	metric := rankingMetric(c)
	order := c.GetRanking()
	rest := "more that ranked no higher"
	switch {
	case metric == nil:
		return nil
	case metric.GetDirectionUnknown():
		for i := range c.GetRuns() {
			order = append(order, uint32(i))
		}
		rest = "more"
	}
	settings := c.GetSettings()[:min(len(c.GetSettings()), maxColumns)]
	rows = [][]string{{"RUN", strings.ToUpper(metric.GetName()[strings.LastIndexByte(metric.GetName(), '.')+1:])}}
	for _, s := range settings {
		rows[0] = append(rows[0], strings.ToUpper(output.OneLine(s.GetLabel())))
	}
	for _, i := range order[:min(len(order), bestRuns)] {
		row := []string{fmt.Sprint(c.Runs[i].GetNumber()), formatMetric(metric, int(i))}
		if c.Runs[i].GetPruned() {
			row[0] += " (pruned)"
		}
		row[0] += exactnessMark(c.Runs[i].GetNotExact())
		for _, s := range settings {
			row = append(row, comparisonCell(s.GetValues()[i]))
		}
		rows = append(rows, row)
	}
	fmt.Fprintln(w)
	if err := output.Table(w, rows); err != nil {
		return err
	}
	if omitted := len(order) - bestRuns; omitted > 0 {
		fmt.Fprintf(w, "… and %d %s; use -o json to see all\n", omitted, rest)
	}
	return nil
}
