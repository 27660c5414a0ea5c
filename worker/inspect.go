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
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/inspection"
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
	more = j.hasStep && version+1 < j.config.Fork.Inspect
	if err == nil && !more && j.isSharded() {
		err = j.set.announce(version)
	}
	return more, err
}

// wantsCheckpoint keeps only the checkpoints that protect a long replay, or that the job waits for. Shards must
// agree on theirs, so they keep the usual ones.
func (j *inspectJob) wantsCheckpoint(version uint64) (bool, error) {
	if j.scoreEvery > 0 || j.scripts != nil || j.isSharded() {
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
		if err := j.pool.attach(ctx, j.client, j.set); err != nil { // The shared memory may have moved.
			return nil, err
		}
	}
	e, err := j.openExaminer(j.version)
	if err != nil {
		return nil, err
	}
	defer e.close()
	for _, t := range j.model.Tensors() {
		digest, _, err := summarize(e.allParameters(), t.Offset, t.Size, 1)
		if err != nil {
			return nil, err
		}
		in.Tensors = append(in.Tensors, inspection.Tensor{Name: t.Name, Digest: digest})
	}
	tables, err := j.client.Digests(j.version)
	if err != nil {
		return nil, err
	}
	for i, table := range tables {
		in.Tensors = append(in.Tensors, inspection.Tensor{Name: j.model.Tables()[i].Name, Digest: shortDigest(table.Append(nil))})
	}
	if j.config.Fork.Debug {
		snapshot, err := e.storeSnapshot(ctx)
		if err != nil {
			return nil, fmt.Errorf("store the inputs of step %d: %w", in.Step, err)
		}
		in.Snapshot, in.SnapshotBytes = snapshot.Digest, snapshot.Bytes
		in.Verdict = "The step was not computed. Its inputs are stored for the debugger."
		return map[string]any{inspection.Output: in}, nil
	}
	if j.hasStep {
		if err := e.examine(ctx, in); err != nil {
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

// summarize returns the sum of the squares of some values, and their shortDigest after a division by count.
func summarize(read model.Reader, first, length, count int) (digest string, squares float64, err error) {
	hash := sha256.New()
	err = read.Scan(first, first+length, func(block []float32, _ int) error {
		squares += sumOfSquares(block)
		if count > 1 {
			kernel.Scale(1/float32(count), block)
		}
		hash.Write(raw.Bytes(block))
		return nil
	})
	return hex.EncodeToString(hash.Sum(nil)[:8]), squares, err
}

// gradientSum is the dense gradient of all replicas of an examined step.
type gradientSum struct {
	add   func(gradient []float32, first int) error // first is an offset in the sharded vector.
	read  model.Reader                              // reads the unsharded vector
	close func()
}

// newSum returns a sum of zeros, which is in a file if the model is sharded.
func (e *examiner) newSum() (*gradientSum, error) {
	var sum []float32
	switch {
	case e.isSharded():
		file, err := newVectorFile(e.trained)
		if err != nil {
			return nil, err
		}
		return &gradientSum{add: file.add, read: e.division.Unsharded(file.read), close: file.close}, nil
	case len(e.set.replicas) > 1 && e.scripts == nil: // A script may already have left its gradient there.
		sum = e.set.replicas[1].gradient[:e.trained]
		raw.Clear(sum)
	default:
		sum = make([]float32, e.trained)
	}
	add := func(gradient []float32, _ int) error {
		raw.InBlocks(len(sum), func(first, end int) { kernel.Add(sum[first:end], gradient[first:end]) })
		return nil
	}
	return &gradientSum{add: add, read: model.ReaderOf(sum), close: func() {}}, nil
}

// describeGradient adds the norms and digests of the step's gradient to an inspection. sum has the rest of that gradient.
func (e *examiner) describeGradient(in *inspection.Inspection, dense model.Reader, sum *replica) error {
	var total float64
	describe := func(t *inspection.Tensor, read model.Reader, first, length int) error {
		digest, squares, err := summarize(read, first, length, sum.count)
		t.GradientDigest = digest
		t.GradientNorm = mean(math.Sqrt(squares), sum.count)
		total += squares
		return err
	}
	for i, t := range e.model.Tensors() {
		if t.Offset+t.Size > e.trained {
			continue
		}
		if err := describe(&in.Tensors[i], dense, t.Offset, t.Size); err != nil {
			return err
		}
	}
	for table := range sum.rows {
		rows := sum.rows[table].Values
		if err := describe(&in.Tensors[len(e.model.Tensors())+table], model.ReaderOf(rows), 0, len(rows)); err != nil {
			return err
		}
	}
	in.GradientNorm = mean(math.Sqrt(total), sum.count)
	return nil
}

// isRunningMean reports whether a tensor of a PyTorch module belongs to batch normalization.
func isRunningMean(t model.Tensor) bool { return strings.HasSuffix(t.Name, "running_mean") }

// examine adds the replicas, records and gradients of the step to an inspection that lists the tensors.
func (e *examiner) examine(ctx context.Context, in *inspection.Inspection) error {
	dense, err := e.newSum()
	if err != nil {
		return err
	}
	defer dense.close()
	var sum replica
	if e.probe.prefetch != nil {
		sum.rows = make([]shard.RowGradients, len(e.model.Tables()))
	}
	hasLoss := true
	for index := range e.plan.Replicas {
		r, err := e.computeInto(ctx, dense, index, nil)
		if err != nil {
			return err
		}
		if e.probe.prefetch != nil {
			rows := make([]shard.RowGradients, len(sum.rows))
			e.probe.prefetch.merge(rows, sum.rows, r.rows)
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
	if hasLoss {
		in.Loss = mean(sum.loss, sum.count)
	}
	if err := e.describeGradient(in, dense.read, &sum); err != nil {
		return err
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
