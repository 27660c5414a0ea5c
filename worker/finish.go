package worker

import (
	"context"
	"errors"
	"fmt"
	"math"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// finish waits until the last version, which is in j.parameters, is in a committed checkpoint, and returns the job's
// outputs.
func (j *gradientJob) finish(ctx context.Context) (map[string]any, error) {
	last := j.last
	j.cfg.Faults.At(fault.LastVersion, last)
	tables, err := j.client.Digests(last)
	if err != nil {
		return nil, err
	}
	digest, err := j.digest(last, tables)
	if err != nil {
		return nil, err
	}
	if err := j.series.collect(&j.objective, j.client, last); err != nil {
		// A job that restores the last checkpoint could not collect these points (T1).
		return nil, err
	}
	if j.orders.committed() < last {
		if err := j.reportDigest(ctx, j.assignment, last, digest, false); err != nil {
			return nil, err
		}
	}
	loss, err := j.finalLoss()
	if err != nil {
		return nil, err
	}
	skipped, err := j.client.Skipped()
	if err != nil {
		return nil, err
	}
	if skipped > 0 {
		j.step.Notes.Notef("%d of %d training steps were skipped because their gradient was not finite; set 'non_finite: fail' to see the cause",
			skipped, last)
	}
	j.noteInstructionSet()
	if err := j.reportCount(j.client); err != nil {
		return nil, err
	}
	committed, err := j.orders.awaitCheckpoint(ctx, last)
	if err != nil {
		return nil, err
	}
	if committed.GetModelDigest() != digest {
		return nil, Permanent(fmt.Errorf("model digest mismatch at step %d: the parameter servers have %s, but %s is recorded in checkpoint %s",
			last, digest, committed.GetModelDigest(), committed.GetManifest()))
	}
	if j.scoreEvery == 0 { // Otherwise the job outputs its best version.
		if err := j.verifyOutput(ctx, committed.GetManifest(), last); err != nil {
			return nil, err
		}
	}
	if err := j.storeMetrics(ctx); err != nil {
		return nil, err
	}
	rows := uint64(0)
	for _, table := range tables {
		rows += table.Rows
	}
	trained := j.output(model.Trained{
		Checkpoint: committed.GetManifest(), Version: last, Digest: digest, Parallel: j.config.ModelParallel, History: j.history(last),
	}, 0)
	if j.scoreEvery == 0 {
		if err := j.recordOutputs(ctx, &trained); err != nil {
			return nil, err
		}
	}
	outputs := map[string]any{
		"model":    trained,
		"digest":   digest,
		"loss":     loss,
		"versions": last,
		"skipped":  skipped,
		"lost":     0,
		"rows":     rows,
	}
	j.cfg.Faults.At(fault.OutputsMade, last)
	return outputs, nil
}

// output completes the description of the job's model. selected is the model's number of rounds or epochs.
func (t *trainer) output(m model.Trained, selected int) model.Trained {
	m.Spec, m.Schema, m.TrainingData = t.config.Model, t.config.Data.Schema, operator.TrainingData(t.config.Data)
	if t.config.Validation != nil {
		m.Selected = selected
	}
	m.Base = t.warmStart.Origin()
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
	steps := t.stepOf(version)
	if t.feed != nil && t.config.Data.Stream.Window > 0 { // Each window is shuffled as an epoch.
		return t.warmStart.After(version, steps, (steps-1)/t.feed.layout.WindowSteps+1)
	}
	history := t.warmStart.After(version, steps, uint64(t.plan.Epoch(max(steps, 1)-1))+1)
	if steps < t.plan.Steps() && t.plan.Epoch(steps) == 0 {
		history.Data = t.warmStart.DataInFirstEpoch(t.config.Data)
	}
	return history
}

// storeMetrics stores the pending points and compacts the series.
func (t *trainer) storeMetrics(ctx context.Context) error {
	if t.series == nil {
		return nil
	}
	if err := t.series.writeWithRetry(ctx); err != nil {
		return err
	}
	if err := t.series.compact(ctx); err != nil {
		t.cfg.Logger.Warn("cannot compact the training metrics", "error", err)
	}
	return nil
}

// digest returns the model digest of the latest version, which is in l.parameters unless the model is sharded.
func (l *loop) digest(version uint64, tables []sparse.Digest) (string, error) {
	if l.isSharded() {
		return l.digestSharded(l.client, version)
	}
	return l.model.Digest(l.parameters, tables...), nil
}

// finalLoss returns the mean loss of the last training step under the parameters that the step read, as reported by the
// servers. In modes without a common last step, and if that step was skipped, it recomputes the
// loss of the step's records under the final parameters. Neither value depends on which worker ran which step.
func (g gradientLoop) finalLoss() (float64, error) {
	if r := g.summary; !g.async && r.Records > 0 && kernel.Finite(g.parameters) {
		return r.Loss / float64(r.Records), nil
	}
	if g.isSharded() && !kernel.Finite(g.parameters) { // The other shards may have finished, and would never send activations.
		return 0, Permanent(errModelNotFinite)
	}
	last := g.last
	for step := g.stepOf(last); step > 0; step-- {
		var loss float64
		var err error
		if g.isSharded() {
			loss, err = g.set.shardedLoss(last, step-1, g.parameters)
		} else {
			loss, err = g.loss(step-1, g.parameters, func(rows ...paramserver.Rows) error {
				_, err := g.client.Pull(last, g.parameters, rows...)
				return err
			})
		}
		finite := !math.IsNaN(loss) && !math.IsInf(loss, 0)
		if err != nil || finite {
			return loss, err
		}
		if !trainspec.GuardOf(&g.config).At(step).SkipNonFinite {
			break
		}
	}
	return 0, Permanent(errModelNotFinite)
}

var errModelNotFinite = errors.New("the loss of the trained model is not finite; the learning rate may be too high, or the data may contain extreme values")

func (t *trainer) reportSuspect(a *weirv1.Assignment, taskID, reason string) {
	t.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Accusation{Accusation: &weirv1.Accusation{
		TaskId: taskID, Reason: reason, Fence: a.GetFence(),
	}}})
}
