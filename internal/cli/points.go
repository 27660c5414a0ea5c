package cli

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/internal/series"
)

// pointsPause is the time between two looks for new points.
const pointsPause = time.Second

// pointsView is what the flags of "run metrics" ask for.
type pointsView struct {
	step    string
	metrics []string
	format  string
	follow  bool
}

func newRunMetricsCommand() *cobra.Command {
	var view pointsView
	cmd := &cobra.Command{
		Use:   "metrics [RUN]",
		Short: "Show the training metrics of a run",
		Long: `Show the loss, validation scores, learning rate and throughput by training step, and the
metrics that command steps write to $WEIR_METRICS.

` + runArgument,
		Example: `  weir run metrics 12
  weir run metrics 12 --metric loss  # plot one metric
  weir run metrics 12 --follow
  weir run metrics 12 -o csv > metrics.csv`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{"text", "csv", "json"}, view.format) {
				return usageError("unknown output format %q; use text, csv or json", view.format)
			}
			if view.follow && view.format == "csv" {
				return usageError("--follow cannot write CSV, because the columns are not known until the run finishes; use -o json")
			}
			return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
				return view.print(ctx, client, runOrLast(args), cmd.OutOrStdout())
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&view.step, "step", "", "workflow step to show; required if several steps log metrics")
	flags.StringSliceVar(&view.metrics, "metric", nil, "metrics to show, such as loss,validation_auc; a single metric is plotted")
	flags.StringVarP(&view.format, "output", "o", "text", "output format: text, csv or json")
	flags.BoolVarP(&view.follow, "follow", "f", false, "stream new values until the run finishes")
	return cmd
}

func (v *pointsView) print(ctx context.Context, client weirv1.ControlClient, run string, out io.Writer) error {
	request := &weirv1.ListPointsRequest{Run: run, Step: v.step}
	var all []*weirv1.Point
	known := make(map[string]bool)
	for {
		response, err := client.ListPoints(ctx, request)
		if err != nil {
			return err
		}
		request.Step = response.GetStep()
		for _, name := range metricNames(response.GetPoints()) {
			known[name] = true
		}
		page := v.choose(response.GetPoints())
		if v.follow {
			if err := v.printLines(out, page); err != nil {
				return err
			}
		} else {
			all = append(all, page...)
		}
		if n := len(response.GetPoints()); n > 0 {
			request.After = response.GetPoints()[n-1].GetStep()
		}
		switch {
		case response.GetMore():
			continue
		case v.follow && !response.GetOver():
			select {
			case <-time.After(pointsPause):
				continue
			case <-ctx.Done():
				return errInterrupted
			}
		case v.follow:
			return nil
		}
		if len(all) == 0 && v.format == "text" {
			_, err := fmt.Fprintln(out, v.nothing(slices.Sorted(maps.Keys(known)), response.GetOver()))
			return err
		}
		return v.printAll(out, request.Step, all)
	}
}

// nothing says why there are no points to show. known are the metrics that there are.
func (v *pointsView) nothing(known []string, over bool) string {
	switch {
	case len(known) > 0:
		return fmt.Sprintf("no metric is named %s; available metrics: %s", strings.Join(v.metrics, ", "), strings.Join(known, ", "))
	case over:
		return "no metrics logged; if this run is a sweep, see its child runs, which 'weir run show' lists"
	}
	return "no metrics logged yet; training jobs log them automatically, and command steps write them to $WEIR_METRICS"
}

// choose leaves out what was not asked for.
func (v *pointsView) choose(list []*weirv1.Point) []*weirv1.Point {
	if len(v.metrics) == 0 {
		return list
	}
	for _, p := range list {
		for name := range p.GetValues() {
			if !slices.Contains(v.metrics, name) {
				delete(p.Values, name)
			}
		}
	}
	return slices.DeleteFunc(list, func(p *weirv1.Point) bool { return len(p.GetValues()) == 0 })
}

// plainPoint is a point as it is printed and stored.
func plainPoint(p *weirv1.Point) *series.Point {
	plain := &series.Point{Step: p.GetStep(), Values: p.GetValues()}
	if p.GetTime() != nil {
		plain.Time = p.GetTime().AsTime()
	}
	return plain
}

// printLines prints a line for each point.
func (v *pointsView) printLines(out io.Writer, list []*weirv1.Point) error {
	for _, p := range list {
		if v.format == "json" {
			if err := json.NewEncoder(out).Encode(plainPoint(p)); err != nil {
				return err
			}
			continue
		}
		line := fmt.Sprintf("%s  step %d", p.GetTime().AsTime().Local().Format("15:04:05"), p.GetStep())
		for _, name := range metricNames([]*weirv1.Point{p}) {
			line += fmt.Sprintf("  %s %s", name, threeDigits(p.GetValues()[name]))
		}
		if _, err := fmt.Fprintln(out, line); err != nil {
			return err
		}
	}
	return nil
}

func (v *pointsView) printAll(out io.Writer, step string, all []*weirv1.Point) error {
	switch {
	case v.format == "json":
		list := make([]*series.Point, len(all))
		for i, p := range all {
			list[i] = plainPoint(p)
		}
		return json.NewEncoder(out).Encode(list)
	case v.format == "csv":
		return writeCSV(out, all)
	}
	names, width := metricNames(all), 80
	if file, ok := out.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		width = terminalWidth(file)
	}
	if len(names) == 1 {
		for _, line := range drawCurve(all, names[0], width) {
			fmt.Fprintln(out, line)
		}
		return nil
	}
	fmt.Fprintf(out, "%s, through step %d\n", step, all[len(all)-1].GetStep())
	rows := [][]string{{"METRIC", "FIRST", "LAST", "MIN", "MAX", ""}}
	longest := len(slices.MaxFunc(names, func(a, b string) int { return len(a) - len(b) }))
	for _, name := range names {
		steps, values := curve(all, name)
		low, high := steps[slices.Index(values, slices.Min(values))], steps[slices.Index(values, slices.Max(values))]
		rows = append(rows, []string{
			name, threeDigits(values[0]), threeDigits(values[len(values)-1]), fmt.Sprintf("%s at %d", threeDigits(slices.Min(values)), low),
			fmt.Sprintf("%s at %d", threeDigits(slices.Max(values)), high), sparkline(values, max(width-longest-50, 10)),
		})
	}
	return table(out, rows)
}

