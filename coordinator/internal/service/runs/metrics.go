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

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/coordinator/runs/tensorboard"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/workflow"
)

const (
	// maxCurveRuns may be drawn at once, and readAtOnce of them are read at the same time.
	maxCurveRuns = 200
	readAtOnce   = 8
	// curveWidth is that of curves whose width was not said, in pixels.
	curveWidth = 800
	// maxCurveParts bounds those of all curves of an answer, which is then well below what a connection takes.
	maxCurveParts = 100_000
	// maxCurveMarks bounds those of a run.
	maxCurveMarks = 200
)

// ListCurves sends how steps of several runs go, as it is drawn.
func (h Handler) ListCurves(ctx context.Context, request *weirv1.ListCurvesRequest) (*weirv1.ListCurvesResponse, error) {
	if n := len(request.GetRuns()); n == 0 || n > maxCurveRuns {
		return nil, status.Errorf(codes.InvalidArgument, "invalid number of runs: expected 1 to %d, got %d", maxCurveRuns, n)
	}
	if share := request.GetSmoothing(); !(share >= 0 && share <= 1) {
		return nil, status.Errorf(codes.InvalidArgument, "smoothing must be between 0 and 1, got %v", share)
	}
	c := h.newCall(ctx)
	runs, errs, err := c.runs().FindAll(ctx, request.GetRuns())
	if err != nil {
		return nil, err
	}
	drawings := make([]*drawing, len(runs))
	response := new(weirv1.ListCurvesResponse)
	for i, run := range runs {
		drawings[i] = &drawing{call: c, run: run, response: new(weirv1.RunCurves)}
		if response.Runs = append(response.Runs, drawings[i].response); errs[i] != nil {
			drawings[i].response.Problem = status.Convert(c.statusOf(ctx, errs[i])).Message()
		}
	}
	if err := drawAll(ctx, drawings, func(ctx context.Context, d *drawing) error { return d.open(ctx, request) }); err != nil {
		return nil, err
	}
	longest, curves := uint64(0), 0
	for _, d := range drawings {
		longest = max(longest, d.response.Last)
		curves += len(d.metrics)
	}
	response.SmoothedOver = series.SmoothedOver(request.GetSmoothing(), longest)
	frame := series.Frame{From: request.GetFrom(), To: request.GetTo(), Width: curveWidth, Over: response.SmoothedOver}
	if width := int(request.GetWidth()); width > 0 {
		frame.Width = width
	}
	frame.Width = min(frame.Width, maxCurveParts/2/max(curves, 1))
	if frame.To == 0 {
		frame.To = longest
	}
	return response, drawAll(ctx, drawings, func(ctx context.Context, d *drawing) error { return d.draw(ctx, frame) })
}

// drawAll does something for each run of which there are curves, some at a time.
func drawAll(ctx context.Context, drawings []*drawing, do func(ctx context.Context, d *drawing) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readAtOnce)
	for _, d := range drawings {
		if d.response.Problem == "" {
			group.Go(func() error { return do(ctx, d) })
		}
	}
	return group.Wait()
}

// drawing is what is done for one run of an answer.
type drawing struct {
	*call
	run      *weirv1.Run
	source   lookup.MetricSource
	metrics  []string
	response *weirv1.RunCurves
}

