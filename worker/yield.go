package worker

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
)

// A preempted job yields (rule PR2 in state/schedule/DESIGN.md): the lead worker requests a checkpoint of the
// next version and starts no further step, so no other worker can pass that version either. Once the checkpoint is
// committed, the lead worker reports it, and the coordinator stops all tasks.

// marksPollInterval is the polling interval while slower replicas catch up.
const marksPollInterval = 10 * time.Millisecond

// yieldAt is job.yield for the synchronous modes. hasRequested reports that this worker has started a checkpoint of the
// version.
func (l *loop) yieldAt(ctx context.Context, version uint64, hasRequested bool) error {
	if !l.isLead || (l.orders.committed() < version && (!hasRequested || l.abandonedCheckpoint.Load() == version)) {
		return nil
	}
	if err := l.awaitOwnCheckpoint(ctx, version); err != nil {
		return err
	}
	return l.reportYielded(ctx, version)
}

// yield lets all replicas continue until they catch up with the fastest, so that the checkpoint
// includes every update that a server has accepted.
func (j *asyncJob) yield(ctx context.Context, version uint64) error {
	var requestedFor *weirv1.Assignment // A new primary needs the request again.
	for {
		marks, err := j.client.Marks(j.lostUpdates)
		if err != nil || version < slices.Max(marks.Highest) {
			return err
		}
		switch latest := j.orders.latest(); {
		case !j.isLead || slices.Min(marks.Lowest) < version:
		case j.orders.committed() >= version:
			return j.reportYielded(ctx, version)
		case latest != requestedFor:
			if _, err := j.client.Last(version, j.parameters, j.set.prepare(version)...); err != nil {
				return err
			}
			if err := j.digestCheckpoint(version); err != nil {
				return err
			}
			requestedFor = latest
		}
		if !wait.Sleep(ctx, marksPollInterval) {
			return context.Cause(ctx)
		}
	}
}

// reportYielded reports that the job has stopped at a committed checkpoint, and waits for the stop order.
func (t *trainer) reportYielded(ctx context.Context, version uint64) error {
	if err := t.series.write(ctx); err != nil {
		t.cfg.Logger.Warn("cannot store the time breakdown for the last training steps", "error", err)
	}
	t.cfg.Logger.Info("stopping training for preemption", "step", version)
	defer t.meter.EndWait(t.meter.BeginWait(weirv1.ProcessWait_CAUSE_LEADER))
	if err := t.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Yielded{Yielded: version}}); err != nil {
		return err
	}
	return t.awaitUnlessReassigned(ctx, func(*orderState) bool { return false })
}

// awaitOwnCheckpoint waits for a checkpoint that this worker has requested under its current assignment.
func (t *trainer) awaitOwnCheckpoint(ctx context.Context, version uint64) error {
	defer t.meter.EndWait(t.meter.BeginWait(weirv1.ProcessWait_CAUSE_CHECKPOINT))
	return t.awaitUnlessReassigned(ctx, func(o *orderState) bool { return o.checkpoint.GetVersion() >= version })
}

// awaitUnlessReassigned waits until done returns true. It returns errReassigned if a new assignment arrives first,
// since that may have invalidated the checkpoint.
func (t *trainer) awaitUnlessReassigned(ctx context.Context, done func(*orderState) bool) error {
	outcome, err := await(ctx, t.orders, func(o *orderState) *error {
		switch {
		case done(o):
			return new(error)
		case training.Newer(o.assignment, t.assignment):
			return &errReassigned
		}
		return nil
	})
	if err != nil {
		return err
	}
	return *outcome
}
