package worker

import (
	"context"
	"errors"
	"fmt"
	"math"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/model/sparse"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// finish waits until the last version, which is in t.parameters, is in a committed checkpoint, and returns the job's
// outputs.
func (t *trainer) finish(ctx context.Context, client *paramserver.Client, s *replicaSet) (map[string]any, error) {
	last := t.last
	t.cfg.Faults.At(fault.LastVersion, last)
	tables, err := client.Digests(last)
	if err != nil {
		return nil, err
	}
	digest, err := t.digest(client, last, tables)
	if err != nil {
		return nil, err
	}
	if t.orders.committed() < last {
		if err := t.reportDigest(ctx, t.assignment, last, digest, false); err != nil {
			return nil, err
		}
	}
	loss, err := t.finalLoss(client, s)
	if err != nil {
		return nil, err
	}
	skipped, err := client.Skipped()
	if err != nil {
		return nil, err
	}
	if skipped > 0 {
		t.step.Notes.Notef("%d of %d training steps were skipped because their gradient was not finite; set 'non_finite: fail' to see the cause",
			skipped, last)
	}
	var marks paramserver.Marks
	if t.async {
		if marks, err = client.Marks(t.lostUpdates); err != nil {
			return nil, err
		}
	}
	if err := t.reportCount(client); err != nil {
		return nil, err
	}
	committed, err := t.orders.awaitCheckpoint(ctx, last)
	if err != nil {
		return nil, err
	}
	if committed.GetModelDigest() != digest {
		return nil, Permanent(fmt.Errorf("model digest mismatch at step %d: the parameter servers have %s, but %s is recorded in checkpoint %s",
			last, digest, committed.GetModelDigest(), committed.GetManifest()))
	}
	if err := t.finishMetrics(ctx, client); err != nil {
		return nil, err
	}
	rows := uint64(0)
	for _, table := range tables {
		rows += table.Rows
	}
	outputs := map[string]any{
		"model": t.output(model.Trained{
			Checkpoint: committed.GetManifest(), Version: last, Digest: digest, Parallel: t.config.ModelParallel, History: t.history(last),
		}, 0),
		"digest":   digest,
		"loss":     loss,
		"versions": last,
		"skipped":  skipped,
		"lost":     marks.Lost,
		"rows":     rows,
	}
	if t.validator != nil {
		best, rows, err := t.bestModel(ctx)
		if err != nil {
			return nil, err
		}
		outputs["model"], outputs["digest"], outputs["rows"] = best, best.Digest, rows
		outputs["score"], outputs["best"] = t.validator.score, t.stepOf(t.validator.best)
	}
	if t.feed != nil {
		t.finishStream(outputs)
	}
	t.cfg.Faults.At(fault.OutputsMade, last)
	return outputs, nil
}

// output completes the description of the job's model. selected is the number of rounds or epochs that it has.
func (t *trainer) output(m model.Trained, selected int) model.Trained {
	m.Spec, m.Schema, m.TrainingData = t.config.Model, t.config.Data.Schema, operator.TrainingData(t.config.Data)
	if t.config.Validation != nil && m.Schema.Edition.Has(edition.Refits) {
		m.Selected = selected
	}
	if m.Schema.Edition.Has(edition.SeenRecords) {
		m.Base = t.warmStart.Origin()
	}
	return t.config.Refitted(m)
}

// reportCount reports to a fault drill whether each gradient was counted exactly once (I2, I6). It does nothing after a
// rollback, which restarts the count.
func (t *trainer) reportCount(client *paramserver.Client) error {
	if !t.cfg.Faults.Planned() || t.assignment.GetRestore() != nil || t.last != t.versions() {
		return nil
	}
	counts, err := client.Counts()
	if err != nil {
		return err
	}
	count := fault.Count{Made: t.last * uint64(t.assignment.GetReplicas())}
	for _, n := range counts {
		count.Counted += n
	}
	t.cfg.Faults.Report(count)
	return nil
}

// history returns the training history of a version, including that of the warm start.
func (t *trainer) history(version uint64) model.History {
	if !t.config.Data.Schema.Edition.Has(edition.WarmStart) {
		return model.History{} // Readers of this edition's outputs may not support the field.
	}
	steps := t.stepOf(version)
	if t.feed != nil && t.config.Data.Stream.Window > 0 { // Each window is shuffled as an epoch.
		return t.warmStart.After(version, steps, (steps-1)/t.feed.layout.WindowSteps+1)
	}
	return t.warmStart.After(version, steps, uint64(t.plan.Epoch(max(steps, 1)-1))+1)
}

// finishMetrics collects and stores the last points.
func (t *trainer) finishMetrics(ctx context.Context, client *paramserver.Client) error {
	if t.series == nil {
		return nil
	}
	if err := t.series.collect(&t.objective, client); err != nil {
		return err
	}
	return t.storeMetrics(ctx)
}

// storeMetrics stores the pending points and compacts the series.
func (t *trainer) storeMetrics(ctx context.Context) error {
	if err := t.series.writeWithRetry(ctx); err != nil {
		return err
	}
	if err := t.series.compact(ctx); err != nil {
		t.cfg.Logger.Warn("cannot compact the training metrics", "error", err)
	}
	return nil
}

// digest returns the model digest of the last version, which is in t.parameters unless the model is sharded.
func (t *trainer) digest(client *paramserver.Client, last uint64, tables []sparse.Digest) (string, error) {
	if t.isSharded() {
		return t.digestSharded(client, last)
	}
	return t.model.Digest(t.parameters, tables...), nil
}

// finalLoss returns the mean loss of the last training step under the parameters that the step read, as reported by the
// servers. In the first edition, in modes without a common last step, and if that step was skipped, it recomputes the
// loss of the step's records under the final parameters. Neither value depends on which worker ran which step.
func (t *trainer) finalLoss(client *paramserver.Client, s *replicaSet) (float64, error) {
	if r := t.summary; t.config.Data.Schema.Edition.Has(edition.LossAsRead) && !t.async && r.Records > 0 && kernel.Finite(t.parameters) {
		return r.Loss / float64(r.Records), nil
	}
	last := t.last
	for step := t.stepOf(last); step > 0; step-- {
		var loss float64
		var err error
		if t.isSharded() {
			loss, err = s.shardedLoss(last, step-1, t.parameters)
		} else {
			loss, err = t.loss(step-1, t.parameters, func(rows ...paramserver.Rows) error {
				_, err := client.Pull(last, t.parameters, rows...)
				return err
			})
		}
		finite := !math.IsNaN(loss) && !math.IsInf(loss, 0)
		if err != nil || finite {
			return loss, err
		}
		if t.config.NonFinite != "skip" {
			break
		}
	}
	return 0, Permanent(errors.New("the loss of the trained model is not finite; the learning rate may be too high, or the data may contain extreme values"))
}

// digestCheckpoint completes the checkpoint of a version that this worker has just pulled. finish handles the last
// version.
func (t *trainer) digestCheckpoint(ctx context.Context, client *paramserver.Client, version uint64, isLead bool) error {
	if version == t.versions() {
		return nil
	}
	defer t.timeCheckpoint()()
	if isLead {
		if err := t.series.collect(&t.objective, client); err != nil {
			return err
		}
	}
	if t.async || t.isSharded() {
		t.digestFrozen(ctx, version)
		return nil
	}
	tables, err := client.Digests(version)
	if errors.Is(err, paramserver.ErrGone) {
		t.abandonedCheckpoint.Store(version) // Other workers computed this worker's replicas and moved on.
		return nil
	}
	if err == nil {
		t.deliverDigest(ctx, version, tables)
	}
	return err
}

// deliverDigest completes the checkpoint of the version in t.parameters in the background.
func (t *trainer) deliverDigest(ctx context.Context, version uint64, tables []sparse.Digest) {
	// Allocating costs more than copying, so reuse the buffer unless the previous digest is still using it.
	var buffer []float32
	if pooled := t.digestBuffer.Swap(nil); pooled != nil {
		buffer = *pooled
	}
	parameters, a := append(buffer[:0], t.parameters...), t.assignment
	t.reports.Go(func() {
		digest := t.model.Digest(parameters, tables...)
		t.digestBuffer.Store(&parameters)
		// An error means that the task is ending, which abandons the checkpoint.
		_ = t.reportDigest(ctx, a, version, digest, false)
	})
}

// reportDigest completes a checkpoint by reporting its digest, after storing all pending metrics (T1). best marks it as
// the best version so far.
func (t *trainer) reportDigest(ctx context.Context, a *weirv1.Assignment, version uint64, digest string, best bool) error {
	if err := t.series.writeWithRetry(ctx); err != nil {
		return err
	}
	t.cfg.Faults.At(fault.DigestComputed, version)
	err := t.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Digest{Digest: &weirv1.CheckpointDigest{
		Training: a.GetTraining(), Lineage: a.GetLineage(), Version: version, ModelDigest: digest, Best: best, Losses: t.reportLosses(version),
	}}})
	t.cfg.Faults.At(fault.DigestReported, version)
	return err
}

func (t *trainer) reportSuspect(a *weirv1.Assignment, taskID, reason string) {
	t.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Accusation{Accusation: &weirv1.Accusation{
		TaskId: taskID, Reason: reason, Fence: a.GetFence(),
	}}})
}
