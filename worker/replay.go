package worker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/training/replay"
)

// replayChecker compares each training step that a job repeats with the step's record, that is, the metrics recorded for
// it earlier (T7). A step's record is looked up in this order: the metrics of a fork's parent, the metrics that an
// earlier lineage has stored, and the metrics that this worker had not yet stored when their lineage ended.
//
// The metric writer calls it before it stores points, so that no checkpoint is committed with a step that was not compared.
// The writer's storeSem guards it. A nil replayChecker compares nothing.
type replayChecker struct {
	plan    *weirv1.ReplayPlan
	store   blob.Store
	session Session
	meter   *stopwatch.Meter
	logger  *slog.Logger
	// describe returns what is known about the job. It is called only after a difference.
	describe func(ctx context.Context) (replay.Job, error)
	// stop ends the job with an error.
	stop context.CancelCauseFunc

	run         string
	lineage     uint32
	restored    uint64 // training step after which the lineage began
	hasDiffered bool   // a step of this lineage has differed, so its later steps differ too
	parent, own recordWindow
	unstored    map[uint64]map[string]float64 // by training step
}

// newReplayChecker returns nil for a job whose steps depend on timing, or whose leader accepts no reports.
func newReplayChecker(t *trainer, stop context.CancelCauseFunc) *replayChecker {
	plan := t.step.Spec.GetReplay()
	if plan == nil || t.async {
		return nil
	}
	return &replayChecker{
		plan: plan, store: t.cfg.Store, session: t.session, meter: t.meter, logger: t.cfg.Logger, describe: t.describeReplay, stop: stop,
		unstored: make(map[uint64]map[string]float64),
	}
}

// describeReplay returns the facts of this job that may explain a difference.
func (t *trainer) describeReplay(ctx context.Context) (replay.Job, error) {
	job := replay.Job{IsInspection: t.config.Fork != nil && t.config.Fork.Inspect > 0}
	switch {
	case t.scripts != nil:
		job.Kind, job.Excuse = replay.Loop, otherClass(t.scripts.parent, t.scripts.layout)
		if t.scripts.isNondeterministic.Load() {
			job.Excuse = "the script uses an operation that is not deterministic"
		}
	case t.pool != nil:
		job.Kind, job.Excuse = replay.Program, otherClass(t.pool.parent, t.pool.layout)
		if !t.pool.layout.Repeatable {
			job.Excuse = t.config.Model.Title() + " is not deterministic"
		}
	}
	if err := t.numerics().Refresh(ctx); err != nil {
		return job, err
	}
	job.Excuse = cmp.Or(job.Excuse, t.numerics().Difference())
	return job, nil
}

// begin prepares for the steps of an assignment's lineage, which began after a training step. unstored are the points that
// the previous lineage has left.
func (c *replayChecker) begin(a *weirv1.Assignment, restored uint64, unstored []series.Point) {
	if c == nil {
		return
	}
	run, step, _ := strings.Cut(a.GetTraining(), "/")
	c.run, c.lineage, c.restored, c.hasDiffered = run, a.GetLineage(), restored, false
	c.parent = recordWindow{step: series.ParentRecord(step)}
	c.own = recordWindow{step: step, span: series.Span{FirstLineage: c.plan.GetFirstLineage(), LastLineage: c.lineage - 1}}
	maps.DeleteFunc(c.unstored, func(step uint64, _ map[string]float64) bool { return step <= restored })
	for _, p := range unstored {
		_, hasLoss := p.Values[replay.Loss]
		if hasLoss && c.unstored[p.Step] == nil {
			c.unstored[p.Step] = p.Values
		}
	}
}

// check compares points with their records, and reports the result to the leader. If it returns a permanent error, it has
// stopped the job. After any other error, check can be called with the same points again.
func (c *replayChecker) check(ctx context.Context, points []series.Point) error {
	return c.checkWith(ctx, points, replay.Compare)
}

// examinedTolerance is the relative difference that is allowed for the loss of an examined step. It is needed because the
// lead worker adds the step's replicas in a different order than the servers do.
const examinedTolerance = 1e-6

// checkExamined is check for the loss of the step that an inspection examines.
func (c *replayChecker) checkExamined(ctx context.Context, step uint64, loss float64) error {
	point := series.Point{Step: step, Values: map[string]float64{replay.Loss: loss}}
	return c.checkWith(ctx, []series.Point{point}, func(step uint64, recorded, replayed map[string]float64) (*replay.Difference, bool) {
		d, isCompared := replay.Compare(step, recorded, replayed)
		if d != nil && replay.IsClose(d.Recorded, d.Replayed, examinedTolerance) {
			return nil, true
		}
		return d, isCompared
	})
}

// comparison has the signature of replay.Compare.
type comparison func(step uint64, recorded, replayed map[string]float64) (*replay.Difference, bool)

func (c *replayChecker) checkWith(ctx context.Context, points []series.Point, compare comparison) error {
	if c == nil || c.hasDiffered {
		return nil
	}
	report := &weirv1.ReplayReport{Lineage: c.lineage}
	for _, p := range points {
		recorded, isOfParent, err := c.recordOf(ctx, p.Step)
		if err != nil {
			return err
		}
		difference, isCompared := compare(p.Step, recorded, p.Values)
		if difference != nil {
			return c.reportDifference(ctx, report, *difference, isOfParent)
		}
		if isCompared && p.Step > report.LastStep {
			report.FirstStep = cmp.Or(report.FirstStep, p.Step)
			report.LastStep = p.Step
			report.VerifiedSteps++
		}
	}
	return c.deliver(ctx, report)
}

