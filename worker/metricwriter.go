package worker

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/spike"
)

const (
	// minFlushInterval is the shortest time between periodic writes; a checkpoint also causes one. The interval grows
	// to 1/flushDivisor of the elapsed time, so that a long job writes hundreds of chunks rather than millions.
	minFlushInterval = time.Second
	flushDivisor     = 50
	// Collecting the points stalls the job for a round trip. The interval is therefore also at least flushDivisor times
	// the duration of that stall, up to maxDistantInterval.
	maxDistantInterval = 10 * time.Second
	// minThroughputWindow is the shortest time over which throughput is measured.
	minThroughputWindow = 100 * time.Millisecond
	// storeRetryInterval is the delay between attempts of a write that must succeed.
	storeRetryInterval = time.Second
	// maxUncollectedSteps is the number of steps after which a job that records every step collects and writes them. The
	// servers keep at least four times as many.
	maxUncollectedSteps = 8192
)

// metricWriter stores the metric series of a training job (loss, learning rate, throughput, validation scores) in the
// blob store. Only the lead worker uses it, or a worker that completes a checkpoint in its place.
//
// The servers retain the loss history of the current lineage, and all points up to a checkpoint are stored before that
// checkpoint is committed. A crash therefore leaves no gap (T1): a replacement worker continues after the last stored
// point, and a new lineage starts at a version whose history is complete.
type metricWriter struct {
	// rateAt returns the learning rate of a training step, counted from 1.
	rateAt func(step uint64) (rate float32, known bool)
	// everyStep is set if the job records the exact loss and the gradient norm of every step. rateEvery is the number of
	// versions between recorded learning rates.
	everyStep bool
	rateEvery uint64
	validates bool
	// session receives the spikes. It is nil if the leader accepts none.
	session Session
	replay  *replayChecker

	store   blob.Store
	logger  *slog.Logger
	goodput *goodputRecorder
	faults  *fault.Plan
	meter   *stopwatch.Meter

	startTime, lastWrite time.Time     // used only by the training loop
	collectTime          time.Duration // likewise

	// storeSem is a semaphore that keeps chunks in order. The training loop waits for it only when it joins the job.
	storeSem chan struct{}

	mu        sync.Mutex // guards the fields below
	run, step string
	lineage   uint32
	baseStep  uint64       // training step after which the lineage began
	collected uint64       // last version whose point is stored or pending
	lastTimed series.Point // last point with a throughput value, or else the first point
	pending   []series.Point
	detector  spike.Detector
	spikes    []*weirv1.Spike // the spikes among the pending points
	// uncollected has the losses that this worker has seen after the collected version; see remember.
	uncollected []stepLoss
}

func newMetricWriter(t *trainer, goodput *goodputRecorder, replay *replayChecker) *metricWriter {
	now := time.Now()
	rateAt := func(step uint64) (float32, bool) { return t.config.Optimizer.RateAt(step), true }
	if t.scripts != nil {
		rateAt = t.scripts.rates.pop
	}
	var session Session
	if t.step.Spec.GetReportsSpikes() {
		session = t.session
	}
	return &metricWriter{
		rateAt: rateAt, everyStep: t.config.RecordsEveryStep(), rateEvery: t.config.PointEvery(), session: session,
		validates: t.config.Validation != nil, meter: t.meter, replay: replay,
		store: t.cfg.Store, logger: t.cfg.Logger, goodput: goodput, faults: t.cfg.Faults, startTime: now, lastWrite: now, storeSem: make(chan struct{}, 1),
	}
}