// open finds the step that is drawn, and its metrics.
func (d *drawing) open(ctx context.Context, request *weirv1.ListCurvesRequest) error {
	a := d.response
	// The state was read first: what is told before a run ends is read after it.
	a.RunId, a.Number, a.Over = d.run.GetId(), d.run.GetNumber(), workflow.RunEnded(d.run.GetState())
	tellers, err := d.runs().MetricSources(ctx, d.run)
	if err != nil {
		return err
	}
	for _, step := range d.run.GetSteps() { // in the order of the workflow
		if _, tells := tellers[step.GetName()]; !tells {
			continue
		}
		a.Steps = append(a.Steps, step.GetName())
		if a.Step == "" || workflow.TraitsOf(step.GetOperator()).Trains && !d.isTraining(a.Step) {
			a.Step = step.GetName()
		}
	}
	if _, logs := tellers[lookup.LoggedStep]; logs {
		if a.Steps = append(a.Steps, lookup.LoggedStep); a.Step == "" {
			a.Step = lookup.LoggedStep
		}
	}
	if step := request.GetStep(); step != "" {
		a.Step = step
	}
	from, tells := tellers[a.Step]
	if !tells {
		a.Problem = noMetricsReason(d.run, a.Step)
		return nil
	}
	d.source = from
	return d.runs().ReadSeries(ctx, from, func(s *series.Series) error {
		a.First, a.Last = s.First(), s.Last()
		d.metrics = slices.DeleteFunc(s.Metrics(), func(name string) bool {
			return len(request.GetMetrics()) > 0 && !slices.Contains(request.GetMetrics(), name)
		})
		slices.SortFunc(d.metrics, summary.CurveOrder(summary.Of(d.run).GetMainMetric()))
		return nil
	})
}

func (d *drawing) isTraining(step string) bool {
	return slices.ContainsFunc(d.run.GetSteps(), func(s *weirv1.Step) bool { return s.GetName() == step && workflow.TraitsOf(s.GetOperator()).Trains })
}

// noMetricsReason says why there are no curves of a step, or of a whole run if it is empty.
func noMetricsReason(run *weirv1.Run, step string) string {
	who := fmt.Sprintf("run %d", run.GetNumber())
	if step != "" {
		who = fmt.Sprintf("step %s of run %d", step, run.GetNumber())
	}
	for _, s := range run.GetSteps() {
		if step == "" && len(s.GetChildren().GetList()) > 0 {
			return fmt.Sprintf("%s has child runs in step %s; see those runs for metrics", who, s.GetName())
		}
	}
	if outputs := summary.NumericOutputs(run, step); outputs != "" {
		return who + " has no metric curves; its outputs are " + outputs
	}
	if workflow.RunEnded(run.GetState()) {
		return who + " logged no metrics; training jobs log metrics automatically, and commands can write them to $WEIR_METRICS"
	}
	return who + " has not logged any metrics yet"
}

func (d *drawing) draw(ctx context.Context, frame series.Frame) error {
	return d.runs().ReadSeries(ctx, d.source, func(s *series.Series) error {
		for _, name := range d.metrics {
			c := s.Curve(name, frame)
			d.response.Curves = append(d.response.Curves, &weirv1.Curve{
				Metric: name, LowerIsBetter: summary.LowerIsBetter(name), Score: summary.IsScore(name), Part: c.Part, Steps: c.Steps, Times: c.Times,
				LastValues: c.Last, FirstValues: c.First, Lowest: c.Lowest, Highest: c.Highest, Smoothed: c.Smoothed, NotFinite: c.NotFinite,
			})
		}
		d.response.Marks = marksOf(d.source, s, frame.From, frame.To)
		return nil
	})
}

