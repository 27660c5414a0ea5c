// Package batchjob interprets runs as Slurm jobs: their states, reasons, dependencies and the changes that they allow.
package batchjob

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
)

// Name returns the job name of a run, which defaults to its workflow name.
func Name(run *weirv1.Run) string { return cmp.Or(run.Job.GetName(), run.Workflow) }

// TimeLimit returns the time limit of a job in milliseconds, or 0 if it has none.
func TimeLimit(run *weirv1.Run) uint64 {
	if workflow.IsJob(run) {
		return run.Steps[0].Job.TimeLimitMs
	}
	return run.TimeoutMs
}

// LayoutOf returns the resources that a job has, or had, on each node.
func LayoutOf(step *weirv1.Step) *weirv1.JobLayout {
	nodes, resources := make([]string, len(step.Tasks)), make([]*weirv1.Resources, len(step.Tasks))
	for i, task := range step.Tasks {
		nodes[i], resources[i] = task.Node, task.Resources
	}
	return batch.Layout(step.Job, nodes, resources)
}

// ReportOf returns the report of a job's first node for the current start, or nil.
func ReportOf(run *weirv1.Run) *weirv1.JobReport {
	if report := run.Job.GetReport(); report != nil && report.Restarts == run.Steps[0].Preemptions {
		return report
	}
	return nil
}

// IsNewReport reports whether a task's job report is newer than the one in the state.
func IsNewReport(o proc.Ref, report *weirv1.JobReport) bool {
	return report != nil && workflow.IsJob(o.Run) && proc.IsLive(o.Task) && report.Restarts == o.Step.Preemptions && report.Number > ReportOf(o.Run).GetNumber()
}

// HasStarted reports whether a run has started or has been placed on nodes.
func HasStarted(run *weirv1.Run) bool {
	return HasStartedStep(run) || slices.ContainsFunc(run.Steps, proc.HoldsResources)
}

// HasStartedStep reports whether a step of a run has started, and has not been queued again since.
func HasStartedStep(run *weirv1.Run) bool {
	return run.Logged.GetAlone() || slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return step.StartedAt != nil })
}

// IsDone reports whether a run has finished and has no live processes or array tasks.
func IsDone(run *weirv1.Run) bool {
	return workflow.RunEnded(run.State) && !proc.HasLiveTasks(run) && len(run.Job.GetArray().GetGoing()) == 0
}

// IsRequeuing reports whether a job has been queued again while processes of its last start are still running.
func IsRequeuing(run *weirv1.Run) bool {
	return workflow.IsJob(run) && !workflow.RunEnded(run.State) && !HasStarted(run) && proc.HasLiveTasks(run)
}

// MayRequeue reports whether a job may be requeued.
func MayRequeue(run *weirv1.Run) bool {
	return run.Job.GetKind() == weirv1.JobKind_JOB_KIND_BATCH && (run.Steps[0].Job.Requeue == nil || *run.Steps[0].Job.Requeue)
}

// StaysOutOfQueue reports whether a run currently requests no nodes. An array never does; its tasks do.
func StaysOutOfQueue(run *weirv1.Run) bool {
	return run.Job != nil && (workflow.Withheld(run) || run.Job.Array != nil || run.Job.Task.GetParked())
}

// ulidDigits is the base32 alphabet of run ids.
var ulidDigits = base32.NewEncoding("0123456789ABCDEFGHJKMNPQRSTVWXYZ")

// ArrayTaskID returns the deterministic run id of an array task. It shares the timestamp prefix of arrayID.
func ArrayTaskID(arrayID string, index uint32) string {
	const timeDigits, randomBytes = 10, 10
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", arrayID, index))
	return arrayID[:min(len(arrayID), timeDigits)] + ulidDigits.EncodeToString(sum[:randomBytes])
}

// IsFolded reports whether an array task is listed as part of its array instead of on its own line: it has never had a
// process and was not modified individually.
func IsFolded(run *weirv1.Run) bool {
	return run.GetJob().GetTask() != nil && !run.Job.Task.Apart && len(run.Steps[0].Tasks) == 0
}

// CheckChange returns why a change does not apply to a job in its current state, or 0 if it does. A change to a
// whole array affects only the tasks to which it applies.
func CheckChange(run *weirv1.Run, change *weirv1.JobChange) weirv1.JobRefusal_Cause {
	verb, job := change.GetVerb(), run.Job
	isRequeue := verb == weirv1.JobChange_VERB_REQUEUE || verb == weirv1.JobChange_VERB_REQUEUE_HOLD
	needsProcess := verb == weirv1.JobChange_VERB_SIGNAL || verb == weirv1.JobChange_VERB_SUSPEND
	started := HasStarted(run)
	changesLimit := change.TimeLimitMs != nil || change.MoreTimeMs != 0
	needsJob := needsProcess || verb == weirv1.JobChange_VERB_RESUME || change.Requeue != nil
	hasTimeout := func(s *weirv1.Step) bool { return s.TimeoutMs > 0 && !workflow.StepEnded(s.State) }
	switch {
	case isRequeue && !MayRequeue(run):
		return weirv1.JobRefusal_CAUSE_DISABLED
	case workflow.RunEnded(run.State) && isRequeue, EndsGrace(run, change):
		return 0
	case workflow.RunEnded(run.State):
		return weirv1.JobRefusal_CAUSE_ENDED
	case needsJob && !workflow.IsJob(run), run.Logged.GetAlone() && verb != weirv1.JobChange_VERB_CANCEL:
		return weirv1.JobRefusal_CAUSE_DISABLED
	case changesLimit && !workflow.IsJob(run) && slices.ContainsFunc(run.Steps, hasTimeout):
		return weirv1.JobRefusal_CAUSE_DISABLED // The step's own timeout would still apply.
	case job.GetArray() != nil:
		return 0
	case !started && (needsProcess || isRequeue):
		return weirv1.JobRefusal_CAUSE_PENDING
	case started && (change.Dependency != nil || change.Begin != nil || (verb == weirv1.JobChange_VERB_HOLD && !workflow.IsJob(run))):
		return weirv1.JobRefusal_CAUSE_NOT_PENDING
	case verb == weirv1.JobChange_VERB_SUSPEND && job.SuspendedAt != nil:
		return weirv1.JobRefusal_CAUSE_SUSPENDED
	case verb == weirv1.JobChange_VERB_RESUME && job.SuspendedAt == nil:
		return weirv1.JobRefusal_CAUSE_NOT_SUSPENDED
	}
	return 0
}

// EndsGrace reports whether a change cancels, with SIGKILL, a finished job whose processes are still in their grace
// period.
func EndsGrace(run *weirv1.Run, change *weirv1.JobChange) bool {
	return change.GetVerb() == weirv1.JobChange_VERB_CANCEL && change.Signal.GetName() == "SIGKILL" &&
		workflow.IsJob(run) && workflow.RunEnded(run.State) && !IsDone(run)
}

// LimitAfter returns the time limit that a job would have after a change.
func LimitAfter(run *weirv1.Run, change *weirv1.JobChange) uint64 {
	limit := TimeLimit(run)
	if change.TimeLimitMs != nil {
		limit = *change.TimeLimitMs
	}
	if limit == 0 {
		return 0
	}
	return uint64(max(int64(limit)+change.MoreTimeMs, 1))
}
