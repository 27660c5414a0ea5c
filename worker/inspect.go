package worker

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/run/inspection"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/shard"
)

// inspectJob replays a job up to a training step, which the lead worker then examines. No worker contributes to that step,
// so a replacement finds the same version.
type inspectJob struct {
	job
	gradientLoop
	version uint64 // the latest
	hasStep bool   // A step reads that version.
}

func (j *inspectJob) awaitStep(ctx context.Context, version uint64) (more bool, err error) {
	j.version = version
	if fork := j.config.Fork; fork.Debug && j.scripts != nil && version+1 == fork.Inspect {
		j.hasStep = true // To find out, the scripts would have to run the step, which may fail.
		return false, nil
	}
	j.hasStep, err = j.job.awaitStep(ctx, version)
	return j.hasStep && version+1 < j.config.Fork.Inspect, err
}

// wantsCheckpoint keeps only the checkpoints that protect a long replay, or that the job waits for.
func (j *inspectJob) wantsCheckpoint(version uint64) (bool, error) {
	if j.scoreEvery > 0 || j.scripts != nil {
		return j.job.wantsCheckpoint(version)
	}
	return j.isCheckpointDue(false) || j.orders.preempted.Load(), nil
}

func (j *inspectJob) assist(context.Context) error { return nil }

func (j *inspectJob) finish(ctx context.Context) (map[string]any, error) {
	in := &inspection.Inspection{Step: j.config.Fork.Inspect, Records: []inspection.Record{}, Replicas: []inspection.Replica{}}
	if j.version+1 != in.Step || (j.config.Fork.Debug && !j.hasStep) {
		return nil, Permanent(fmt.Errorf("there is no step %d, because the job ends with step %d", in.Step, j.version))
	}
	if err := j.series.collect(&j.objective, j.client, j.version); err != nil {
		return nil, err
	}
	if err := j.series.writeWithRetry(ctx); err != nil { // Writing also compares the replayed steps with the recorded ones.
		return nil, err
	}
	if j.pool != nil {
		if !j.pool.layout.Repeatable {
			j.step.Notes.Notef("%s is not deterministic, so the replay may differ from the original job", j.config.Model.Title())
		}
		if err := j.pool.attach(ctx, j.client, len(j.assigned)); err != nil { // The shared memory may have moved.
			return nil, err
		}
	}
	for _, t := range j.model.Tensors() {
		in.Tensors = append(in.Tensors, inspection.Tensor{Name: t.Name, Digest: shortDigest(raw.Bytes(j.parameters[t.Offset:][:t.Size]))})
	}
	tables, err := j.client.Digests(j.version)
	if err != nil {
		return nil, err
	}
	for i, table := range tables {
		in.Tensors = append(in.Tensors, inspection.Tensor{Name: j.model.Tables()[i].Name, Digest: shortDigest(table.Append(nil))})
	}
	if j.config.Fork.Debug {
		snapshot, err := j.newExaminer(j.version).storeSnapshot(ctx)
		if err != nil {
			return nil, fmt.Errorf("store the inputs of step %d: %w", in.Step, err)
		}
		in.Snapshot, in.SnapshotBytes = snapshot.Digest, snapshot.Bytes
		in.Verdict = "The step was not computed. Its inputs are stored for the debugger."
		return map[string]any{inspection.Output: in}, nil
	}
	if j.hasStep {
		if err := j.newExaminer(j.version).examine(ctx, in); err != nil {
			return nil, err
		}
	}
	if in.Loss != nil {
		if err := j.series.checkExamined(ctx, in.Step, float64(*in.Loss)); err != nil {
			return nil, err
		}
	}
	in.Conclude(j.whyUnranked())
	return map[string]any{inspection.Output: in}, nil
}

func shortDigest(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:8])
}

// isRunningMean reports whether a tensor of a PyTorch module belongs to batch normalization.
func isRunningMean(t model.Tensor) bool { return strings.HasSuffix(t.Name, "running_mean") }

// examine adds the replicas, records and gradients of the step to an inspection that lists the tensors.
func (e *examiner) examine(ctx context.Context, in *inspection.Inspection) error {
	var sum replica
	if len(e.set.replicas) > 1 && e.scripts == nil { // A script may already have left its gradient there.
		sum.gradient = e.set.replicas[1].gradient[:e.trained]
		raw.Clear(sum.gradient)
	} else {
		sum.gradient = make([]float32, e.trained)
	}
	hasLoss := true
	for index := range e.plan.Replicas {
		r, err := e.compute(ctx, index, nil)
		if err != nil {
			return err
		}
		raw.InBlocks(e.trained, func(first, end int) { kernel.Add(sum.gradient[first:end], r.gradient[first:end]) })
		if e.probe.prefetch != nil {
			var rows shard.RowGradients
			rows.Merge(&sum.rows, &r.rows, e.probe.prefetch.dimension)
			sum.rows = rows
		}
		sum.loss, sum.count = sum.loss+r.loss, sum.count+r.count
		batch := inspection.Replica{Replica: index, Loss: mean(r.loss, r.count), GradientNorm: mean(e.norm(r), r.count)}
		var records []inspection.Record
		switch {
		case e.scripts != nil:
			records, err = e.scripts.release(&batch, in.Step)
			hasLoss = hasLoss && batch.Loss != nil
		case e.whyUnranked() != "":
			records = listRecords(index, r.records)
		default:
			records, err = e.measure(ctx, r)
		}
		if err != nil {
			return err
		}
		in.Replicas = append(in.Replicas, batch)
		in.Records = append(in.Records, records...)
	}
	in.GradientNorm = mean(e.norm(&sum), sum.count)
	if hasLoss {
		in.Loss = mean(sum.loss, sum.count)
	}
	describe := func(t *inspection.Tensor, gradient []float32) {
		t.GradientNorm = mean(math.Sqrt(sumOfSquares(gradient)), sum.count)
		raw.InBlocks(len(gradient), func(first, end int) { kernel.Scale(1/float32(max(sum.count, 1)), gradient[first:end]) })
		t.GradientDigest = shortDigest(raw.Bytes(gradient))
	}
	for i, t := range e.model.Tensors() {
		if t.Offset+t.Size <= e.trained {
			describe(&in.Tensors[i], sum.gradient[t.Offset:][:t.Size])
		}
	}
	if e.probe.prefetch != nil {
		describe(&in.Tensors[len(e.model.Tensors())], sum.rows.Values)
	}
	if e.scripts == nil {
		e.locate(ctx, in.Records)
	}
	if e.whyUnranked() != "" {
		return nil
	}
	return e.rank(ctx, in.Records)
}

// release completes the batch of a script that has submitted its gradient, and returns the batch's records as far as they
// are known. It stops the script, because the next replica's script needs the memory.
func (s *scriptPool) release(batch *inspection.Replica, step uint64) (records []inspection.Record, err error) {
	p, err := s.scriptFor(batch.Replica)
	if err != nil {
		return nil, err
	}
	batch.Batch = step
	if !p.hasLoss.Load() {
		batch.Loss = nil
	}
	for _, index := range p.request.Indices {
		records = append(records, inspection.Record{Index: &index, Replica: batch.Replica})
	}
	s.stopScript(batch.Replica)
	return records, nil
}