// acquire takes storeSem. If it returns nil, the caller must call release.
func (w *metricWriter) acquire(ctx context.Context) error {
	defer w.meter.EndWait(w.meter.BeginWait(weirv1.ProcessWait_CAUSE_STORE))
	select {
	case w.storeSem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (w *metricWriter) release() { <-w.storeSem }

// stepOf returns the user-visible training step that produced a version. The last version may span fewer steps than the
// others.
func (o *objective) stepOf(version uint64) uint64 { return min(version*o.perVersion(), o.plan.Steps()) }

// versionOf is the inverse of stepOf.
func (o *objective) versionOf(step uint64) uint64 {
	return (step + o.perVersion() - 1) / o.perVersion()
}

// load prepares to append to the stored series under an assignment, and returns the series. For a job that records every
// step, it returns only the validation scores, and the first and the latest steps.
func (w *metricWriter) load(ctx context.Context, o *objective, a *weirv1.Assignment) (*series.Series, error) {
	var tail *series.Tail
	if w.everyStep {
		tail = &series.Tail{First: spike.FirstSteps, Last: spike.LastSteps}
		if w.validates {
			tail.Prefix = scorePrefix
		}
	}
	curve, err := w.open(ctx, a, o.stepOf(a.GetRestore().GetVersion()), tail)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.collected = max(o.versionOf(curve.Last()), a.GetRestore().GetVersion())
	if w.everyStep {
		points, _ := curve.Points(0, 0)
		for _, p := range points { // Their spikes were reported before they were stored.
			w.observe(o, p)
		}
	}
	return curve, nil
}

// open is load for a lineage that began after baseStep. If tail is nil, it reads the whole series.
func (w *metricWriter) open(ctx context.Context, a *weirv1.Assignment, baseStep uint64, tail *series.Tail) (*series.Series, error) {
	if w.hasPending(a.GetLineage()) { // A checkpoint that is being completed in the background needs these points (T1).
		if err := w.writeWithRetry(ctx); err != nil {
			return nil, err
		}
	}
	if err := w.acquire(ctx); err != nil {
		return nil, err
	}
	defer w.release()
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.meter.EndWait(w.meter.BeginWait(weirv1.ProcessWait_CAUSE_STORE))
	w.run, w.step, _ = strings.Cut(a.GetTraining(), "/")
	curve, err := series.Resume(ctx, w.store, w.run, w.step, a.GetLineage(), baseStep, tail)
	if err == nil {
		err = w.goodput.load(ctx, a)
	}
	if err != nil {
		return nil, err
	}
	if w.lineage != a.GetLineage() {
		w.replay.begin(a, baseStep, w.unstored())
		w.uncollected = nil
	}
	w.lineage, w.baseStep = a.GetLineage(), baseStep
	w.lastTimed = series.Point{}
	w.pending = nil
	w.detector = spike.Detector{}
	w.spikes = nil
	return curve, nil
}

// hasPending reports whether points of a lineage have yet to be stored.
func (w *metricWriter) hasPending(lineage uint32) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lineage == lineage && len(w.pending) > 0
}

// collect fetches the new loss values from the servers and queues them as points. The worker has pulled version, so every
// partition has published it.
func (w *metricWriter) collect(o *objective, client *paramserver.Client, version uint64) error {
	if w == nil {
		return nil
	}
	defer func(start time.Time) { w.collectTime = time.Since(start) }(time.Now())
	for more := true; more; {
		w.mu.Lock()
		collected := w.collected
		w.mu.Unlock()
		points, err := client.Points(collected)
		var norms map[uint64]float64
		if err == nil && w.everyStep {
			points = slices.DeleteFunc(points, func(p paramserver.Point) bool { return p.Version > version })
			norms, err = client.SquaredNorms(points)
		}
		if err != nil {
			return err
		}
		w.faults.At(fault.PointsCollected, collected)
		w.queue(o, points, norms)
		more = w.everyStep && len(points) > 0 && points[len(points)-1].Version < version
	}
	return nil
}

// queue adds the points of the servers to the pending ones. norms has the squared norms of the summed gradients.
func (w *metricWriter) queue(o *objective, points []paramserver.Point, norms map[uint64]float64) {
	scripts, _ := o.external.(*scriptPool)
	hasLoss := !scripts.omitsLoss()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range points {
		point := series.Point{Step: o.stepOf(p.Version), Time: p.Time, Values: make(map[string]float64)}
		if !w.everyStep || p.Version%w.rateEvery == 0 {
			if rate, known := w.rateAt(point.Step); known {
				point.Values["rate"] = shortestFloat(rate)
			}
		}
		if p.Records > 0 && (p.Loss != 0 || hasLoss) {
			point.Values["loss"] = w.meanLoss(p.Loss, int(p.Records))
		}
		switch squared, known := norms[p.Version]; {
		case math.IsNaN(squared) || math.IsInf(squared, 0):
			point.Values[normMetric] = math.NaN()
		case known && p.Records > 0:
			point.Values[normMetric] = math.Sqrt(squared) / float64(p.Records)
		}
		if w.everyStep {
			for _, s := range w.observe(o, point) {
				w.spikes = append(w.spikes, &weirv1.Spike{Step: s.Step, Loss: s.Loss, Usual: s.Usual, Skipped: s.Skipped})
			}
		}
		if w.lastTimed.Time.IsZero() {
			w.lastTimed = point
		}
		if elapsed := p.Time.Sub(w.lastTimed.Time); elapsed >= minThroughputWindow {
			records := 0
			for version := o.versionOf(w.lastTimed.Step); version < p.Version; version++ {
				records += o.records(version)
			}
			point.Values["examples_per_second"] = shortestFloat(float32(float64(records) / elapsed.Seconds()))
			w.lastTimed = point
		}
		w.pending, w.collected = append(w.pending, point), p.Version
	}
	w.uncollected = slices.DeleteFunc(w.uncollected, func(s stepLoss) bool { return s.step <= o.stepOf(w.collected) })
}

// meanLoss returns the loss of a training step as it is recorded.
func (w *metricWriter) meanLoss(sum float64, records int) float64 {
	if w.everyStep {
		return sum / float64(records)
	}
	return shortestFloat(float32(sum / float64(records)))
}

// normMetric is the norm of a step's mean gradient before clipping. It is NaN for a skipped step.
const normMetric = "gradient_norm"

// observe passes a point to the detector, and returns the spikes that it reveals. w.mu must be held.
func (w *metricWriter) observe(o *objective, p series.Point) []spike.Spike {
	if loss, ok := p.Values["loss"]; ok {
		return w.detector.Observe(p.Step, loss, o.plan.Replicas*o.plan.Batch)
	}
	if math.IsNaN(p.Values[normMetric]) {
		return w.detector.Skip(p.Step)
	}
	return nil
}

// addScores collects the loss values, and then queues the validation scores of a version.
func (w *metricWriter) addScores(o *objective, client *paramserver.Client, version uint64, values map[string]float64) error {
	if err := w.collect(o, client, version); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = append(w.pending, series.Point{Step: o.stepOf(version), Time: time.Now(), Values: values})
	w.collected = max(w.collected, version)
	return nil
}

// add queues a point.
func (w *metricWriter) add(step uint64, values map[string]float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = append(w.pending, series.Point{Step: step, Time: time.Now(), Values: values})
}

// write compares the pending points with any earlier recordings of their steps, and stores the points and the goodput
// ledger. On failure the points stay pending.
func (w *metricWriter) write(ctx context.Context) error {
	if w == nil {
		return nil
	}
	if err := w.acquire(ctx); err != nil {
		return err
	}
	defer w.release()
	w.mu.Lock()
	run := w.run
	step := w.step
	collected := w.collected
	chunk := series.Chunk{Lineage: w.lineage, After: w.baseStep, Points: w.pending}
	spikes := w.spikes
	w.mu.Unlock()
	if err := w.replay.check(ctx, chunk.Points); err != nil {
		return err
	}
	if err := w.reportSpikes(ctx, spikes); err != nil { // A replacement examines only the steps that are not stored (T6).
		return err
	}
	defer w.meter.EndWait(w.meter.BeginWait(weirv1.ProcessWait_CAUSE_STORE))
	if err := series.Write(ctx, w.store, run, step, chunk); err != nil {
		return err
	}
	w.mu.Lock()
	w.pending = slices.Clone(w.pending[len(chunk.Points):])
	w.spikes = w.spikes[len(spikes):]
	w.mu.Unlock()
	w.faults.At(fault.PointsWritten, collected)
	return w.goodput.write(ctx)
}

// reportSpikes returns once the leader has recorded the spikes.
func (w *metricWriter) reportSpikes(ctx context.Context, spikes []*weirv1.Spike) error {
	if len(spikes) == 0 || w.session == nil {
		return nil
	}
	defer w.meter.EndWait(w.meter.BeginWait(weirv1.ProcessWait_CAUSE_LEADER))
	report := &weirv1.SpikeReport{Spikes: slices.Clone(spikes[:min(len(spikes), 2*spike.MaxPerJob)])}
	return w.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Spikes{Spikes: report}})
}

