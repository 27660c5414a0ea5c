package runs

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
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
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/runs/summary"
)

// metricsPollInterval is the interval between polls for new metric values.
const metricsPollInterval = time.Second

// metricsOptions holds the flags of 'weir run metrics'.
type metricsOptions struct {
	step    string
	metrics []string
	format  string
	follow  bool
}

func newRunMetricsCommand() *cobra.Command {
	var opts metricsOptions
	cmd := &cobra.Command{
		Use:   "metrics [RUN]",
		Short: "Show the training metrics of a run",
		Long: `Show the loss, gradient norm, validation scores, learning rate and throughput by training step,
and the metrics that command steps write to $WEIR_METRICS.

` + cmdline.RunHelp,
		Example: `  weir run metrics 12
  weir run metrics 12 --metric loss  # plot one metric
  weir run metrics 12 --follow
  weir run metrics 12 -o csv > metrics.csv`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{"text", "csv", "json"}, opts.format) {
				return exitcode.Usagef("unknown output format %q; use text, csv or json", opts.format)
			}
			if opts.follow && opts.format == "csv" {
				return exitcode.Usagef("--follow cannot write CSV, because the columns are not known until the run finishes; use -o json")
			}
			return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
				return opts.print(ctx, client, cmdline.RunOrLast(args), cmd.OutOrStdout())
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.step, "step", "", "workflow step to show; required if several steps log metrics")
	flags.StringSliceVar(&opts.metrics, "metric", nil, "metrics to show, such as loss,validation_auc; a single metric is plotted")
	flags.StringVarP(&opts.format, "output", "o", "text", "output format: text, csv or json")
	flags.BoolVarP(&opts.follow, "follow", "f", false, "stream new values until the run finishes")
	return cmd
}

func (opts *metricsOptions) print(ctx context.Context, client weirv1.ControlClient, run string, out io.Writer) error {
	request := &weirv1.ListPointsRequest{Run: run, Step: opts.step}
	var all []*weirv1.Point
	available := make(map[string]bool)
	for {
		response, err := client.ListPoints(ctx, request)
		if err != nil {
			return err
		}
		request.Step = response.GetStep()
		for _, name := range metricNames(response.GetPoints()) {
			available[name] = true
		}
		page := opts.filter(response.GetPoints())
		if opts.follow {
			if err := opts.printLines(out, page); err != nil {
				return err
			}
		} else {
			all = append(all, page...)
		}
		if n := len(response.GetPoints()); n > 0 {
			request.After = response.GetPoints()[n-1].GetStep()
		}
		switch {
		case response.GetMore() && !opts.follow && !request.Outline: // A long series may not fit in memory.
			request.After, request.Outline, all = 0, true, nil
			continue
		case response.GetMore():
			continue
		case opts.follow && !response.GetOver():
			if !wait.Sleep(ctx, metricsPollInterval) {
				return exitcode.ErrInterrupted
			}
			continue
		case opts.follow:
			return nil
		}
		if len(all) == 0 && opts.format == "text" {
			return output.Println(out, opts.emptyMessage(slices.Sorted(maps.Keys(available)), response.GetOver()))
		}
		if request.Outline && opts.format != "text" {
			return opts.export(ctx, client, &weirv1.ListPointsRequest{Run: run, Step: request.Step}, metricNames(all), out)
		}
		return opts.printAll(out, request.Step, all)
	}
}

// export writes all points as CSV with the given columns, or as JSON, one page at a time.
func (opts *metricsOptions) export(ctx context.Context, client weirv1.ControlClient, request *weirv1.ListPointsRequest, names []string, out io.Writer) error {
	w := bufio.NewWriter(out) // Its errors are sticky, and reported by Flush.
	separator := ""
	if opts.format == "json" {
		_ = w.WriteByte('[')
	}
	for isFirst, more := true, true; more; isFirst = false {
		response, err := client.ListPoints(ctx, request)
		if err != nil {
			return err
		}
		page := response.GetPoints()
		more = response.GetMore() && len(page) > 0
		if more {
			request.After = page[len(page)-1].GetStep()
		}
		page = opts.filter(page)
		if opts.format == "csv" {
			err = writeCSV(w, names, isFirst, page)
		} else {
			for _, p := range page {
				text, _ := seriesPoint(p).MarshalJSON() // It never fails.
				_, _ = fmt.Fprintf(w, "%s%s", separator, text)
				separator = ","
			}
		}
		if err = cmp.Or(err, w.Flush()); err != nil {
			return err
		}
	}
	if opts.format == "json" {
		return output.Println(out, "]")
	}
	return nil
}

