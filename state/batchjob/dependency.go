package batchjob

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// DependenciesOf returns the unmet dependencies of a job.
func DependenciesOf(run *weirv1.Run) []*weirv1.JobDependency {
	if workflow.RunEnded(run.GetState()) {
		return nil
	}
	return slices.Concat(run.GetJob().GetDependencies(), run.GetJob().GetArray().GetCorresponding())
}

// HasSingletonDependency reports whether a job waits for earlier jobs with the same name.
func HasSingletonDependency(run *weirv1.Run) bool {
	return slices.ContainsFunc(DependenciesOf(run), func(d *weirv1.JobDependency) bool { return d.Kind == batch.Singleton })
}

// EvaluateDependency marks d as met or failed if the state of target decides it.
func EvaluateDependency(d *weirv1.JobDependency, target *weirv1.Run) {
	if target == nil || d.Met || d.Failed {
		return
	}
	d.Met, d.Failed = DependencyResult(d, target)
	if d.Kind == batch.AfterCorr {
		d.Succeeded = slices.Clone(target.Job.GetArray().GetSucceeded())
	}
}

// DependencyResult evaluates d against target. Both results are false while it is undecided.
func DependencyResult(d *weirv1.JobDependency, target *weirv1.Run) (met, failed bool) {
	done := IsDone(target)
	succeeded := target.State == weirv1.RunState_RUN_STATE_SUCCEEDED
	started := HasStartedStep(target) || workflow.RunEnded(target.State)
	if array := target.Job.GetArray(); array != nil && d.Index != nil {
		contains := func(set batch.Indices) bool { return set.Has(*d.Index) }
		done, succeeded = !contains(array.Waiting) && !contains(array.Going), contains(array.Succeeded)
		started = !contains(array.Waiting) && !contains(array.Queued)
	} else if array != nil {
		started = len(array.Waiting)+len(array.Queued) == 0
	}
	switch d.Kind {
	case batch.After:
		return started, false
	case batch.AfterOK, batch.AfterCorr:
		return done && succeeded, done && !succeeded
	case batch.AfterNotOK:
		return done && !succeeded, done && succeeded
	}
	return done, false
}

// NeverSatisfied reports whether the dependencies of a job can never be met.
func NeverSatisfied(job *weirv1.JobControl) bool {
	failed := rules.CountFunc(job.GetDependencies(), (*weirv1.JobDependency).GetFailed)
	return failed > 0 && (!job.AnyDependency || failed == len(job.Dependencies))
}