// reportDifference delivers a report of the steps before a difference. If the difference is tolerated, the report includes
// it as a warning. Otherwise reportDifference stops the job.
func (c *replayChecker) reportDifference(ctx context.Context, report *weirv1.ReplayReport, d replay.Difference, isOfParent bool) error {
	job, err := c.describe(ctx)
	if err != nil {
		return err
	}
	job.Restored = c.restored
	parent := c.plan.GetParent()
	if isOfParent {
		job.Parent, job.IsRequired = parent.GetNumber(), d.Step <= parent.GetLastRequiredStep()
	}
	message := job.Explain(d)
	if !job.Stops() {
		c.logger.Warn("a repeated training step differs from its record", "difference", message)
		report.Difference = &weirv1.ReplayDifference{Step: d.Step, Message: message}
	}
	if err := c.deliver(ctx, report); err != nil {
		return err
	}
	if job.Stops() {
		failure := Permanent(errors.New("the replay differs from its record: " + message))
		c.stop(failure)
		return failure
	}
	c.hasDiffered = true
	return nil
}

// deliver returns once the leader has recorded a report. An empty report is not sent.
func (c *replayChecker) deliver(ctx context.Context, report *weirv1.ReplayReport) error {
	if report.VerifiedSteps == 0 && report.Difference == nil {
		return nil
	}
	defer c.meter.EndWait(c.meter.BeginWait(weirv1.ProcessWait_CAUSE_LEADER))
	return c.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Replay{Replay: report}})
}

// firstLineage is the lineage in which a job starts.
const firstLineage = 1

// recordOf returns the record of a training step, or nil if it has none.
func (c *replayChecker) recordOf(ctx context.Context, step uint64) (values map[string]float64, isOfParent bool, err error) {
	if step <= c.plan.GetParent().GetLastStep() {
		values, err = c.read(ctx, &c.parent, step)
		if values != nil || err != nil {
			return values, true, err
		}
	}
	if c.lineage > firstLineage {
		values, err = c.read(ctx, &c.own, step)
		if values != nil || err != nil {
			return values, false, err
		}
	}
	return c.unstored[step], false, nil
}

// recordWindow holds the part of a stored record that a replay has reached, because the whole record might not fit in
// memory.
type recordWindow struct {
	step   string // name of the series
	span   series.Span
	points *series.Series // the points in span; nil before the first read
}

// windowSteps is the number of training steps in a recordWindow.
const windowSteps = 1 << 16

// read returns the recorded metrics of a training step, or nil. It moves the window if necessary.
func (c *replayChecker) read(ctx context.Context, w *recordWindow, step uint64) (map[string]float64, error) {
	if w.points == nil || step < w.span.FirstStep || step > w.span.LastStep {
		defer c.meter.EndWait(c.meter.BeginWait(weirv1.ProcessWait_CAUSE_STORE))
		span := w.span
		span.FirstStep, span.LastStep = step, step+windowSteps-1
		points, err := series.ReadRecord(ctx, c.store, c.run, w.step, span)
		if errors.As(err, new(*series.DecodeError)) {
			c.logger.Warn("cannot compare repeated training steps with their record", "error", err)
			points, err = new(series.Series), nil
		}
		if err != nil {
			return nil, err
		}
		w.span, w.points = span, points
	}
	if step > w.points.Last() {
		return nil, nil
	}
	if points, _ := w.points.Points(step, 1); points[0].Step == step {
		return points[0].Values, nil
	}
	return nil, nil
}

// stepLoss is the mean loss of a training step.
type stepLoss struct {
	step uint64
	loss float64
}

// remember keeps the loss of a training step until its point is collected. Otherwise the steps just before a server failure
// would have no record.
func (w *metricWriter) remember(step uint64, sum float64, records int) {
	if w == nil || w.replay == nil || records == 0 || sum == 0 { // A script may send no loss.
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.uncollected = append(w.uncollected, stepLoss{step, w.meanLoss(sum, records)})
}

// unstored returns the points of the current lineage that only this worker has. w.mu must be held.
func (w *metricWriter) unstored() []series.Point {
	points := slices.Clone(w.pending)
	for _, s := range w.uncollected {
		points = append(points, series.Point{Step: s.step, Values: map[string]float64{replay.Loss: s.loss}})
	}
	return points
}

// lateRecordTimeout bounds the time by which storing the last losses delays the end of a worker.
const lateRecordTimeout = time.Second

// storeLate stores the losses that only this worker has, when the job has failed or the worker is stopped. The steps before a
// failure are those that a fork, a retry or an inspection is most likely to repeat.
func (w *metricWriter) storeLate(ctx context.Context) {
	if w == nil || w.replay == nil {
		return
	}
	w.mu.Lock()
	run, step, chunk := w.run, series.LateRecord(w.step), series.Chunk{Lineage: w.lineage, Points: w.unstored()}
	w.mu.Unlock()
	slices.SortStableFunc(chunk.Points, func(a, b series.Point) int { return cmp.Compare(a.Step, b.Step) })
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lateRecordTimeout)
	defer cancel()
	if err := series.Write(ctx, w.store, run, step, chunk); err != nil {
		w.logger.Warn("cannot store the losses of the last training steps", "error", err)
	}
}

// checkExamined compares the loss of the step that an inspection has examined with its record.
func (w *metricWriter) checkExamined(ctx context.Context, step uint64, loss float64) error {
	if w == nil {
		return nil
	}
	if err := w.acquire(ctx); err != nil {
		return err
	}
	defer w.release()
	return w.replay.checkExamined(ctx, step, loss)
}