// marksOf says what happened to a step between two training steps, by training step ascending.
func marksOf(from lookup.MetricSource, s *series.Series, first, last uint64) []*weirv1.CurveMark {
	var marks []*weirv1.CurveMark
	add := func(step uint64, kind, message string) {
		if step >= first && step <= last {
			marks = append(marks, &weirv1.CurveMark{Step: step, Kind: kind, Message: message})
		}
	}
	for _, step := range s.Repeats() {
		add(step, "back", fmt.Sprintf("rolled back to training step %d and repeated the later steps", step))
	}
	perVersion := uint64(1)
	for _, step := range from.Run.GetSteps() {
		var config workflow.TrainConfig
		if step.GetName() == from.Step && workflow.TraitsOf(step.GetOperator()).BuiltInLoop() && json.Unmarshal([]byte(step.GetConfig()), &config) == nil {
			perVersion = config.PerVersion()
		}
	}
	for _, event := range from.Run.GetEvents() {
		switch {
		case event.GetStep() != from.Step:
		case event.GetKind() == weirv1.EventKind_EVENT_KIND_TASK_LOST:
			add(s.StepAt(event.GetTime().AsTime()), "lost", event.GetMessage())
		case event.GetKind() == weirv1.EventKind_EVENT_KIND_CHECKPOINT:
			add(min(event.GetVersion()*perVersion, max(s.Last(), 1)), "checkpoint", strings.TrimPrefix(event.GetMessage(), from.Step+" has a "))
		}
	}
	slices.SortStableFunc(marks, func(a, b *weirv1.CurveMark) int { return int(int64(a.Step) - int64(b.Step)) })
	isCheckpoint := func(m *weirv1.CurveMark) bool { return m.Kind == "checkpoint" }
	for len(marks) > maxCurveMarks && slices.ContainsFunc(marks, isCheckpoint) { // Losses count for more, and are fewer.
		odd := false
		marks = slices.DeleteFunc(marks, func(m *weirv1.CurveMark) bool {
			odd = odd != isCheckpoint(m)
			return odd && isCheckpoint(m)
		})
	}
	return marks[:min(len(marks), maxCurveMarks)]
}

// maxPoints is how many points are in a page: together they stay below the limit of a message.
const maxPoints = 5000

// ListPoints reads from the blob store what workers and agents have written there.
func (h Handler) ListPoints(ctx context.Context, request *weirv1.ListPointsRequest) (*weirv1.ListPointsResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	// The state comes first: what is told before a run ends is read after it.
	response := &weirv1.ListPointsResponse{Over: workflow.RunEnded(run.State), Step: request.GetStep()}
	tellers, err := c.runs().MetricSources(ctx, run)
	if err != nil {
		return nil, err
	}
	response.Steps = slices.Sorted(maps.Keys(tellers))
	isStep := func(step *weirv1.Step) bool { return step.Name == response.Step }
	switch {
	case response.Step == lookup.LoggedStep && run.GetLogged() != nil:
	case response.Step != "" && !slices.ContainsFunc(run.Steps, isStep):
		return nil, status.Errorf(codes.NotFound, "run %d has no step %q", run.Number, response.Step)
	case response.Step == "" && run.GetLogged().GetAlone():
		response.Step = lookup.LoggedStep
	case response.Step == "" && len(response.Steps) > 1:
		return nil, status.Errorf(codes.InvalidArgument, "run %d has several steps with metrics; choose one of %s", run.Number, strings.Join(response.Steps, ", "))
	case response.Step == "" && len(response.Steps) == 1:
		response.Step = response.Steps[0]
	}
	if !slices.Contains(response.Steps, response.Step) {
		return response, nil // It has told nothing yet.
	}
	from := tellers[response.Step]
	limit := maxPoints
	if n := int(request.GetLimit()); n > 0 {
		limit = min(n, limit)
	}
	first := request.GetAfter()
	if first > 0 {
		first++
	}
	return response, c.runs().ReadSeries(ctx, from, func(curve *series.Series) error {
		var page []series.Point
		page, response.More = curve.Points(first, limit)
		for _, p := range page {
			point := &weirv1.Point{Step: p.Step, Values: p.Values}
			if !p.Time.IsZero() {
				point.Time = timestamppb.New(p.Time)
			}
			response.Points = append(response.Points, point)
		}
		return nil
	})
}

// eventCursor says what somebody has of the event files of a run.
type eventCursor struct {
	// Files are by the names of steps.
	Files map[string]eventPlace `json:"files,omitempty"`
	Over  bool                  `json:"over,omitempty"`
}

// eventPlace is the end of a file: its size, and the last training step in it.
type eventPlace struct {
	Offset uint64 `json:"offset"`
	Step   uint64 `json:"step"`
}