// metricNames returns those of all points: loss, then the scores, then the others.
func metricNames(all []*weirv1.Point) []string {
	var names []string
	for _, p := range all {
		for name := range p.GetValues() {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	slices.SortFunc(names, summary.CurveOrder(""))
	return names
}

// curve returns the finite values of a metric and their steps; one 0 if there is none.
func curve(all []*weirv1.Point, name string) (steps []uint64, values []float64) {
	for _, p := range all {
		if value, told := p.GetValues()[name]; told && !math.IsNaN(value) && !math.IsInf(value, 0) {
			steps, values = append(steps, p.GetStep()), append(values, value)
		}
	}
	if len(values) == 0 {
		return []uint64{0}, []float64{0}
	}
	return steps, values
}

func writeCSV(out io.Writer, all []*weirv1.Point) error {
	names := metricNames(all)
	w := csv.NewWriter(out)
	records := [][]string{append([]string{"step", "time"}, names...)}
	for _, p := range all {
		record := []string{strconv.FormatUint(p.GetStep(), 10), formatMoment(p.GetTime())}
		for _, name := range names {
			text := ""
			if value, told := p.GetValues()[name]; told {
				text = strconv.FormatFloat(value, 'g', -1, 64)
			}
			record = append(record, text)
		}
		records = append(records, record)
	}
	return w.WriteAll(records)
}

func formatMoment(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format("2006-01-02T15:04:05.000Z07:00")
}

// shrink returns the means of so many equal parts of some values, or the values if they are fewer.
func shrink(values []float64, parts int) []float64 {
	if len(values) <= parts {
		return values
	}
	means := make([]float64, parts)
	for i := range means {
		part := values[len(values)*i/parts : len(values)*(i+1)/parts]
		for _, value := range part {
			means[i] += value / float64(len(part))
		}
	}
	return means
}

// sparkline draws values in one line.
func sparkline(values []float64, width int) string {
	const bars = "▁▂▃▄▅▆▇█"
	values = shrink(values, width)
	low, high := slices.Min(values), slices.Max(values)
	var b strings.Builder
	for _, value := range values {
		level := 0
		if high-low > 1e-9*math.Abs(high) { // Averaging a constant series leaves rounding errors.
			level = int((value - low) / (high - low) * 7.999)
		}
		b.WriteRune([]rune(bars)[level])
	}
	return b.String()
}

// curveHeight is the number of lines of a large curve.
const curveHeight = 12

// drawCurve draws a metric with dots of Braille letters, of which each has two columns and four lines.
func drawCurve(all []*weirv1.Point, name string, width int) []string {
	steps, raw := curve(all, name)
	lowest := slices.Min(raw)
	values := shrink(raw, 2*max(width-20, 10))
	low, high := slices.Min(values), slices.Max(values)
	scale := func(value float64) float64 { return value }
	note := ""
	if low > 0 && high/low > 100 { // Otherwise most of the curve would lie on the ground.
		scale, note = math.Log, " (log scale)"
	}
	height := scale(high) - scale(low)
	if height == 0 {
		height = 1
	}
	margin := max(len(threeDigits(low)), len(threeDigits(high)))
	columns := 2 * max(width-margin-3, 10)
	lineOf := func(value float64) int { return int((scale(high) - scale(value)) / height * (4*curveHeight - 0.001)) }
	dots := make([][]rune, curveHeight)
	for i := range dots {
		dots[i] = make([]rune, columns/2)
	}
	set := func(column, line int) {
		bits := [4][2]rune{{0x01, 0x08}, {0x02, 0x10}, {0x04, 0x20}, {0x40, 0x80}}
		dots[line/4][column/2] |= bits[line%4][column%2]
	}
	before := -1
	for column := range columns { // between two values lies a straight line
		at := float64(column) / float64(max(columns-1, 1)) * float64(len(values)-1)
		i := int(at)
		value := values[i]
		if i+1 < len(values) {
			value += (values[i+1] - value) * (at - float64(i))
		}
		line := lineOf(value)
		if before < 0 {
			before = line
		}
		for l := min(before, line); l <= max(before, line); l++ {
			set(column, l)
		}
		before = line
	}
	lines := []string{fmt.Sprintf("%s%s: %s, minimum %s at step %d", name, note, threeDigits(raw[len(raw)-1]), threeDigits(lowest), steps[slices.Index(raw, lowest)])}
	for i, row := range dots {
		label := ""
		switch i {
		case 0:
			label = threeDigits(high)
		case curveHeight - 1:
			label = threeDigits(low)
		}
		var b strings.Builder
		for _, dot := range row {
			b.WriteRune(0x2800 + dot)
		}
		lines = append(lines, fmt.Sprintf("%*s │%s", margin, label, strings.TrimRight(b.String(), "\u2800")))
	}
	last := strconv.FormatUint(steps[len(steps)-1], 10)
	return append(lines, fmt.Sprintf("%*s └%s", margin, "", strings.Repeat("─", columns/2)),
		fmt.Sprintf("%*s  %-*s%s", margin, "", columns/2-len(last), strconv.FormatUint(steps[0], 10), last))
}