// writeWithRetry calls write until it succeeds, a replay stops the job, or ctx is done.
func (w *metricWriter) writeWithRetry(ctx context.Context) error {
	if w == nil {
		return nil
	}
	for {
		err := w.write(ctx)
		if err == nil || IsPermanent(err) {
			return err
		}
		w.logger.Warn("cannot store training metrics; retrying", "error", err)
		if !wait.Sleep(ctx, storeRetryInterval) {
			return context.Cause(ctx)
		}
	}
}

// compact merges all stored chunks into one.
func (w *metricWriter) compact(ctx context.Context) error {
	return series.Compact(ctx, w.store, w.run, w.step)
}

// isDue reports whether a periodic write is due, and if so restarts the interval. None is due while a write is in
// progress.
func (w *metricWriter) isDue(now time.Time) bool {
	if w == nil || len(w.storeSem) > 0 {
		return false
	}
	if now.Sub(w.lastWrite) < max(minFlushInterval, now.Sub(w.startTime)/flushDivisor, min(flushDivisor*w.collectTime, maxDistantInterval)) {
		return false
	}
	w.lastWrite = now
	return true
}

// isBehind reports whether the steps up to a version must be collected now, before the servers drop them.
func (w *metricWriter) isBehind(version uint64) bool {
	if w == nil || !w.everyStep {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return version >= w.collected+maxUncollectedSteps
}

// storeLastSteps stores the metrics of the steps up to a version if the following step has failed the job. These metrics
// show what led to the failure.
func (l *loop) storeLastSteps(ctx context.Context, version uint64, failure error) {
	if !l.isLead || l.series == nil || !l.series.everyStep || !IsPermanent(failure) || l.overlap != nil { // An early push may be under way.
		return
	}
	err := l.series.collect(&l.objective, l.client, version)
	if err == nil {
		err = l.series.write(ctx)
	}
	if err != nil {
		l.cfg.Logger.Warn("cannot store the last training metrics", "error", err)
	}
}

// writeMetrics stores the pending points in the background. A failed write is repeated with the next one.
func (l *loop) writeMetrics() { l.inBackground(func() { _ = l.series.write(l.taskCtx) }) }

// writeLedger stores the goodput ledger in the background. If the lead worker were lost before its first write of
// metrics, its replacement would otherwise restart the clock, and omit the recovery (T5).
func (l *loop) writeLedger() {
	w, ctx := l.series, l.taskCtx
	if w == nil {
		return
	}
	l.inBackground(func() {
		if w.acquire(ctx) != nil {
			return
		}
		defer w.release()
		_ = w.goodput.write(ctx) // The next write of metrics repeats it.
	})
}

// shortestFloat converts x to the float64 with the same shortest decimal form, which keeps the stored series small.
func shortestFloat(x float32) float64 {
	value, err := strconv.ParseFloat(strconv.FormatFloat(float64(x), 'g', -1, 32), 64)
	if err != nil {
		return float64(x)
	}
	return value
}
