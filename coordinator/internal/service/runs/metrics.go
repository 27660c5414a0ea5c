package runs

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/runs/tensorboard"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxCurveRuns limits the runs in one plot, and maxConcurrentReads how many are read concurrently.
	maxCurveRuns       = 200
	maxConcurrentReads = 8
	// curveWidth is the default plot width in pixels.
	curveWidth = 800
	// maxCurveParts limits the buckets of all curves in a response, to stay well below the message size limit.
	maxCurveParts = 100_000
	// maxCurveMarks limits the event markers of a run.
	maxCurveMarks = 200
)

// ListCurves returns the metric curves of several runs, downsampled for plotting.
func (h Handler) ListCurves(ctx context.Context, request *weirv1.ListCurvesRequest) (*weirv1.ListCurvesResponse, error) {
	if n := len(request.GetRuns()); n == 0 || n > maxCurveRuns {
		return nil, status.Errorf(codes.InvalidArgument, "invalid number of runs: expected 1 to %d, got %d", maxCurveRuns, n)
	}
	if smoothing := request.GetSmoothing(); !(smoothing >= 0 && smoothing <= 1) {
		return nil, status.Errorf(codes.InvalidArgument, "smoothing must be between 0 and 1, got %v", smoothing)
	}
	c := h.newCall(ctx)
	runs, errs, err := c.runs().FindAll(ctx, request.GetRuns())
	if err != nil {
		return nil, err
	}
	plots := make([]*runPlot, len(runs))
	response := new(weirv1.ListCurvesResponse)
	for i, run := range runs {
		plots[i] = &runPlot{call: c, run: run, response: new(weirv1.RunCurves)}
		response.Runs = append(response.Runs, plots[i].response)
		if errs[i] != nil {
			plots[i].response.Problem = status.Convert(c.statusOf(ctx, errs[i])).Message()
		}
	}
	if err := forEachPlot(ctx, plots, func(ctx context.Context, d *runPlot) error { return d.open(ctx, request) }); err != nil {
		return nil, err
	}
	longest, curves := uint64(0), 0
	for _, d := range plots {
		longest = max(longest, d.response.Last)
		curves += len(d.metrics)
	}
	response.SmoothedOver = series.SmoothingSteps(request.GetSmoothing(), longest)
	frame := series.Frame{From: request.GetFrom(), To: request.GetTo(), Width: curveWidth, Smoothing: response.SmoothedOver}
	if width := int(request.GetWidth()); width > 0 {
		frame.Width = width
	}
	frame.Width = min(frame.Width, maxCurveParts/2/max(curves, 1))
	frame.To = cmp.Or(frame.To, longest)
	return response, forEachPlot(ctx, plots, func(ctx context.Context, d *runPlot) error { return d.draw(ctx, frame) })
}

// forEachPlot calls f concurrently for each run that has curves.
func forEachPlot(ctx context.Context, plots []*runPlot, f func(ctx context.Context, d *runPlot) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for _, d := range plots {
		if d.response.Problem == "" {
			group.Go(func() error { return f(ctx, d) })
		}
	}
	return group.Wait()
}

// runPlot builds the curves of one run in a response.
type runPlot struct {
	*call
	run      *weirv1.Run
	source   lookup.MetricSource
	metrics  []string
	response *weirv1.RunCurves
}

// open selects the step to plot and its metrics.
func (d *runPlot) open(ctx context.Context, request *weirv1.ListCurvesRequest) error {
	curves := d.response
	// The run was read before its metrics, so if it had finished, they are complete.
	curves.RunId, curves.Number, curves.Over = d.run.GetId(), d.run.GetNumber(), workflow.RunEnded(d.run.GetState())
	sources, err := d.runs().MetricSources(ctx, d.run)
	if err != nil {
		return err
	}
	for _, step := range d.run.GetSteps() { // in workflow order
		if _, hasMetrics := sources[step.GetName()]; !hasMetrics {
			continue
		}
		curves.Steps = append(curves.Steps, step.GetName())
		if curves.Step == "" || (workflow.TraitsOf(step.GetOperator()).Trains && !d.isTraining(curves.Step)) {
			curves.Step = step.GetName()
		}
	}
	if _, hasLogged := sources[lookup.LoggedStep]; hasLogged {
		curves.Steps = append(curves.Steps, lookup.LoggedStep)
		if curves.Step == "" {
			curves.Step = lookup.LoggedStep
		}
	}
	if step := request.GetStep(); step != "" {
		curves.Step = step
	}
	from, hasMetrics := sources[curves.Step]
	if !hasMetrics {
		curves.Problem = noMetricsReason(d.run, curves.Step)
		return nil
	}
	d.source = from
	return d.runs().ReadSeries(ctx, from, func(s *series.Series) error {
		curves.First, curves.Last = s.First(), s.Last()
		d.metrics = slices.DeleteFunc(s.Metrics(), func(name string) bool {
			return len(request.GetMetrics()) > 0 && !slices.Contains(request.GetMetrics(), name)
		})
		slices.SortFunc(d.metrics, summary.CurveOrder(summary.Of(d.run).GetMainMetric()))
		return nil
	})
}

