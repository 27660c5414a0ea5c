package coordinator

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/workflow"
)

const (
	// shelfBytes is the memory for series that somebody has looked at.
	shelfBytes = 128 << 20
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
func (s *controlService) ListCurves(ctx context.Context, request *weirv1.ListCurvesRequest) (*weirv1.ListCurvesResponse, error) {
	if n := len(request.GetRuns()); n == 0 || n > maxCurveRuns {
		return nil, status.Errorf(codes.InvalidArgument, "invalid number of runs: expected 1 to %d, got %d", maxCurveRuns, n)
	}
	if share := request.GetSmoothing(); !(share >= 0 && share <= 1) {
		return nil, status.Errorf(codes.InvalidArgument, "smoothing must be between 0 and 1, got %v", share)
	}
	t := callOf(ctx).term
	runs, errs, err := t.findRuns(ctx, request.GetRuns())
	if err != nil {
		return nil, err
	}
	drawings := make([]*drawing, len(runs))
	response := new(weirv1.ListCurvesResponse)
	for i, run := range runs {
		drawings[i] = &drawing{term: t, run: run, answer: new(weirv1.RunCurves)}
		if response.Runs = append(response.Runs, drawings[i].answer); errs[i] != nil {
			drawings[i].answer.Problem = status.Convert(s.statusOf(ctx, errs[i])).Message()
		}
	}
	if err := drawAll(ctx, drawings, func(ctx context.Context, d *drawing) error { return d.open(ctx, request) }); err != nil {
		return nil, err
	}
	longest, curves := uint64(0), 0
	for _, d := range drawings {
		longest = max(longest, d.answer.Last)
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
		if d.answer.Problem == "" {
			group.Go(func() error { return do(ctx, d) })
		}
	}
	return group.Wait()
}

// drawing is what is done for one run of an answer.
type drawing struct {
	*term
	run     *weirv1.Run
	from    teller
	metrics []string
	answer  *weirv1.RunCurves
}

// open finds the step that is drawn, and its metrics.
func (d *drawing) open(ctx context.Context, request *weirv1.ListCurvesRequest) error {
	a := d.answer
	// The state was read first: what is told before a run ends is read after it.
	a.RunId, a.Number, a.Over = d.run.GetId(), d.run.GetNumber(), workflow.RunEnded(d.run.GetState())
	tellers, err := d.tellers(ctx, d.run)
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
	if _, logs := tellers[loggedStep]; logs {
		if a.Steps = append(a.Steps, loggedStep); a.Step == "" {
			a.Step = loggedStep
		}
	}
	if step := request.GetStep(); step != "" {
		a.Step = step
	}
	from, tells := tellers[a.Step]
	if !tells {
		a.Problem = nothingTold(d.run, a.Step)
		return nil
	}
	d.from = from
	return d.readSeries(ctx, from, func(s *series.Series) error {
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

// nothingTold says why there are no curves of a step, or of a whole run if it is empty.
func nothingTold(run *weirv1.Run, step string) string {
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
	return d.readSeries(ctx, d.from, func(s *series.Series) error {
		for _, name := range d.metrics {
			c := s.Curve(name, frame)
			d.answer.Curves = append(d.answer.Curves, &weirv1.Curve{
				Metric: name, LowerIsBetter: summary.LowerIsBetter(name), Score: summary.IsScore(name), Part: c.Part, Steps: c.Steps, Times: c.Times,
				LastValues: c.Last, FirstValues: c.First, Lowest: c.Lowest, Highest: c.Highest, Smoothed: c.Smoothed, NotFinite: c.NotFinite,
			})
		}
		d.answer.Marks = marksOf(d.from, s, frame.From, frame.To)
		return nil
	})
}

// marksOf says what happened to a step between two training steps, by training step ascending.
func marksOf(from teller, s *series.Series, first, last uint64) []*weirv1.CurveMark {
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
	for _, step := range from.run.GetSteps() {
		var config workflow.TrainConfig
		if step.GetName() == from.step && workflow.TraitsOf(step.GetOperator()).BuiltInLoop() && json.Unmarshal([]byte(step.GetConfig()), &config) == nil {
			perVersion = config.PerVersion()
		}
	}
	for _, event := range from.run.GetEvents() {
		switch {
		case event.GetStep() != from.step:
		case event.GetKind() == weirv1.EventKind_EVENT_KIND_TASK_LOST:
			add(s.StepAt(event.GetTime().AsTime()), "lost", event.GetMessage())
		case event.GetKind() == weirv1.EventKind_EVENT_KIND_CHECKPOINT:
			add(min(event.GetVersion()*perVersion, max(s.Last(), 1)), "checkpoint", strings.TrimPrefix(event.GetMessage(), from.step+" has a "))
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
