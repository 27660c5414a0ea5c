package worker

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training"
)

// A preempted job yields (rule PR2 in coordinator/schedule/DESIGN.md): the lead worker requests a checkpoint of the
// next version and starts no further step, so no other worker can pass that version either. Once the checkpoint is
// committed, the lead worker reports it, and the coordinator stops all tasks.

// marksPollInterval is the polling interval while slower replicas catch up.
const marksPollInterval = 10 * time.Millisecond

// yield is called between two training steps of a preempted job. It returns nil if the worker must run another step,
// and otherwise blocks until the worker is stopped or reassigned. checkpointStarted reports that this worker has
// started a checkpoint of the version.
func (t *trainer) yield(ctx, taskCtx context.Context, client *paramserver.Client, s *replicaSet, version uint64, checkpointStarted bool) error {
	if t.async {
		return t.yieldAsync(ctx, taskCtx, client, s, version)
	}
	return t.yieldSync(ctx, s.isLead(), version, checkpointStarted)
}

// yieldSync is yield for the synchronous modes.
func (t *trainer) yieldSync(ctx context.Context, isLead bool, version uint64, checkpointStarted bool) error {
	if !isLead || t.orders.committed() < version && (!checkpointStarted || t.abandonedCheckpoint.Load() == version) {
		return nil
	}
	if err := t.awaitUnlessReassigned(ctx, func(o *orderState) bool { return o.checkpoint.GetVersion() >= version }); err != nil {
		return err
	}
	return t.reportYielded(ctx, version)
}

// yieldAsync is yield for the ssp and async modes. All replicas continue until they catch up with the fastest, so that
// the checkpoint includes every update that a server has accepted.
func (t *trainer) yieldAsync(ctx, taskCtx context.Context, client *paramserver.Client, s *replicaSet, version uint64) error {
	var requestedFor *weirv1.Assignment // A new primary needs the request again.
	for {
		marks, err := client.Marks(t.lostUpdates)
		if err != nil || version < slices.Max(marks.Highest) {
			return err
		}
		switch latest := t.orders.latest(); {
		case !s.isLead() || slices.Min(marks.Lowest) < version:
		case t.orders.committed() >= version:
			return t.reportYielded(ctx, version)
		case latest != requestedFor:
			if _, err := client.Last(version, t.parameters, s.prepare(version)...); err != nil {
				return err
			}
			if err := t.digestCheckpoint(taskCtx, client, version, true); err != nil {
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
	t.cfg.Logger.Info("stopping training for preemption", "version", version)
	if err := t.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Yielded{Yielded: version}}); err != nil {
		return err
	}
	return t.awaitUnlessReassigned(ctx, func(*orderState) bool { return false })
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