func (d *runPlot) isTraining(step string) bool {
	return slices.ContainsFunc(d.run.GetSteps(), func(s *weirv1.Step) bool { return s.GetName() == step && workflow.TraitsOf(s.GetOperator()).Trains })
}

// noMetricsReason explains why a step has no curves, or the whole run if step is empty.
func noMetricsReason(run *weirv1.Run, step string) string {
	subject := fmt.Sprintf("run %d", run.GetNumber())
	if step != "" {
		subject = fmt.Sprintf("step %s of run %d", step, run.GetNumber())
	}
	for _, s := range run.GetSteps() {
		if step == "" && len(s.GetChildren().GetList()) > 0 {
			return fmt.Sprintf("%s has child runs in step %s; see those runs for metrics", subject, s.GetName())
		}
	}
	if outputs := summary.NumericOutputs(run, step); outputs != "" {
		return subject + " has no metric curves; its outputs are " + outputs
	}
	if workflow.RunEnded(run.GetState()) {
		return subject + " logged no metrics; training jobs log metrics automatically, and commands can write them to $WEIR_METRICS"
	}
	return subject + " has not logged any metrics yet"
}

func (d *runPlot) draw(ctx context.Context, frame series.Frame) error {
	return d.runs().ReadSeries(ctx, d.source, func(s *series.Series) error {
		for _, name := range d.metrics {
			c := s.Curve(name, frame)
			d.response.Curves = append(d.response.Curves, &weirv1.Curve{
				Metric: name, LowerIsBetter: summary.LowerIsBetter(name), Score: summary.IsScore(name), Part: c.BucketSize, Steps: c.Steps, Times: c.Times,
				LastValues: c.Last, FirstValues: c.First, Lowest: c.Lowest, Highest: c.Highest, Smoothed: c.Smoothed, NotFinite: c.NotFinite,
			})
		}
		d.response.Marks = marksOf(d.source, s, frame.From, frame.To)
		return nil
	})
}

// marksOf returns markers for the rollbacks, lost tasks and checkpoints between two training steps, in ascending order.
func marksOf(from lookup.MetricSource, s *series.Series, first, last uint64) []*weirv1.CurveMark {
	var marks []*weirv1.CurveMark
	add := func(step uint64, kind, message string) {
		if step >= first && step <= last {
			marks = append(marks, &weirv1.CurveMark{Step: step, Kind: kind, Message: message})
		}
	}
	for _, step := range s.Rollbacks() {
		add(step, "back", fmt.Sprintf("rolled back to training step %d and repeated the later steps", step))
	}
	perVersion, countsRounds := uint64(1), false
	for _, step := range from.Run.GetSteps() {
		var config workflow.TrainConfig
		if step.GetName() == from.Step && workflow.TraitsOf(step.GetOperator()).BuiltInLoop() && json.Unmarshal([]byte(step.GetConfig()), &config) == nil {
			perVersion = config.PerVersion()
			countsRounds = config.Model.Trees != nil
		}
	}
	for _, event := range from.Run.GetEvents() {
		switch {
		case event.GetStep() != from.Step:
		case event.GetKind() == weirv1.EventKind_EVENT_KIND_TASK_LOST:
			// After a rollback, the first point that follows the loss is that of the checkpoint.
			at := s.StepAt(event.GetTime().AsTime())
			if !countsRounds {
				at = max(at, min(stepOfLoss(runview.Step(from.Run, from.Step), event)*perVersion, s.Last()))
			}
			add(at, "lost", event.GetMessage())
		case event.GetKind() == weirv1.EventKind_EVENT_KIND_CHECKPOINT:
			at := min(event.GetVersion()*perVersion, max(s.Last(), 1))
			// The version is not on the curve's axis if the series counts rounds, or if it counts the saves of a script.
			if countsRounds || runview.Step(from.Run, from.Step).GetReproducible() {
				at = s.StepAt(event.GetTime().AsTime())
			}
			if wording.Checkpoint.In(event.GetMessage()) {
				add(at, "checkpoint", fmt.Sprintf("checkpoint at step %d", event.GetVersion()))
			} else {
				add(at, "checkpoint", event.GetMessage())
			}
		}
	}
	slices.SortStableFunc(marks, func(a, b *weirv1.CurveMark) int { return int(int64(a.Step) - int64(b.Step)) })
	isCheckpoint := func(m *weirv1.CurveMark) bool { return m.Kind == "checkpoint" }
	for len(marks) > maxCurveMarks && slices.ContainsFunc(marks, isCheckpoint) { // Thin out checkpoints first; failures are rarer and matter more.
		odd := false
		marks = slices.DeleteFunc(marks, func(m *weirv1.CurveMark) bool {
			odd = odd != isCheckpoint(m)
			return odd && isCheckpoint(m)
		})
	}
	return marks[:min(len(marks), maxCurveMarks)]
}