// emptyMessage explains why there is nothing to show. available lists the metrics that the run has.
func (opts *metricsOptions) emptyMessage(available []string, finished bool) string {
	switch {
	case len(available) > 0:
		return fmt.Sprintf("no metric is named %s; available metrics: %s", strings.Join(opts.metrics, ", "), strings.Join(available, ", "))
	case finished:
		return "no metrics logged; if this run is a sweep, see its child runs, which 'weir run show' lists"
	}
	return "no metrics logged yet; training jobs log them automatically, and command steps write them to $WEIR_METRICS"
}

// filter removes the metrics that --metric does not select, and the points that are left empty.
func (opts *metricsOptions) filter(list []*weirv1.Point) []*weirv1.Point {
	if len(opts.metrics) == 0 {
		return list
	}
	for _, p := range list {
		maps.DeleteFunc(p.GetValues(), func(name string, _ float64) bool { return !slices.Contains(opts.metrics, name) })
	}
	return slices.DeleteFunc(list, func(p *weirv1.Point) bool { return len(p.GetValues()) == 0 })
}

// seriesPoint converts a point to the form in which it is stored and printed as JSON.
func seriesPoint(p *weirv1.Point) *series.Point {
	point := &series.Point{Step: p.GetStep(), Values: p.GetValues()}
	if p.GetTime() != nil {
		point.Time = p.GetTime().AsTime()
	}
	return point
}

// printLines prints a line for each point.
func (opts *metricsOptions) printLines(out io.Writer, list []*weirv1.Point) error {
	for _, p := range list {
		if opts.format == "json" {
			if err := json.NewEncoder(out).Encode(seriesPoint(p)); err != nil {
				return err
			}
			continue
		}
		line := fmt.Sprintf("%s  step %d", p.GetTime().AsTime().Local().Format("15:04:05"), p.GetStep())
		for _, name := range metricNames([]*weirv1.Point{p}) {
			line += fmt.Sprintf("  %s %s", name, humanize.ThreeDigits(p.GetValues()[name]))
		}
		if _, err := fmt.Fprintln(out, line); err != nil {
			return err
		}
	}
	return nil
}

func (opts *metricsOptions) printAll(out io.Writer, step string, all []*weirv1.Point) error {
	switch {
	case opts.format == "json":
		list := make([]*series.Point, len(all))
		for i, p := range all {
			list[i] = seriesPoint(p)
		}
		return json.NewEncoder(out).Encode(list)
	case opts.format == "csv":
		return writeCSV(out, metricNames(all), true, all)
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
	nameWidth := len(slices.MaxFunc(names, func(a, b string) int { return len(a) - len(b) }))
	for _, name := range names {
		steps, values := curve(all, name)
		low, high := steps[slices.Index(values, slices.Min(values))], steps[slices.Index(values, slices.Max(values))]
		rows = append(rows, []string{
			name, humanize.ThreeDigits(values[0]), humanize.ThreeDigits(values[len(values)-1]),
			fmt.Sprintf("%s at %d", humanize.ThreeDigits(slices.Min(values)), low),
			fmt.Sprintf("%s at %d", humanize.ThreeDigits(slices.Max(values)), high), sparkline(values, max(width-nameWidth-50, 10)),
		})
	}
	return output.Table(out, rows)
}

// metricNames returns the names of all metrics in the points: the loss first, then the scores, then the rest.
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

// curve returns the finite values of a metric and their steps. If there are none, it returns a single zero.
func curve(all []*weirv1.Point, name string) (steps []uint64, values []float64) {
	for _, p := range all {
		if value, ok := p.GetValues()[name]; ok && !math.IsNaN(value) && !math.IsInf(value, 0) {
			steps, values = append(steps, p.GetStep()), append(values, value)
		}
	}
	if len(values) == 0 {
		return []uint64{0}, []float64{0}
	}
	return steps, values
}

func writeCSV(out io.Writer, names []string, withHeader bool, all []*weirv1.Point) error {
	var records [][]string
	if withHeader {
		records = append(records, append([]string{"step", "time"}, names...))
	}
	for _, p := range all {
		record := []string{strconv.FormatUint(p.GetStep(), 10), formatTimestamp(p.GetTime())}
		for _, name := range names {
			text := ""
			if value, ok := p.GetValues()[name]; ok {
				text = strconv.FormatFloat(value, 'g', -1, 64)
			}
			record = append(record, text)
		}
		records = append(records, record)
	}
	return output.CSV(out, records)
}

func formatTimestamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format("2006-01-02T15:04:05.000Z07:00")
}

