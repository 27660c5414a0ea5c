package worker

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/paramserver"
)

// loop is one run of a worker's training loop: from connecting to the parameter servers until the job ends, or until the
// worker must rejoin. It is the same for every kind of job; the differences are behind the job interface.
type loop struct {
	*trainer
	taskCtx    context.Context // for reports, which may outlive the loop
	client     *paramserver.Client
	assigned   []uint32      // the replicas, or shards of replicas, that this worker computes
	isLead     bool          // It runs replica 0, and so reports for the job.
	joined     uint64        // version at which the loop began
	speculator *speculator   // nil unless this worker can compute for others
	overlap    *overlap      // nil unless gradients may be pushed while they are computed
	direct     *directSteps  // nil unless this process hosts partitions
	hashed     chan struct{} // unless it is nil or closed, a digest is reading the parameters
}

// trainingStep leads from the parameters of one version to the parameters of the next version.
type trainingStep struct {
	version       uint64 // the version that the step reads
	contributions []paramserver.Contribution
	isDirect      bool // The step is in the hands of directSteps.
	// wantsCheckpoint is this worker's decision about the next version. freeze asks the servers for that checkpoint, which
	// only a worker with replica 0 may do (H1).
	wantsCheckpoint, freeze bool
	// forbidsSpeculation is set if the lead worker may stop the job by not contributing. Other workers must then not
	// compute replica 0 in its place (T3).
	forbidsSpeculation bool
	start, end         time.Time // when the computation started and ended

	// These are known once the next version is published.
	summary paramserver.Summary
	// completesCheckpoint is set if this worker reports the digest of that version, provided that the servers have frozen it.
	completesCheckpoint bool
}

// run trains from the newest version that all partitions have to the last one. The lead worker then returns the job's
// outputs. The others wait until they are stopped, because they may have to replace it.
func (l *loop) run(ctx context.Context, job job) (outputs map[string]any, err error) {
	if l.joined, err = l.resume(ctx, job); err != nil {
		return nil, err
	}
	for version := l.joined; ; version++ {
		more, err := l.beginStep(ctx, job, version)
		if err != nil {
			return nil, err
		}
		if !more {
			return l.conclude(ctx, job)
		}
		step := trainingStep{version: version}
		if err := l.compute(ctx, job, &step); err != nil {
			l.storeLastSteps(ctx, version, err)
			return nil, err
		}
		l.beginWait(&step)
		if err := l.exchange(job, &step); err != nil {
			return nil, err
		}
		l.endWait(&step)
		if err := job.published(&step); err != nil {
			return nil, err
		}
	}
}

// resume reads the version from which this worker continues into l.parameters, and returns it.
func (l *loop) resume(ctx context.Context, job job) (version uint64, err error) {
	if version, err = job.join(ctx); err != nil {
		return 0, err
	}
	if l.isLead {
		if err := l.storeModelSpec(ctx); err != nil {
			return 0, err
		}
		l.noteSkipped(ctx)
		if _, err := job.openMetrics(ctx, version); err != nil {
			return 0, err
		}
		l.writeLedger()
	}
	l.cfg.Faults.At(fault.Published, version)
	return version, nil
}

// beginStep waits until the step that reads a version may start. It returns false if that version is the last.
func (l *loop) beginStep(ctx context.Context, job job, version uint64) (more bool, err error) {
	if more, err = job.awaitStep(ctx, version); err != nil || !more {
		return false, err
	}
	if err := l.membership.beginStep(); err != nil {
		return false, err
	}
	if more, err = job.beforeStep(ctx, version); err != nil || !more {
		return false, err
	}
	if l.orders.preempted.Load() {
		return true, job.yield(ctx, version)
	}
	return true, nil
}

// compute fills in this worker's contributions to a step, and whether the next version is to be checkpointed.
func (l *loop) compute(ctx context.Context, job job, step *trainingStep) (err error) {
	defer l.meter.End(l.meter.Begin(timing.Compute))
	step.start = time.Now()
	step.isDirect = l.direct.begins()
	pushesEarly := !step.isDirect && l.overlap.pays() && l.suspectStep != step.version+1
	if pushesEarly { // The first push carries the decision.
		if err := l.decideCheckpoint(job, step); err != nil {
			return err
		}
		l.awaitHash() // The response to the first push overwrites the parameters.
		l.overlap.begin(step.version, step.freeze)
		defer l.overlap.end()
	}
	if err := job.compute(ctx, step); err != nil {
		return err
	}
	if !pushesEarly {
		err = l.decideCheckpoint(job, step)
	}
	step.end = time.Now()
	return err
}

func (l *loop) decideCheckpoint(job job, step *trainingStep) (err error) {
	step.wantsCheckpoint, err = job.wantsCheckpoint(step.version + 1)
	step.freeze = step.wantsCheckpoint && slices.ContainsFunc(l.assigned, l.isOfReplicaZero)
	return err
}

// beginWait precedes the push of a step. While this worker waits for the others, it may compute their replicas too.
func (l *loop) beginWait(step *trainingStep) {
	l.awaitHash()
	if step.freeze {
		l.cfg.Faults.At(fault.CheckpointWished, step.version+1)
	}
	l.cfg.Faults.At(fault.Pushing, step.version)
	if len(step.contributions) > 0 && l.cfg.Faults.Spoil(fault.Pushing, step.version, step.contributions[0].Gradient) {
		if step.isDirect {
			l.direct.leave(step)
		}
		clear(step.contributions[0].Scans)
	}
	computeTime := step.end.Sub(step.start)
	if step.forbidsSpeculation || l.orders.preempted.Load() {
		computeTime = noSpeculation
	}
	l.speculator.beginWait(step.version, step.wantsCheckpoint, computeTime)
}

// exchange has the servers add the contributions of all replicas, and publish the next version. The same round trip reads it
// into l.parameters, together with the embedding rows of the next step.
func (l *loop) exchange(job job, step *trainingStep) (err error) {
	if step.isDirect {
		if isDone, err := l.direct.apply(step); isDone {
			return err
		}
	}
	step.summary, err = l.client.Step(step.version, step.contributions, step.freeze, l.parameters, job.rows(step.version+1)...)
	return err
}

// endWait records that the next version has arrived.
func (l *loop) endWait(step *trainingStep) {
	next := step.version + 1
	l.meter.Step(next, len(l.assigned))
	step.completesCheckpoint = l.speculator.endWait(next) || l.isLead
	l.cfg.metrics.observeStep(step.contributions, step.end.Sub(step.start), time.Since(step.end))
	l.cfg.Faults.At(fault.StepEnded, next)
	l.cfg.Faults.At(fault.Published, next)
}

// conclude follows the last step. It returns errReassigned if the worker must rejoin.
func (l *loop) conclude(ctx context.Context, job job) (outputs map[string]any, err error) {
	l.cfg.Faults.Conclude()
	l.meter.Set(timing.Start, true) // The time from here on belongs to no step.
	l.reportTiming()
	if err := l.membership.endSteps(); err != nil {
		return nil, err
	}
	if l.isLead {
		return job.finish(ctx)
	}
	if err := job.assist(ctx); err != nil {
		return nil, err
	}
	return nil, l.idle(ctx, weirv1.ProcessWait_CAUSE_LEAD_WORKER)
}