// ReadEvents writes event files from the points of a run. Nothing is kept of them: the same points give the same bytes.
func (h Handler) ReadEvents(ctx context.Context, request *weirv1.ReadEventsRequest) (*weirv1.ReadEventsResponse, error) {
	var known eventCursor
	if next := request.GetNext(); next != "" && json.Unmarshal([]byte(next), &known) != nil {
		return nil, status.Error(codes.InvalidArgument, "invalid cursor in 'next'; pass the value from the previous response")
	}
	if known.Over {
		return &weirv1.ReadEventsResponse{Next: request.GetNext(), Over: true}, nil
	}
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	ended := workflow.RunEnded(run.State) // This comes first: what is told before a run ends is read after it.
	tellers, err := c.runs().MetricSources(ctx, run)
	if err != nil {
		return nil, err
	}
	about, began := summary.Of(run), beganAt(run)
	if known.Files == nil {
		known.Files = make(map[string]eventPlace)
	}
	response, left := new(weirv1.ReadEventsResponse), maxPoints
	add := func(step string, content []byte) {
		place := known.Files[step]
		if len(content) > 0 {
			response.Files = append(response.Files, &weirv1.EventFile{Path: eventPath(run, step, began), Offset: place.Offset, Content: base64.StdEncoding.EncodeToString(content)})
			place.Offset += uint64(len(content))
			known.Files[step] = place
		}
	}
	names := slices.Sorted(maps.Keys(tellers))
	for _, name := range names {
		if left == 0 {
			break
		}
		content, place := []byte(nil), known.Files[name]
		first := place.Step + 1
		if place.Offset == 0 {
			content, first = tensorboard.Begin(began, fmt.Sprintf("%s-%d", run.Workflow, run.Number), about.Params), 0
		}
		err := c.runs().ReadSeries(ctx, tellers[name], func(series *series.Series) error {
			page, _ := series.Points(first, left)
			for _, p := range page {
				at := p.Time
				if at.IsZero() {
					at = began
				}
				content, place.Step = tensorboard.AppendPoint(content, at, p.Step, p.Values), p.Step
			}
			left -= len(page)
			return nil
		})
		if err != nil {
			return nil, err
		}
		known.Files[name] = place
		add(name, content)
	}
	if ended && left > 0 { // No page was cut short.
		results := resultsOf(run, about)
		for _, name := range names {
			add(name, tensorboard.End(run.EndedAt.AsTime(), known.Files[name].Step, results, run.State == weirv1.RunState_RUN_STATE_SUCCEEDED))
		}
		known.Over, response.Over = true, true
	}
	next, err := json.Marshal(known)
	response.Next = string(next)
	return response, err
}

// resultsOf returns what a run was for: scores, and what its commands hand on. People compare no numbers of records or versions.
func resultsOf(run *weirv1.Run, about *weirv1.RunSummary) map[string]float64 {
	results := make(map[string]float64)
	for name, value := range about.Metrics {
		isResult := name == about.MainMetric
		for _, step := range run.Steps {
			output, ofStep := strings.CutPrefix(name, step.Name+".")
			traits := workflow.TraitsOf(step.Operator)
			isResult = isResult || ofStep && (traits.RunsCommand || traits.Scores && !traits.Compares && output != "records")
		}
		if isResult {
			results[name] = value
		}
	}
	return results
}

func beganAt(run *weirv1.Run) time.Time {
	return cmp.Or(run.GetStartedAt(), run.GetSubmittedAt(), new(timestamppb.Timestamp)).AsTime()
}

var notInPaths = regexp.MustCompile(`[^\w.-]+`)

// eventPath returns where the file of a step belongs. TensorBoard calls it by its folder.
func eventPath(run *weirv1.Run, step string, began time.Time) string {
	plain := func(name string) string { return notInPaths.ReplaceAllString(name, "-") }
	return fmt.Sprintf("%s-%d/%s/events.out.tfevents.%010d.weir", plain(run.Workflow), run.Number, plain(step), began.Unix())
}