// downsample divides values into numBuckets equal buckets and keeps one value from each. It keeps the value that is
// farthest from the bucket's mean, so that a spike stays visible. Shorter slices are returned unchanged.
func downsample(values []float64, numBuckets int) []float64 {
	if len(values) <= numBuckets {
		return values
	}
	extremes := make([]float64, numBuckets)
	for i := range extremes {
		first, end := len(values)*i/numBuckets, len(values)*(i+1)/numBuckets
		// Include the neighbors: two values alone are equally far from their mean.
		around, mean := values[max(first-1, 0):min(end+1, len(values))], 0.0
		for _, value := range around {
			mean += value / float64(len(around))
		}
		extremes[i] = slices.MaxFunc(values[first:end], func(a, b float64) int { return cmp.Compare(math.Abs(a-mean), math.Abs(b-mean)) })
	}
	return extremes
}

// sparkline draws values as one line of block characters.
func sparkline(values []float64, width int) string {
	const bars = "▁▂▃▄▅▆▇█"
	values = downsample(values, width)
	low, high := slices.Min(values), slices.Max(values)
	var b strings.Builder
	for _, value := range values {
		level := 0
		if high > low {
			level = int((value - low) / (high - low) * 7.999)
		}
		b.WriteRune([]rune(bars)[level])
	}
	return b.String()
}

// curveHeight is the height of a plot in lines.
const curveHeight = 12

// drawCurve plots a metric with Braille characters, each of which is a grid of 2×4 dots.
func drawCurve(all []*weirv1.Point, name string, width int) []string {
	steps, raw := curve(all, name)
	lowest := slices.Min(raw)
	values := downsample(raw, 2*max(width-20, 10))
	low, high := slices.Min(values), slices.Max(values)
	scale := func(value float64) float64 { return value }
	note := ""
	if low > 0 && high/low > 100 { // A linear scale would flatten most of the curve.
		scale, note = math.Log, " (log scale)"
	}
	height := cmp.Or(scale(high)-scale(low), 1)
	margin := max(len(humanize.ThreeDigits(low)), len(humanize.ThreeDigits(high)))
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
	previous, shown := -1, -1
	for column := range columns { // Interpolate linearly between values.
		at := float64(column) / float64(max(columns-1, 1)) * float64(len(values)-1)
		i := int(at)
		value := values[i]
		if i == shown && i+1 < len(values) { // Each value is first drawn as it is.
			value += (values[i+1] - value) * (at - float64(i))
		}
		shown = i
		line := lineOf(value)
		if previous < 0 {
			previous = line
		}
		for l := min(previous, line); l <= max(previous, line); l++ {
			set(column, l)
		}
		previous = line
	}
	latest := humanize.ThreeDigits(raw[len(raw)-1])
	lowestStep := steps[slices.Index(raw, lowest)]
	lines := []string{fmt.Sprintf("%s%s: %s, minimum %s at step %d", name, note, latest, humanize.ThreeDigits(lowest), lowestStep)}
	for i, row := range dots {
		label := ""
		switch i {
		case 0:
			label = humanize.ThreeDigits(high)
		case curveHeight - 1:
			label = humanize.ThreeDigits(low)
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

// maxEventReaders is the number of runs that are exported concurrently.
const maxEventReaders = 8

func newRunTensorBoardCommand() *cobra.Command {
	var dir string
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
					group.Go(func() error { return writeEvents(ctx, control, run, dir, !noFollow, cmd.OutOrStdout()) })
				}
				return group.Wait()
			})
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "logs", "output directory; each run and step gets a subdirectory")
	cmd.Flags().BoolVar(&noFollow, "no-follow", false, "write the metrics logged so far and exit")
	return cmd
}

// writeEvents writes a run's TensorBoard event files to dir. With follow, it keeps appending until the run finishes.
func writeEvents(ctx context.Context, control weirv1.ControlClient, run, dir string, follow bool, out io.Writer) error {
	request := &weirv1.ReadEventsRequest{Run: run}
	for {
		response, err := control.ReadEvents(ctx, request)
		if err != nil {
			return err
		}
		for _, file := range response.GetFiles() {
			path := filepath.Join(dir, filepath.FromSlash(file.GetPath()))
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
		if response.GetOver() || (len(response.GetFiles()) == 0 && !follow) {
			return nil
		}
		if len(response.GetFiles()) > 0 {
			continue
		}
		if !wait.Sleep(ctx, metricsPollInterval) {
			return context.Cause(ctx)
		}
	}
}

// writeAt writes content to a file at offset, and truncates the file after it.
func writeAt(path string, offset int64, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close() // WriteAt and Truncate report write errors.
	if _, err := file.WriteAt(content, offset); err != nil {
		return err
	}
	return file.Truncate(offset + int64(len(content)))
}
