package worker

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// A script declares only the length of its first training loop, and may then begin further ones, such as one per epoch.
// The end of any loop may be the end of the job, so it is checkpointed. The scripts then either exit or extend the job.

// isExtensible reports whether the job can have several loops.
func (s *scriptPool) isExtensible() bool {
	return s.stop == 0
}

// scriptJob is a job whose gradients come from scripts with custom training loops.
type scriptJob struct {
	job
	gradientLoop
}

// join forgets all loops but the first, because the job may have rolled back.
func (j *scriptJob) join(ctx context.Context) (uint64, error) {
	j.scripts.assignment = j.assignment
	version, err := j.job.join(ctx)
	if err == nil && j.scripts.isExtensible() {
		j.end = uint64(j.scripts.loop.Steps)
		j.plan.Records = int(max(j.end, version)) * j.plan.Replicas
		j.last = j.versions()
	}
	return version, err
}

func (j *scriptJob) awaitStep(ctx context.Context, version uint64) (bool, error) {
	if version >= j.last && j.scripts.isExtensible() {
		if err := j.followLoops(ctx, version); err != nil {
			return false, err
		}
	}
	return j.job.awaitStep(ctx, version)
}

// compute also moves the time that the scripts have spent on restarts and on loading data from the Compute phase to the
// Start and Data phases.
func (j *scriptJob) compute(ctx context.Context, step *trainingStep) error {
	if err := j.job.compute(ctx, step); err != nil {
		return err
	}
	j.meter.Shift(timing.Compute, timing.Start, j.scripts.takeRestartTime())
	j.meter.Shift(timing.Compute, timing.Data, j.scripts.takeLoadTime()/time.Duration(len(j.assigned)))
	return nil
}

// wantsCheckpoint also stores the script's output files, which must match the version exactly if it is checkpointed. A
// script never pushes while it computes, so this method runs after compute and before the push.
func (j *scriptJob) wantsCheckpoint(version uint64) (bool, error) {
	wanted, err := j.job.wantsCheckpoint(version)
	if err != nil || !j.isLead {
		return wanted, err
	}
	return wanted, j.scripts.saveFiles(j.assignment, version, wanted)
}

// finish lets the scripts of all workers run to their end with the last version, and adds the outputs of replica 0.
func (j *scriptJob) finish(ctx context.Context) (map[string]any, error) {
	outputs, err := j.job.finish(ctx)
	if err != nil {
		return nil, err
	}
	j.checkSchedule() // The number of steps is known only now.
	if err := j.scripts.finish(j.set.replicas, j.last, j.parameters); err != nil {
		return nil, err
	}
	if err := j.awaitExits(ctx); err != nil {
		return nil, err
	}
	own, err := j.scripts.readOutputs()
	j.scripts.mergeOutputs(own, outputs)
	return outputs, err
}

func (j *scriptJob) assist(ctx context.Context) error {
	if _, err := j.orders.awaitCheckpoint(ctx, j.last); err != nil {
		return err
	}
	if err := j.scripts.finish(j.set.replicas, j.last, j.parameters); err != nil {
		return err
	}
	return j.recordExits(ctx)
}

// followLoops moves j.last to the end of the scripts' current loop, once the job has reached or passed j.last. If the
// scripts exit instead, j.last becomes version.
func (j *scriptJob) followLoops(ctx context.Context, version uint64) error {
	defer j.meter.End(j.meter.Begin(timing.Start))
	// The code after a loop may fail, so the checkpoint comes first. A lead worker that has just joined knows only where
	// the first loop ends, so the others must not wait for it to complete a later checkpoint.
	if version == j.last && (j.isLead || version == uint64(j.scripts.loop.Steps)) {
		if err := j.commitLoop(ctx, version); err != nil {
			return err
		}
	}
	ends := make([]uint64, len(j.set.replicas))
	var group errgroup.Group
	for i, r := range j.set.replicas {
		group.Go(func() (err error) {
			ends[i], err = j.scripts.loopEnd(r, version, j.parameters)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	agreed, err := j.scripts.agreeOnEnd(ctx, j.assignment.GetLineage(), version, ends[0])
	if err != nil {
		return err
	}
	for i, end := range ends {
		if end != agreed {
			return Permanent(fmt.Errorf("after step %d, the script of replica %d runs %d more steps, but another script runs %d; %s",
				version, j.set.replicas[i].index, end-version, agreed-version, sameLoopsAdvice))
		}
	}
	j.end = agreed
	j.last = agreed
	j.plan.Records = int(agreed) * j.plan.Replicas
	return nil
}

const (
	sameLoopsAdvice = "all replicas must run the same loops, also after a restart, so decide only from state that they share and that opt.keep stores"
	replayAdvice    = "a restart reruns the code between finished loops, so skip early stopping for the epochs that it has already seen " +
		"(see 'Run one loop per epoch' in docs/guides/custom-loops.md)"
)

// commitLoop waits until version, which ends a loop, is in a committed checkpoint.
func (j *scriptJob) commitLoop(ctx context.Context, version uint64) error {
	if j.isLead && j.orders.committed() < version {
		if err := j.series.collect(&j.objective, j.client, version); err != nil {
			return err
		}
		if err := j.reportDigest(ctx, j.assignment, version, j.model.Digest(j.parameters), false); err != nil {
			return err
		}
	}
	_, err := j.orders.awaitCheckpoint(ctx, version)
	return err
}

// loopEnd sends a version to the script of a replica, and returns the version at which the script's current loop ends. If
// the script has exited, it returns version itself.
func (s *scriptPool) loopEnd(r *replica, version uint64, parameters []float32) (uint64, error) {
	p, err := s.scriptFor(r.index)
	if err == nil && p.done && uint64(p.request.Steps) == version {
		return version, nil
	}
	if IsPermanent(err) {
		return 0, err
	}
	p, err = s.awaitGradient(r, version, parameters)
	if errors.Is(err, errScriptExited) && uint64(p.request.Steps) <= version {
		p.done = true
	} else if err != nil {
		return 0, err
	}
	return uint64(p.request.Steps), nil
}

// agreeOnEnd proposes an end for the loop that is running at version, and returns the first proposal of any worker.
// Without this agreement, replicas that continue would wait forever for those that have exited.
func (s *scriptPool) agreeOnEnd(ctx context.Context, lineage uint32, version, end uint64) (uint64, error) {
	const maxBytes = 20
	key := fmt.Sprintf("%s/loops/%d-%d", s.key, lineage, version)
	created, err := s.store.Create(ctx, key, strconv.AppendUint(nil, end, 10))
	if err != nil || created {
		return end, err
	}
	content, err := s.store.Get(ctx, key, maxBytes)
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(content), 10, 64)
}
