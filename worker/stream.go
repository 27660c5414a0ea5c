package worker

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/data/stream"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// streamFeed supplies the records of a streaming job; see internal/data/stream/DESIGN.md. Only the training loop modifies it.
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

// checkStream rejects the settings that a stream does not support. The compiler reports most of them earlier.
func checkStream(step Step, config *workflow.TrainConfig) error {
	isEndless := func(end uint64, ends bool) bool { return ends && end >= config.Plan(0).Steps() }
	switch {
	case config.Data.Stream == nil:
		return nil
	case config.Model.Trees != nil || config.Validation != nil || config.Catalog != nil || config.ModelParallel.Shards > 1 || step.Spec.GetFraction() > 0:
		return errors.New("data: a stream cannot be combined with trees, validation, catalog, model_parallel or successive halving; " +
			"use a split without 'follow'")
	case config.Mode != "" && config.Mode != workflow.ModeSync:
		return errors.New("mode: a stream requires 'sync'; remove the setting")
	case isEndless(config.Optimizer.Schedule.End()) || isEndless(config.Table.Optimizer.Schedule.End()):
		return errors.New("schedule: a stream has no end for the learning rate to decay to; set the schedule's 'steps', or use another schedule")
	}
	return nil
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
	if s.starved = span == nil; span != nil && span.Span != s.objective.span {
		o := *s.objective // The original is shared with the speculator, which may be at another step.
		o.span, o.table = span.Span, span.table
		if s.objective = &o; s.prefetch != nil {
			next := newPrefetcher(span.table.Keys(), s.prefetch.dimension)
			next.needed, s.prefetch = s.prefetch.needed, next
		}
	}
	return !s.starved
}

// loadRecords loads the records of a training step, and reports whether they exist yet.
func (t *trainer) loadRecords(ctx context.Context, step uint64) (bool, error) {
	f := t.feed
	if f.find(step) != nil {
		return true, nil
	}
	if err := f.log.Update(ctx, cas.New(t.cfg.Store), t.orders.latestStream()); err != nil || step >= f.steps() {
		return false, err
	}
	span, err := f.layout.Span(&f.log, t.config.Data, step)
	if err != nil {
		return false, Permanent(err)
	}
	inMemory := t.step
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
// pulled, or when the stream has ended at version. joined is the version at which this worker joined.
func (t *trainer) awaitRecords(ctx, taskCtx context.Context, client *paramserver.Client, s *replicaSet, version, joined uint64) error {
	if !s.starved {
		return nil
	}
	defer t.meter.End(t.meter.Begin(timing.Data))
	start := time.Now()
	if s.isLead() && version > joined && version < t.feed.last() && t.requestedCheckpoint == version && t.abandonedCheckpoint.Load() != version {
		// Otherwise frequent small files could supersede every checkpoint before it is committed.
		if err := t.awaitUnlessReassigned(ctx, func(o *orderState) bool { return o.checkpoint.GetVersion() >= version }); err != nil {
			return err
		}
	}
	for mustReport := s.isLead() && version == joined; ; mustReport = false {
		ready, err := t.loadRecords(ctx, version)
		if err != nil {
			return err
		}
		if ready {
			break
		}
		if t.last = t.feed.last(); t.last == 0 {
			return Permanent(errors.New("data: the stream ended without a new record to train on; see 'weir run segments'"))
		} else if version >= t.last {
			_, err := t.loadRecords(ctx, version-1) // for finalLoss
			return err
		}
		if mustReport && t.orders.committed() < version { // The previous lead worker froze this version (SG4).
			if err := t.digestCheckpoint(taskCtx, client, version, true); err != nil {
				return err
			}
		}
		if err := t.awaitSegment(ctx, s.isLead(), version, t.feed.log.State); err != nil {
			return err
		}
	}
	t.progress.goodput.recordWork(time.Since(start)) // Waiting for data is not a fault of the job.
	_, err := client.Pull(version, t.parameters, s.prepare(version)...)
	return err
}

// awaitSegment waits until the stream differs from known. The lead worker of a preempted job yields instead.
func (t *trainer) awaitSegment(ctx context.Context, isLead bool, version uint64, known *weirv1.Stream) error {
	mustYield := func() bool { return isLead && t.orders.preempted.Load() }
	if err := t.awaitUnlessReassigned(ctx, func(o *orderState) bool { return o.stream != known || mustYield() }); err != nil || !mustYield() {
		return err
	}
	return t.yieldSync(ctx, isLead, version, true)
}

const (
	// progressivePrefix prefixes the names of progressive validation scores in the metric series.
	progressivePrefix = "progressive_"
	// maxProgressiveRecords bounds the memory and the time for scoring between two checkpoints.
	maxProgressiveRecords = 1 << 17
)

// scoreBatch adds the batch of replica 0 to the progressive validation. The parameters have not been trained on it.
func (t *trainer) scoreBatch(s *replicaSet) error {
	f := t.feed
	if !s.isLead() || t.pool != nil || f.scored >= maxProgressiveRecords {
		return nil
	}
	if f.scores == nil {
		f.scores = t.model.NewEvaluation()
	}
	batch := s.replicas[0].current.batch
	f.scored += batch.Rows
	return f.scores.Add(t.parameters, batch)
}

// logScores adds the progressive validation up to a version to the metric series, and restarts it.
func (t *trainer) logScores(client *paramserver.Client, version uint64) error {
	f := t.feed
	if f == nil || f.scored == 0 {
		return nil
	}
	values := make(map[string]float64)
	for name, value := range f.scores.Metrics() {
		if name != "group_auc" && !math.IsNaN(value) && !math.IsInf(value, 0) { // Each batch numbers its groups separately.
			values[progressivePrefix+name] = value
		}
	}
	f.scores, f.scored = nil, 0
	return t.series.addScores(&t.objective, client, version, values)
}

// finishStream adds the segments to the model's training history and to the outputs.
func (t *trainer) finishStream(outputs map[string]any) {
	state := t.feed.log.State
	outputs["segments"], outputs["broken_segments"] = state.GetCount(), state.GetBroken()
	if state.GetBroken()+state.GetBadRecords() > 0 {
		t.step.Notes.Notef("%d of %d segments were broken, and the others had %d invalid records; all were skipped, see 'weir run segments'",
			state.GetBroken(), state.GetCount(), state.GetBadRecords())
	}
	if state.GetWarnings() > 0 {
		t.step.Notes.Notef("the stream has %s; see 'weir run segments'", humanize.Amount(int(state.Warnings), "warning"))
	}
	trained := outputs["model"].(model.Trained)
	trained.History.Data = t.warmStart.DataAfter(t.feed.log.Digests())
	outputs["model"] = trained
}
