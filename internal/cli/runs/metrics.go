package runs

import (
	"context"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/term"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/series"
)

// metricsPollInterval is the time between two looks for new points.
const metricsPollInterval = time.Second

// metricsOptions is what the flags of "run metrics" ask for.
type metricsOptions struct {
	step    string
	metrics []string
	format  string
	follow  bool
}

func newRunMetricsCommand() *cobra.Command {
	var view metricsOptions
	cmd := &cobra.Command{
		Use:   "metrics [RUN]",
		Short: "Show the training metrics of a run",
		Long: `Show the loss, validation scores, learning rate and throughput by training step, and the
metrics that command steps write to $WEIR_METRICS.

` + cmdline.RunHelp,
		Example: `  weir run metrics 12
  weir run metrics 12 --metric loss  # plot one metric
  weir run metrics 12 --follow
  weir run metrics 12 -o csv > metrics.csv`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{"text", "csv", "json"}, view.format) {
				return exitcode.Usagef("unknown output format %q; use text, csv or json", view.format)
			}
			if view.follow && view.format == "csv" {
				return exitcode.Usagef("--follow cannot write CSV, because the columns are not known until the run finishes; use -o json")
			}
			return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
				return view.print(ctx, client, cmdline.RunOrLast(args), cmd.OutOrStdout())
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

func (v *metricsOptions) print(ctx context.Context, client weirv1.ControlClient, run string, out io.Writer) error {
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
		page := v.filter(response.GetPoints())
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
			case <-time.After(metricsPollInterval):
				continue
			case <-ctx.Done():
				return exitcode.ErrInterrupted
			}
		case v.follow:
			return nil
		}
		if len(all) == 0 && v.format == "text" {
			return output.Println(out, v.emptyMessage(slices.Sorted(maps.Keys(known)), response.GetOver()))
		}
		return v.printAll(out, request.Step, all)
	}
}

// emptyMessage says why there are no points to show. known are the metrics that there are.
func (v *metricsOptions) emptyMessage(known []string, over bool) string {
	switch {
	case len(known) > 0:
		return fmt.Sprintf("no metric is named %s; available metrics: %s", strings.Join(v.metrics, ", "), strings.Join(known, ", "))
	case over:
		return "no metrics logged; if this run is a sweep, see its child runs, which 'weir run show' lists"
	}
	return "no metrics logged yet; training jobs log them automatically, and command steps write them to $WEIR_METRICS"
}

// filter leaves out what was not asked for.
func (v *metricsOptions) filter(list []*weirv1.Point) []*weirv1.Point {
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

// seriesPoint is a point as it is printed and stored.
func seriesPoint(p *weirv1.Point) *series.Point {
	plain := &series.Point{Step: p.GetStep(), Values: p.GetValues()}
	if p.GetTime() != nil {
		plain.Time = p.GetTime().AsTime()
	}
	return plain
}

// printLines prints a line for each point.
func (v *metricsOptions) printLines(out io.Writer, list []*weirv1.Point) error {
	for _, p := range list {
		if v.format == "json" {
			if err := json.NewEncoder(out).Encode(seriesPoint(p)); err != nil {
				return err
			}
			continue
		}
		line := fmt.Sprintf("%s  step %d", p.GetTime().AsTime().Local().Format("15:04:05"), p.GetStep())
		for _, name := range metricNames([]*weirv1.Point{p}) {
			line += fmt.Sprintf("  %s %s", name, output.ThreeDigits(p.GetValues()[name]))
		}
		if _, err := fmt.Fprintln(out, line); err != nil {
			return err
		}
	}
	return nil
}

func (v *metricsOptions) printAll(out io.Writer, step string, all []*weirv1.Point) error {
	switch {
	case v.format == "json":
		list := make([]*series.Point, len(all))
		for i, p := range all {
			list[i] = seriesPoint(p)
		}
		return json.NewEncoder(out).Encode(list)
	case v.format == "csv":
		return writeCSV(out, all)
	}
	names, width := metricNames(all), 80
	if file, ok := out.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		width = output.TerminalWidth(file)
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
			name, output.ThreeDigits(values[0]), output.ThreeDigits(values[len(values)-1]), fmt.Sprintf("%s at %d", output.ThreeDigits(slices.Min(values)), low),
			fmt.Sprintf("%s at %d", output.ThreeDigits(slices.Max(values)), high), sparkline(values, max(width-longest-50, 10)),
		})
	}
	return output.Table(out, rows)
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
		record := []string{strconv.FormatUint(p.GetStep(), 10), formatTimestamp(p.GetTime())}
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

func formatTimestamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format("2006-01-02T15:04:05.000Z07:00")
}

// downsample returns the means of so many equal parts of some values, or the values if they are fewer.
func downsample(values []float64, parts int) []float64 {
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
	values = downsample(values, width)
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
	values := downsample(raw, 2*max(width-20, 10))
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
	margin := max(len(output.ThreeDigits(low)), len(output.ThreeDigits(high)))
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
	lines := []string{fmt.Sprintf("%s%s: %s, minimum %s at step %d", name, note, output.ThreeDigits(raw[len(raw)-1]), output.ThreeDigits(lowest), steps[slices.Index(raw, lowest)])}
	for i, row := range dots {
		label := ""
		switch i {
		case 0:
			label = output.ThreeDigits(high)
		case curveHeight - 1:
			label = output.ThreeDigits(low)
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

// maxEventReaders is how many runs are asked for at once.
const maxEventReaders = 8

func newRunTensorBoardCommand() *cobra.Command {
	var folder string
	var noFollow bool
	cmd := &cobra.Command{
		Use:   "tensorboard [RUN...]",
		Short: "Export run metrics as TensorBoard event files",
		Long: `Write TensorBoard event files with the loss, scores, custom metrics and hyperparameters of
runs. The command keeps updating the files of active runs until they finish. Rerunning the
command overwrites the same files.

` + cmdline.RunHelp,
		Example: `  weir run tensorboard 12 13 --dir logs
  tensorboard --logdir logs`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = []string{cmdline.RunOrLast(args)}
			}
			return login.WithCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
				group, ctx := errgroup.WithContext(ctx)
				group.SetLimit(maxEventReaders)
				for _, run := range args {
					group.Go(func() error { return writeEvents(ctx, control, run, folder, !noFollow, cmd.OutOrStdout()) })
				}
				return group.Wait()
			})
		},
	}
	cmd.Flags().StringVar(&folder, "dir", "logs", "output directory; each run and step gets a subdirectory")
	cmd.Flags().BoolVar(&noFollow, "no-follow", false, "write the metrics logged so far and exit")
	return cmd
}

// writeEvents writes the event files of a run as they grow.
func writeEvents(ctx context.Context, control weirv1.ControlClient, run, folder string, follows bool, out io.Writer) error {
	request := &weirv1.ReadEventsRequest{Run: run}
	for {
		response, err := control.ReadEvents(ctx, request)
		if err != nil {
			return err
		}
		for _, file := range response.GetFiles() {
			path := filepath.Join(folder, filepath.FromSlash(file.GetPath()))
			if file.GetOffset() == 0 {
				fmt.Fprintln(out, path)
			}
			content, err := base64.StdEncoding.DecodeString(file.GetContent())
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			if err := writeAt(path, int64(file.GetOffset()), content); err != nil {
				return err
			}
		}
		request.Next = response.GetNext()
		if response.GetOver() || len(response.GetFiles()) == 0 && !follows {
			return nil
		}
		if len(response.GetFiles()) > 0 {
			continue
		}
		select {
		case <-time.After(metricsPollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// writeAt writes a part of a file, which ends there.
func writeAt(path string, offset int64, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close() // Sync or the write itself tells what matters.
	if _, err := file.WriteAt(content, offset); err != nil {
		return err
	}
	return file.Truncate(offset + int64(len(content)))
}