// stepOfLoss returns the training step at which a process was lost, or 0 if it is unknown. That of an injected kill is exact.
func stepOfLoss(step *weirv1.Step, event *weirv1.Event) uint64 {
	id, _ := taskid.Parse(event.GetTaskId()) // The state has only valid ids.
	for _, i := range step.GetFiredFaults() {
		if f := step.Faults[i]; proc.IsTargetOf(proc.Ref{ID: id, Task: new(weirv1.Task)}, f) {
			return f.GetVersion()
		}
	}
	return event.GetExit().GetLastStep()
}

// maxPoints limits the points in a page, to stay below the message size limit.
const maxPoints = 5000

// outlineRanges is the number of ranges of steps in an outline.
const outlineRanges = 500

// ListPoints returns a page of the raw metric points of a step.
func (h Handler) ListPoints(ctx context.Context, request *weirv1.ListPointsRequest) (*weirv1.ListPointsResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	// Read the run before its metrics, so that Over implies they are complete.
	response := &weirv1.ListPointsResponse{Over: workflow.RunEnded(run.State), Step: request.GetStep()}
	sources, err := c.runs().MetricSources(ctx, run)
	if err != nil {
		return nil, err
	}
	response.Steps = slices.Sorted(maps.Keys(sources))
	isStep := func(step *weirv1.Step) bool { return step.Name == response.Step }
	candidates := slices.DeleteFunc(slices.Clone(response.Steps), func(name string) bool {
		return slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return step.Name == name && workflow.IsRefit(step) })
	})
	switch {
	case response.Step == lookup.LoggedStep && run.GetLogged() != nil:
	case response.Step != "" && !slices.ContainsFunc(run.Steps, isStep):
		return nil, status.Errorf(codes.NotFound, "run %d has no step %q", run.Number, response.Step)
	case response.Step == "" && run.GetLogged().GetAlone():
		response.Step = lookup.LoggedStep
	case response.Step == "" && len(candidates) > 1:
		return nil, status.Errorf(codes.InvalidArgument, "run %d has several steps with metrics; choose one of %s with --step",
			run.Number, strings.Join(response.Steps, ", "))
	case response.Step == "" && len(candidates) == 1:
		response.Step = candidates[0]
	}
	if !slices.Contains(response.Steps, response.Step) {
		return response, nil // no metrics yet
	}
	from := sources[response.Step]
	limit := maxPoints
	if n := int(request.GetLimit()); n > 0 {
		limit = min(n, limit)
	}
	first := request.GetAfter()
	if first > 0 {
		first++
	}
	var page []series.Point
	if request.GetOutline() {
		err = c.runs().ReadSeries(ctx, from, func(s *series.Series) error {
			page = s.Outline(min(outlineRanges, maxCurveParts/2/max(len(s.Metrics()), 1)))
			return nil
		})
	} else {
		page, response.More, err = c.runs().ReadPoints(ctx, from, first, limit)
	}
	for _, p := range page {
		point := &weirv1.Point{Step: p.Step, Values: p.Values}
		if !p.Time.IsZero() {
			point.Time = timestamppb.New(p.Time)
		}
		response.Points = append(response.Points, point)
	}
	return response, err
}

// eventCursor records how much of a run's TensorBoard event files a client has received.
type eventCursor struct {
	// Files is keyed by step name.
	Files map[string]eventPosition `json:"files,omitempty"`
	Over  bool                     `json:"over,omitempty"`
}

