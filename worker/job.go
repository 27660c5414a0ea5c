package worker

import (
	"context"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/paramserver"
)

// job is the behavior that differs between the kinds of training job. The loop calls the methods in the order in which
// they are listed.
//
// gradientJob and treeJob implement all of them. Every other kind wraps a job and overrides a few, so kinds combine: a
// PyTorch module on a stream is a streamJob around a programJob around a gradientJob.
type job interface {
	// join reads the newest version that all partitions have, and returns it.
	join(ctx context.Context) (version uint64, err error)
	// openMetrics continues the metric series after a version, and returns what is stored. Only the lead worker calls it.
	openMetrics(ctx context.Context, version uint64) (*series.Series, error)

	// awaitStep waits for the data of the step that reads a version. It returns false if that version is the last.
	awaitStep(ctx context.Context, version uint64) (more bool, err error)
	// beforeStep does the work that needs the current version, such as scoring it: no partition can replace that version until
	// this worker contributes. beforeStep returns false to end the job early.
	beforeStep(ctx context.Context, version uint64) (more bool, err error)
	// yield precedes each step of a preempted job. It returns nil if that step is still needed, and otherwise blocks until
	// the worker is stopped or reassigned.
	yield(ctx context.Context, version uint64) error
	// compute sets the contributions of a step.
	compute(ctx context.Context, step *trainingStep) error
	// wantsCheckpoint reports whether to freeze a version. With overlap, it precedes compute.
	wantsCheckpoint(version uint64) (bool, error)
	// rows prepares the step that reads a version, and returns the embedding rows that it needs.
	rows(version uint64) []paramserver.Rows
	// published follows a step: it completes a checkpoint, and reports metrics and progress.
	published(step *trainingStep) error

	// finish returns the outputs, once the last version is in a committed checkpoint. Only the lead worker calls it.
	finish(ctx context.Context) (outputs map[string]any, err error)
	// assist is the counterpart of finish for all workers other than the lead worker.
	assist(ctx context.Context) error
}

// newJob chooses the behavior of this kind of job. The caller must call leave before it closes l.client, which shares the
// job's buffers with the servers.
func (l *loop) newJob(ctx context.Context) (j job, leave func()) {
	if l.trees != nil {
		return &treeJob{treeTrainer: l.trees, loop: l}, func() {}
	}
	g := gradientLoop{loop: l, set: l.allocate(l.client, l.assigned)}
	if l.transfer.Overlap.On {
		l.overlap = g.newOverlap()
		g.set.overlap = l.overlap
	}
	j, leave = &gradientJob{g}, func() {}
	g.set.team = l.newTeam()
	if g.set.team != nil {
		l.direct, leave = g.newDirectSteps(), g.set.team.Stop
	}
	if l.isSharded() {
		j, leave = &shardedJob{j, g}, g.joinExchange(ctx)
	}
	if l.async {
		j = &asyncJob{j, g}
	}
	if l.pool != nil {
		j = &programJob{j, g}
	}
	if l.feed != nil {
		j = &streamJob{j, g}
	}
	if l.scoreEvery > 0 {
		j = &validatedJob{job: j, gradientLoop: g}
	}
	if l.scripts != nil {
		j = &scriptJob{j, g}
	}
	if fork := l.config.Fork; fork != nil && fork.Inspect > 0 {
		j = &inspectJob{job: j, gradientLoop: g}
	}
	return j, leave
}

// gradientLoop is the state that a gradientJob shares with the kinds that wrap it.
type gradientLoop struct {
	*loop
	set *replicaSet
}

// gradientJob trains by synchronous gradient descent, for a fixed number of epochs.
type gradientJob struct{ gradientLoop }

func (j *gradientJob) join(context.Context) (version uint64, err error) {
	version, j.summary, err = j.client.Join(j.parameters, func(version uint64) []paramserver.Rows {
		j.cfg.Faults.At(fault.VersionFound, version)
		return j.set.prepare(version)
	}, j.lostUpdates)
	if err != nil {
		return 0, err
	}
	j.cfg.Faults.At(fault.VersionRead, version)
	j.last = j.versions()
	return version, nil
}

func (j *gradientJob) openMetrics(ctx context.Context, _ uint64) (*series.Series, error) {
	if j.series == nil {
		return nil, nil
	}
	return j.series.load(ctx, &j.objective, j.assignment)
}

func (j *gradientJob) awaitStep(_ context.Context, version uint64) (bool, error) {
	return version < j.last, nil
}

func (j *gradientJob) beforeStep(context.Context, uint64) (bool, error) { return true, nil }

func (j *gradientJob) yield(ctx context.Context, version uint64) error {
	return j.yieldAt(ctx, version, j.hasRequested(version))
}

func (j *gradientJob) compute(ctx context.Context, step *trainingStep) (err error) {
	if step.isDirect {
		err = j.direct.compute(step)
	} else {
		step.contributions, err = j.set.compute(step.version, j.parameters)
	}
	if err != nil {
		return err
	}
	j.cfg.Faults.At(fault.Computed, step.version)
	if step.isDirect {
		return nil
	}
	return j.checkFinite(ctx, step)
}

// wantsCheckpoint always freezes the last version. Others are frozen at the configured or the adaptive interval, or for a
// preemption.
func (j *gradientJob) wantsCheckpoint(version uint64) (bool, error) {
	return version == j.versions() || j.isCheckpointDue(j.isAtInterval(version)) || j.orders.preempted.Load(), nil
}

func (j *gradientJob) rows(version uint64) []paramserver.Rows { return j.set.prepare(version) }

func (j *gradientJob) published(step *trainingStep) error {
	next := step.version + 1
	j.summary = step.summary
	if j.isLead {
		j.series.remember(j.stepOf(next), step.summary.Loss, int(step.summary.Records))
	}
	if next == 1 {
		j.timer.recordFirstStep()
	}
	if step.summary.Frozen {
		j.recordRequest(step)
	}
	if step.summary.Frozen && step.completesCheckpoint {
		if err := j.digestCheckpoint(next); err != nil {
			return err
		}
	}
	if !j.isLead {
		return nil
	}
	if err := j.progress.recordVersion(j.client, next, step.summary); err != nil || (!j.series.isDue(time.Now()) && !j.series.isBehind(next)) {
		return err
	}
	if err := j.series.collect(&j.objective, j.client, next); err != nil {
		return err
	}
	j.writeMetrics()
	return nil
}

func (j *gradientJob) assist(context.Context) error { return nil }

// programJob computes its gradients in the processes of a user's program, such as a PyTorch module.
type programJob struct {
	job
	gradientLoop
}

func (j *programJob) join(ctx context.Context) (uint64, error) {
	if err := j.pool.attach(ctx, j.client, j.set); err != nil {
		return 0, err
	}
	return j.job.join(ctx)
}

func (j *programJob) compute(ctx context.Context, step *trainingStep) error {
	err := j.job.compute(ctx, step)
	j.meter.Shift(timing.Compute, timing.Copy, min(j.pool.takeCopyTime(), time.Since(step.start)))
	return err
}
