package worker

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// streamFeed supplies the records of a streaming job; see dataloader/stream/DESIGN.md. Only the training loop modifies it.
// Speculators read spans.
type streamFeed struct {
	layout stream.Layout
	log    stream.Log
	// spans holds the records of the next training step and of the one in flight.
	spans [2]atomic.Pointer[loadedSpan]
	// scores accumulates the progressive validation of scored records since the last checkpoint.
	scores *model.Evaluation
	scored int
	losses segmentLosses
}

type loadedSpan struct {
	*stream.Span
	table *dataloader.Table
}

// steps returns the number of training steps whose records are known.
func (f *streamFeed) steps() uint64 { return f.layout.Steps(f.log.Records(), f.log.State.GetEnded()) }

// last returns the final version, or a number beyond any version while the stream continues.
func (f *streamFeed) last() uint64 {
	if f.log.State.GetEnded() {
		return f.steps()
	}
	return math.MaxInt64
}

// find returns the loaded span that has training step t, or nil.
func (f *streamFeed) find(t uint64) *loadedSpan {
	for i := range f.spans {
		if s := f.spans[i].Load(); s != nil && s.Has(t) {
			return s
		}
	}
	return nil
}

// seek selects the table that has the records of training step t. It returns false if they are not loaded.
func (s *replicaSet) seek(t uint64) bool {
	if s.objective.feed == nil {
		return true
	}
	span := s.objective.feed.find(t)
	s.starved = span == nil
	if span != nil && span.Span != s.objective.span {
		o := *s.objective // The original is shared with the speculator, which may be at another step.
		o.span, o.table = span.Span, span.table
		s.objective = &o
		if s.prefetch != nil {
			next := newPrefetcher(o.model, o.owners)
			next.useKeys(span.table.Keys())
			next.needed, s.prefetch = s.prefetch.needed, next
		}
	}
	return !s.starved
}

// streamJob trains on a stream, whose length is known only once it ends.
type streamJob struct {
	job
	gradientLoop
}

func (j *streamJob) awaitStep(ctx context.Context, version uint64) (bool, error) {
	if version < j.last && j.set.starved {
		if err := j.awaitRecords(ctx, version); err != nil {
			return false, err
		}
	}
	return j.job.awaitStep(ctx, version)
}

// compute also loads the records of the next step, because the push requests that step's embedding rows.
func (j *streamJob) compute(ctx context.Context, step *trainingStep) error {
	if err := j.job.compute(ctx, step); err != nil {
		return err
	}
	if _, err := j.loadRecords(ctx, step.version+1); err != nil {
		return err
	}
	return j.scoreBatch()
}

func (j *streamJob) wantsCheckpoint(version uint64) (bool, error) {
	if j.feed.find(version) == nil {
		return true, nil // The stream pauses here, and may end here (SG4).
	}
	return j.job.wantsCheckpoint(version)
}

func (j *streamJob) published(step *trainingStep) error {
	if err := j.observeLoss(step.version+1, step.summary); err != nil {
		return err
	}
	if step.summary.Frozen {
		if err := j.logScores(step.version + 1); err != nil {
			return err
		}
	}
	return j.job.published(step)
}

// loadRecords loads the records of a training step, and reports whether they exist yet.
func (j *streamJob) loadRecords(ctx context.Context, step uint64) (bool, error) {
	f := j.feed
	if f.find(step) != nil {
		return true, nil
	}
	if err := f.log.Update(ctx, cas.New(j.cfg.Store), j.orders.latestStream()); err != nil || step >= f.steps() {
		return false, err
	}
	span, err := f.layout.Span(&f.log, j.config.Data, step)
	if err != nil {
		return false, Permanent(err)
	}
	inMemory := j.step
	inMemory.Cache = nil // A span is read once, and batches in flight may outlive it.
	table, _, err := operator.OpenTable(ctx, inMemory, span.Data)
	if err != nil {
		return false, err
	}
	f.spans[1].Store(f.spans[0].Load())
	f.spans[0].Store(&loadedSpan{span, table})
	return true, nil
}