// eventPosition is the end of an event file: its size and its last training step.
type eventPosition struct {
	Offset uint64 `json:"offset"`
	Step   uint64 `json:"step"`
}

// ReadEvents generates TensorBoard event files from a run's metrics. Nothing is stored, because the output is
// deterministic.
func (h Handler) ReadEvents(ctx context.Context, request *weirv1.ReadEventsRequest) (*weirv1.ReadEventsResponse, error) {
	var cursor eventCursor
	if next := request.GetNext(); next != "" && json.Unmarshal([]byte(next), &cursor) != nil {
		return nil, status.Error(codes.InvalidArgument, "invalid cursor in 'next'; pass the value from the previous response")
	}
	if cursor.Over {
		return &weirv1.ReadEventsResponse{Next: request.GetNext(), Over: true}, nil
	}
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	ended := workflow.RunEnded(run.State) // Read before the metrics, so that it implies they are complete.
	sources, err := c.runs().MetricSources(ctx, run)
	if err != nil {
		return nil, err
	}
	runSummary, start := summary.Of(run), startTime(run)
	if cursor.Files == nil {
		cursor.Files = make(map[string]eventPosition)
	}
	response, remaining := new(weirv1.ReadEventsResponse), maxPoints
	add := func(step string, content []byte) {
		pos := cursor.Files[step]
		if len(content) > 0 {
			response.Files = append(response.Files,
				&weirv1.EventFile{Path: eventPath(run, step, start), Offset: pos.Offset, Content: base64.StdEncoding.EncodeToString(content)})
			pos.Offset += uint64(len(content))
			cursor.Files[step] = pos
		}
	}
	names := slices.Sorted(maps.Keys(sources))
	for _, name := range names {
		if remaining == 0 {
			break
		}
		content, pos := []byte(nil), cursor.Files[name]
		first := pos.Step + 1
		if pos.Offset == 0 {
			content = tensorboard.Begin(start, fmt.Sprintf("%s-%d", run.Workflow, run.Number), runSummary.Params)
			first = 0
		}
		page, _, err := c.runs().ReadPoints(ctx, sources[name], first, remaining)
		if err != nil {
			return nil, err
		}
		for _, p := range page {
			eventTime := p.Time
			if eventTime.IsZero() {
				eventTime = start
			}
			content = tensorboard.AppendPoint(content, eventTime, p.Step, p.Values)
			pos.Step = p.Step
		}
		remaining -= len(page)
		cursor.Files[name] = pos
		add(name, content)
	}
	if ended && remaining > 0 { // All points were sent.
		results := resultsOf(run, runSummary)
		for _, name := range names {
			add(name, tensorboard.End(run.EndedAt.AsTime(), cursor.Files[name].Step, results, run.State == weirv1.RunState_RUN_STATE_SUCCEEDED))
		}
		cursor.Over, response.Over = true, true
	}
	next, err := json.Marshal(cursor)
	response.Next = string(next)
	return response, err
}

// resultsOf returns the metrics worth comparing in TensorBoard: the main metric, scores and command outputs, but no
// record counts or version numbers.
func resultsOf(run *weirv1.Run, runSummary *weirv1.RunSummary) map[string]float64 {
	results := make(map[string]float64)
	for name, value := range runSummary.Metrics {
		isResult := name == runSummary.MainMetric
		for _, step := range run.Steps {
			output, ofStep := strings.CutPrefix(name, step.Name+".")
			traits := workflow.TraitsOf(step.Operator)
			isResult = isResult || (ofStep && (traits.RunsCommand || (traits.Scores && !traits.Compares && output != "records")))
		}
		if isResult {
			results[name] = value
		}
	}
	return results
}

func startTime(run *weirv1.Run) time.Time {
	return cmp.Or(run.GetStartedAt(), run.GetSubmittedAt(), new(timestamppb.Timestamp)).AsTime()
}

var unsafePathChars = regexp.MustCompile(`[^\w.-]+`)

// eventPath returns the path of a step's event file. TensorBoard names a run after its directory.
func eventPath(run *weirv1.Run, step string, start time.Time) string {
	sanitize := func(name string) string { return unsafePathChars.ReplaceAllString(name, "-") }
	return fmt.Sprintf("%s-%d/%s/events.out.tfevents.%010d.weir", sanitize(run.Workflow), run.Number, sanitize(step), start.Unix())
}
