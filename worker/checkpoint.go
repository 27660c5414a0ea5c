package worker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
)

// A checkpoint has three parts. The lead worker asks the servers to freeze a version (H1), the servers write it, and a
// worker reports the model's digest, which lets the leader commit it.

// isAtInterval reports whether checkpoint_every selects a version.
func (t *trainer) isAtInterval(version uint64) bool {
	return version%max(uint64(t.config.CheckpointEvery)/t.perVersion(), 1) == 0
}

// isCheckpointDue reports whether the configured or the adaptive interval asks for a checkpoint, and none is in progress.
func (t *trainer) isCheckpointDue(atInterval bool) bool {
	now := time.Now()
	isIdle := t.mayFreeze() // mayFreeze also updates the timer's checkpoint cost.
	switch {
	case isIdle && atInterval && t.timer.allowsPeriodic(now):
		t.requests.pending = &t.requests.bySteps
	case isIdle && t.timer.isDue(now):
		t.requests.pending = &t.requests.byTime
	default:
		t.requests.pending = nil
	}
	return t.requests.pending != nil
}

// checkpointRequests counts a worker's periodic checkpoints by their cause, for the advice of the profile.
type checkpointRequests struct {
	bySteps, byTime atomic.Uint64  // since the last report
	pending         *atomic.Uint64 // the cause of the request that the servers have yet to accept, or nil
}

// report returns the counts and resets them. It may be called from any goroutine.
func (r *checkpointRequests) report() *weirv1.CheckpointRequests {
	return &weirv1.CheckpointRequests{BySteps: r.bySteps.Swap(0), ByTime: r.byTime.Swap(0)}
}

// configureTimer gives the timer the job's settings and the size of its checkpoints.
func (t *trainer) configureTimer() {
	t.timer.every = t.config.CheckpointEvery
	t.timer.isWritten = t.config.CheckpointEveryWritten
	t.timer.fixed = time.Duration(t.config.CheckpointIntervalMS) * time.Millisecond
	t.timer.stateBytes, t.timer.rowBytes = 4*t.model.NumParameters(), t.rowMemory.Enough
	if optimizer, err := optim.New(t.config.Optimizer); err == nil { // Trees have no optimizer.
		slots := 1 + optimizer.Slots()
		if t.precision != codec.Bits32 {
			slots++ // the residual of the rounding (P10)
		}
		t.timer.stateBytes *= slots
	}
}

// mayFreeze reports whether no checkpoint is in progress.
func (t *trainer) mayFreeze() bool {
	committed, at := t.orders.committedAt()
	if t.requestedCheckpoint != 0 && t.requestedCheckpoint == committed {
		t.timer.recordCommit(at)
	}
	return t.requestedCheckpoint <= max(committed, t.abandonedCheckpoint.Load())
}

// recordRequest records that the servers have frozen the version that a step produced.
func (t *trainer) recordRequest(step *trainingStep) {
	t.requestedCheckpoint = step.version + 1
	t.timer.recordRequest(step.end)
	if cause := t.requests.pending; cause != nil && step.freeze { // Only the worker that made the request counts it.
		cause.Add(1)
	}
	t.requests.pending = nil
}

// hasRequested reports whether this loop has started the checkpoint of a version.
func (l *loop) hasRequested(version uint64) bool {
	return l.requestedCheckpoint == version && version > l.joined
}

// digestCheckpoint completes the checkpoint of a version that this worker has just pulled. finish handles the last
// version.
func (l *loop) digestCheckpoint(version uint64) error {
	if version == l.versions() {
		return nil
	}
	defer l.timeCheckpoint()()
	if !l.isLead && l.series != nil { // This worker computed replica 0 for a lead worker that may never store these steps (T1).
		if _, err := l.series.load(l.taskCtx, &l.objective, l.assignment); err != nil {
			return err
		}
	}
	if err := l.series.collect(&l.objective, l.client, version); err != nil {
		return err
	}
	if l.async || l.isSharded() {
		l.digestFrozen(l.taskCtx, version)
		return nil
	}
	digests, mayDefer := l.client.Digests, len(l.model.Tables()) > 0
	if mayDefer {
		digests = l.client.ReadyDigests
	}
	switch tables, err := digests(version); {
	case err == nil:
		l.deliverDigest(version, tables)
	case !errors.Is(err, paramserver.ErrGone):
		return err
	case mayDefer:
		l.digestFrozen(l.taskCtx, version) // The servers hash their rows in the background (H8).
	default:
		l.abandonedCheckpoint.Store(version) // Other workers computed this worker's replicas and moved on.
	}
	return nil
}

// maxCopiedParameters is the size up to which a model is copied for its digest. A larger one is hashed in place, while the
// next step reads it: that step takes about as long, and a copy would cost as much memory as a replica's gradient.
var maxCopiedParameters = 16 << 20

// deliverDigest completes the checkpoint of the version in l.parameters in the background.
func (l *loop) deliverDigest(version uint64, tables []sparse.Digest) {
	parameters, a := l.parameters, l.assignment
	release := func() { l.digestBuffer.Store(&parameters) }
	if len(parameters) > maxCopiedParameters {
		hashed := make(chan struct{})
		l.hashed, release = hashed, func() { close(hashed) }
	} else if pooled := l.digestBuffer.Swap(nil); pooled != nil { // Allocating costs more than copying.
		parameters = raw.CloneInto(*pooled, parameters)
	} else {
		parameters = raw.Clone(parameters)
	}
	l.inBackground(func() {
		digest := l.model.Digest(parameters, tables...)
		release()
		// An error means that the task is ending, which abandons the checkpoint.
		_ = l.reportDigest(l.taskCtx, a, version, digest, false)
	})
}

// awaitHash waits until l.parameters may change.
func (l *loop) awaitHash() {
	if l.hashed != nil {
		defer l.timeCheckpoint()()
		<-l.hashed
		l.hashed = nil
	}
}

// reportDigest completes a checkpoint by reporting its digest, after storing all pending metrics (T1). best marks it as
// the best version so far.
func (t *trainer) reportDigest(ctx context.Context, a *weirv1.Assignment, version uint64, digest string, best bool) error {
	if err := t.series.writeWithRetry(ctx); err != nil {
		return err
	}
	t.cfg.Faults.At(fault.DigestComputed, version)
	defer t.meter.EndWait(t.meter.BeginWait(weirv1.ProcessWait_CAUSE_CHECKPOINT))
	err := t.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Digest{Digest: &weirv1.CheckpointDigest{
		Training: a.GetTraining(), Lineage: a.GetLineage(), Version: version, ModelDigest: digest, Best: best, Losses: t.reportLosses(version),
	}}})
	t.cfg.Faults.At(fault.DigestReported, version)
	return err
}