// awaitRecords returns when the records of the step that starts from version are loaded and its embedding rows are
// pulled, or when the stream has ended at version.
func (j *streamJob) awaitRecords(ctx context.Context, version uint64) error {
	defer j.meter.End(j.meter.Begin(timing.Data))
	start := time.Now()
	if j.isLead && j.hasRequested(version) && version < j.feed.last() && j.abandonedCheckpoint.Load() != version {
		// Wait for the checkpoint, or frequent small files could supersede every checkpoint before it is committed.
		if err := j.awaitOwnCheckpoint(ctx, version); err != nil {
			return err
		}
	}
	for mustReport := j.isLead && version == j.joined; ; mustReport = false {
		ready, err := j.loadRecords(ctx, version)
		if err != nil {
			return err
		}
		if ready {
			break
		}
		j.last = j.feed.last()
		if j.last == 0 {
			return Permanent(errors.New("data: the stream ended without a new record to train on; see 'weir run segments'"))
		}
		if version >= j.last {
			_, err := j.loadRecords(ctx, version-1) // for finalLoss
			return err
		}
		if mustReport && j.orders.committed() < version { // The previous lead worker froze this version (SG4).
			if err := j.digestCheckpoint(version); err != nil {
				return err
			}
		}
		if err := j.awaitSegment(ctx, version, j.feed.log.State); err != nil {
			return err
		}
	}
	j.progress.goodput.recordWork(time.Since(start)) // Waiting for data is not a fault of the job.
	_, err := j.client.Pull(version, j.parameters, j.set.prepare(version)...)
	return err
}

// awaitSegment waits until the stream differs from known. The lead worker of a preempted job yields instead.
func (j *streamJob) awaitSegment(ctx context.Context, version uint64, known *weirv1.Stream) error {
	mustYield := func() bool { return j.isLead && j.orders.preempted.Load() }
	cause := j.meter.BeginWait(weirv1.ProcessWait_CAUSE_DATA)
	err := j.awaitUnlessReassigned(ctx, func(o *orderState) bool { return o.stream != known || mustYield() })
	j.meter.EndWait(cause)
	if err != nil || !mustYield() {
		return err
	}
	return j.yieldAt(ctx, version, true)
}

const (
	// progressivePrefix prefixes the names of progressive validation scores in the metric series.
	progressivePrefix = "progressive_"
	// maxProgressiveRecords bounds the memory and the time for scoring between two checkpoints.
	maxProgressiveRecords = 1 << 17
)

// scoreBatch adds the batch of replica 0 to the progressive validation. The parameters have not been trained on it.
func (j *streamJob) scoreBatch() error {
	f := j.feed
	if !j.isLead || j.pool != nil || f.scored >= maxProgressiveRecords {
		return nil
	}
	if f.scores == nil {
		f.scores = j.model.NewEvaluation()
	}
	batch := j.set.replicas[0].current.batch
	f.scored += batch.Rows
	return f.scores.Add(j.parameters, batch)
}

// logScores adds the progressive validation up to a version to the metric series, and restarts it.
func (j *streamJob) logScores(version uint64) error {
	f := j.feed
	if f.scored == 0 {
		return nil
	}
	values := make(map[string]float64)
	for name, value := range f.scores.Metrics() {
		if name != "group_auc" && !math.IsNaN(value) && !math.IsInf(value, 0) { // Each batch numbers its groups separately.
			values[progressivePrefix+name] = value
		}
	}
	f.scores, f.scored = nil, 0
	return j.series.addScores(&j.objective, j.client, version, values)
}

// finish adds the segments to the model's training history and to the outputs.
func (j *streamJob) finish(ctx context.Context) (map[string]any, error) {
	outputs, err := j.job.finish(ctx)
	if err != nil {
		return nil, err
	}
	state := j.feed.log.State
	outputs["segments"], outputs["broken_segments"] = state.GetCount(), state.GetBroken()
	if state.GetBroken()+state.GetBadRecords() > 0 {
		j.step.Notes.Notef("%d of %d segments were broken, and the others had %d invalid records; all were skipped, see 'weir run segments'",
			state.GetBroken(), state.GetCount(), state.GetBadRecords())
	}
	if state.GetWarnings() > 0 {
		j.step.Notes.Notef("the stream has %s; see 'weir run segments'", humanize.Amount(int(state.Warnings), "warning"))
	}
	trained := outputs["model"].(model.Trained)
	trained.History.Data = j.warmStart.DataAfter(j.feed.log.Digests())
	outputs["model"] = trained
	return outputs, nil
}
