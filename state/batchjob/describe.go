package batchjob

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// This file presents runs as Slurm jobs. The caller owns the results, unless they are documented as read-only.

// outOfMemorySignal is the pseudo-signal that Slurm reports for a job that ran out of memory.
const outOfMemorySignal = 125

// NoReason is the reason code of a job that has no reason to report, or that is waiting in the queue.
const NoReason = "None"

// Of returns a run as an individual job, with its job steps if steps is set.
func Of(run *weirv1.Run, now time.Time, steps bool) *weirv1.Job {
	job := Describe(run)
	job.StartedAt, job.EndedAt, job.Detail = StartedAt(run), proto.CloneOf(run.EndedAt), run.Failure.GetMessage()
	job.Outcome = outcomeOf(run)
	switch job.Outcome {
	case weirv1.JobState_JOB_STATE_PENDING:
		job.Reason, job.Detail = WaitingReason(run, now)
		job.StartedAt = nil
	case weirv1.JobState_JOB_STATE_SUSPENDED:
		job.SuspendedAt = proto.CloneOf(run.Job.SuspendedAt)
	case weirv1.JobState_JOB_STATE_TIMEOUT:
		job.Reason = "TimeLimit"
	case weirv1.JobState_JOB_STATE_NODE_FAIL:
		job.Reason = "NodeDown"
	case weirv1.JobState_JOB_STATE_OUT_OF_MEMORY:
		job.Reason, job.Signal = "OutOfMemory", outOfMemorySignal
	case weirv1.JobState_JOB_STATE_FAILED:
		job.Reason = "NonZeroExitCode"
		if run.Failure.GetTask() == nil {
			job.ExitCode = 1
		} else if job.ExitCode, job.Signal = slurmExit(run.Failure.Task.Exit); job.ExitCode+job.Signal == 0 {
			job.ExitCode = 1
		}
	}
	isStopping := workflow.RunEnded(run.State) && !IsDone(run)
	isRequeued := job.Outcome == weirv1.JobState_JOB_STATE_PENDING && proc.HasLiveTasks(run)
	job.State = job.Outcome
	if isStopping || isRequeued {
		job.State = weirv1.JobState_JOB_STATE_COMPLETING
	}
	if job.StartedAt != nil {
		until := cmp.Or(job.SuspendedAt, job.EndedAt, timestamppb.New(now)).AsTime()
		job.ElapsedMs = uint64(max(until.Sub(job.StartedAt.AsTime()).Milliseconds()-int64(run.Job.GetSuspendedMs()), 0))
	}
	if !workflow.IsJob(run) {
		addWorkflow(job, run, steps)
	} else if (job.StartedAt != nil && run.Job.Array == nil) || job.State == weirv1.JobState_JOB_STATE_COMPLETING {
		addProcesses(job, run, steps)
	}
	return job
}

// WholeJob returns a run as a single job, even if it is an array.
func WholeJob(run *weirv1.Run, now time.Time) *weirv1.Job {
	job := Of(run, now, false)
	if array := run.Job.GetArray(); array != nil {
		job.ArrayId, job.ExitCode = run.Number, array.ExitCode
	}
	return job
}

// Describe returns a job with the fields that do not depend on its state.
func Describe(run *weirv1.Run) *weirv1.Job {
	control := run.Job
	job := &weirv1.Job{
		Id: run.Number, RunId: run.Id, User: run.User, Team: access.TeamName(run.Team), Priority: workflow.PriorityName(run.Priority), Reason: NoReason,
		Held: control.GetHeld(), SubmittedAt: proto.CloneOf(run.SubmittedAt), CancelledBy: control.GetCancelledBy(),
		Dependency: batch.FormatDependency(DependenciesOf(run), control.GetAnyDependency()), EligibleAt: proto.CloneOf(control.GetEligibleAt()),
		Spec: &weirv1.JobSpec{Kind: weirv1.JobKind_JOB_KIND_WORKFLOW, Name: Name(run), TimeLimitMs: run.TimeoutMs, Comment: run.Note},
	}
	if control == nil {
		job.EligibleAt = proto.CloneOf(run.SubmittedAt)
	} else if job.EligibleAt != nil && control.Begin != nil {
		job.EligibleAt = rules.Later(job.EligibleAt, control.Begin.AsTime())
	}
	if !workflow.IsJob(run) {
		return job
	}
	step := run.Steps[0]
	job.Spec, job.Restarts = proto.CloneOf(step.Job), step.Preemptions
	job.Spec.Name = Name(run)
	job.Spec.EnvironmentDigest = ""
	job.Spec.EnvironmentSalt = nil
	group := step.Groups[0]
	job.NodeCount, job.Tasks = group.Count, batch.Tasks(step.Job, group.Count)
	sumResources(job, step.Job, slices.Repeat([]*weirv1.Resources{group.Resources}, int(group.Count)))
	names := batch.Names{Job: run.Number, Name: step.Job.Name, User: run.User, Array: control.Task}
	if control.Array != nil {
		names.Array = &weirv1.JobArrayTask{Job: run.Number, Index: batch.NoIndex}
	}
	if len(step.Tasks) > 0 {
		names.Node = step.Tasks[0].Node
	}
	if control.Kind == weirv1.JobKind_JOB_KIND_BATCH {
		job.Input, job.Output, job.Error = names.Files(step.Job)
	}
	if task := control.Task; task != nil {
		job.ArrayId, job.ArrayIndices = task.Job, []uint32{task.Index}
	}
	return job
}

// sumResources sets the resource totals of job from its per-node resources.
func sumResources(job *weirv1.Job, spec *weirv1.JobSpec, resources []*weirv1.Resources) {
	job.Cpus, job.MemoryBytes, job.Gpus = 0, 0, 0
	for i, cpus := range batch.Layout(spec, make([]string, len(resources)), resources).Cpus {
		job.Cpus, job.MemoryBytes, job.Gpus = job.Cpus+cpus, job.MemoryBytes+resources[i].GetMemoryBytes(), job.Gpus+resources[i].GetGpus()
	}
}

// StartedAt returns when the first step of a run started, or was placed, or nil if none has been.
func StartedAt(run *weirv1.Run) (earliest *timestamppb.Timestamp) {
	for _, step := range run.Steps {
		at := step.StartedAt
		if at == nil && wasPlaced(step) {
			at = step.Tasks[0].PlacedAt
		}
		if at != nil && (earliest == nil || at.AsTime().Before(earliest.AsTime())) {
			earliest = at
		}
	}
	return proto.CloneOf(earliest)
}

// wasPlaced reports whether a step holds its nodes, or failed on them.
func wasPlaced(step *weirv1.Step) bool {
	return len(step.Tasks) > 0 && ((proc.HoldsResources(step) && proc.IsActive(step)) || step.State == weirv1.StepState_STEP_STATE_FAILED)
}

func outcomeOf(run *weirv1.Run) weirv1.JobState {
	switch {
	case run.State == weirv1.RunState_RUN_STATE_SUCCEEDED:
		return weirv1.JobState_JOB_STATE_COMPLETED
	case run.State == weirv1.RunState_RUN_STATE_CANCELLED:
		return weirv1.JobState_JOB_STATE_CANCELLED
	case run.State == weirv1.RunState_RUN_STATE_FAILED:
		return FailureOf(run)
	case run.Job.GetSuspendedAt() != nil:
		return weirv1.JobState_JOB_STATE_SUSPENDED
	case slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool {
		return s.State == weirv1.StepState_STEP_STATE_RUNNING || (proc.IsActive(s) && proc.HoldsResources(s))
	}):
		return weirv1.JobState_JOB_STATE_RUNNING
	}
	return weirv1.JobState_JOB_STATE_PENDING
}

// FailureOf maps the failure of a run to a Slurm job state.
func FailureOf(run *weirv1.Run) weirv1.JobState {
	switch task := run.Failure.GetTask(); {
	case task == nil && wording.Timeout.In(run.Failure.GetMessage()):
		return weirv1.JobState_JOB_STATE_TIMEOUT
	case task.GetExit().GetOutOfMemory():
		return weirv1.JobState_JOB_STATE_OUT_OF_MEMORY
	case task.GetExit().GetWithNode():
		return weirv1.JobState_JOB_STATE_NODE_FAIL
	}
	return weirv1.JobState_JOB_STATE_FAILED
}

// slurmExit returns the exit code or the signal number of an exit.
func slurmExit(exit *weirv1.Exit) (code, signal int32) {
	switch {
	case exit.GetOutOfMemory():
		return 0, outOfMemorySignal
	case exit.GetSignal() != "":
		return 0, int32(slurm.SignalNumber(exit.Signal))
	}
	return exit.GetCode(), 0
}

// WithheldReason returns why a run requests no nodes, as a Slurm reason code and a sentence. Both are empty if it does
// request nodes.
func WithheldReason(run *weirv1.Run) (code, message string) {
	switch job := run.Job; {
	case job.GetHeld():
		return "JobHeldUser", fmt.Sprintf("the job is held; release it with 'scontrol release %d'", run.Number)
	case NeverSatisfied(job):
		return "DependencyNeverSatisfied", fmt.Sprintf(
			"dependency %s can never be satisfied; cancel the job, or clear the dependency with 'scontrol update job=%d dependency='",
			batch.FormatDependency(job.Dependencies, job.AnyDependency), run.Number)
	case len(job.GetDependencies()) > 0:
		return "Dependency", "waiting for dependency " + batch.FormatDependency(job.Dependencies, job.AnyDependency)
	case job.GetTask().GetParked():
		return ArrayReason(nil)
	}
	return "", ""
}

// WaitingReason is like WithheldReason, but also considers the job's begin time. The leader adds the queue's reasons.
func WaitingReason(run *weirv1.Run, now time.Time) (code, message string) {
	if code, message = WithheldReason(run); code != "" {
		return code, message
	}
	if begin := run.Job.GetBegin(); begin != nil && begin.AsTime().After(now) {
		return "BeginTime", "scheduled to start at " + begin.AsTime().Format(time.RFC3339)
	}
	return NoReason, ""
}

// ArrayReason returns why an array has no task in the queue.
func ArrayReason(array *weirv1.JobArray) (code, message string) {
	switch full := array.GetThrottle() > 0 && batch.Indices(array.Going).Len() >= int(array.Throttle); {
	case full || len(array.GetCorresponding()) == 0:
		return "JobArrayTaskLimit", "the job array is at its limit of concurrent tasks"
	case slices.ContainsFunc(array.Corresponding, (*weirv1.JobDependency).GetFailed):
		return "DependencyNeverSatisfied", "the tasks that this array depends on did not succeed"
	}
	return "Dependency", "each task is waiting for the corresponding task of another array"
}

// addProcesses adds the nodes, resource usage and job steps of a batch job or allocation.
func addProcesses(job *weirv1.Job, run *weirv1.Run, steps bool) {
	step := run.Steps[0]
	if len(step.Tasks) == 0 {
		return
	}
	resources := make([]*weirv1.Resources, len(step.Tasks))
	for i, task := range step.Tasks {
		job.Nodes, resources[i] = append(job.Nodes, task.Node), task.Resources
	}
	sumResources(job, step.Job, resources)
	first, report := step.Tasks[0], ReportOf(run)
	job.Note = report.GetNote()
	all := rules.CloneAll(report.GetSteps())
	if run.Job.Kind == weirv1.JobKind_JOB_KIND_BATCH {
		script := &weirv1.JobStep{
			Batch: true, Name: "batch", State: job.Outcome, Nodes: []string{first.Node},
			Tasks: 1, Cpus: LayoutOf(step).Cpus[0], StartedAt: proto.CloneOf(job.StartedAt),
			EndedAt: proto.CloneOf(first.EndedAt), CpuSeconds: first.Exit.GetCpuSeconds(), PeakMemoryBytes: first.Exit.GetPeakMemoryBytes(),
		}
		script.ExitCode, script.Signal = slurmExit(first.Exit)
		if job.Outcome == weirv1.JobState_JOB_STATE_TIMEOUT || job.Outcome == weirv1.JobState_JOB_STATE_NODE_FAIL {
			script.State = weirv1.JobState_JOB_STATE_CANCELLED
		}
		all = slices.Insert(all, 0, script)
	}
	for _, s := range all {
		job.CpuSeconds = job.CpuSeconds + s.CpuSeconds
		job.PeakMemoryBytes = max(job.PeakMemoryBytes, s.PeakMemoryBytes)
		if s.EndedAt == nil && !proc.IsLive(first) { // The process exited before it reported the end of the job step.
			s.State, s.EndedAt = weirv1.JobState_JOB_STATE_CANCELLED, proto.CloneOf(first.EndedAt)
		}
	}
	if steps {
		job.Steps = all
	}
}

// stepStates maps the states of workflow steps to those of job steps.
var stepStates = map[weirv1.StepState]weirv1.JobState{
	weirv1.StepState_STEP_STATE_RUNNING: weirv1.JobState_JOB_STATE_RUNNING, weirv1.StepState_STEP_STATE_SUCCEEDED: weirv1.JobState_JOB_STATE_COMPLETED,
	weirv1.StepState_STEP_STATE_FAILED: weirv1.JobState_JOB_STATE_FAILED, weirv1.StepState_STEP_STATE_CANCELLED: weirv1.JobState_JOB_STATE_CANCELLED,
}

// addWorkflow presents the steps of a workflow as job steps. The job's resources are the total of its active steps or, once
// the job has finished, the resources of its largest step.
func addWorkflow(job *weirv1.Job, run *weirv1.Run, steps bool) {
	for i, step := range run.Steps {
		jobStep := &weirv1.JobStep{
			Number: uint32(i), Name: step.Name, State: stepStates[step.State], StartedAt: proto.CloneOf(step.StartedAt), EndedAt: proto.CloneOf(step.EndedAt),
		}
		var millis, memory uint64
		var gpus uint32
		for _, group := range step.Groups {
			jobStep.Tasks, gpus = jobStep.Tasks+group.Count, gpus+group.Count*group.Resources.GetGpus()
			millis, memory = millis+uint64(group.Count)*uint64(group.Resources.GetCpuMillis()), memory+uint64(group.Count)*group.Resources.GetMemoryBytes()
		}
		jobStep.Cpus = uint32((millis + 999) / 1000)
		for _, task := range step.Tasks {
			jobStep.Nodes = append(jobStep.Nodes, task.Node)
			jobStep.CpuSeconds += task.Exit.GetCpuSeconds()
			jobStep.PeakMemoryBytes = max(jobStep.PeakMemoryBytes, task.Exit.GetPeakMemoryBytes())
		}
		slices.SortFunc(jobStep.Nodes, slurm.CompareHosts)
		jobStep.Nodes = slices.Compact(jobStep.Nodes)
		if step.State == weirv1.StepState_STEP_STATE_FAILED {
			jobStep.ExitCode, jobStep.Signal = job.ExitCode, job.Signal
		}
		job.CpuSeconds = job.CpuSeconds + jobStep.CpuSeconds
		job.PeakMemoryBytes = max(job.PeakMemoryBytes, jobStep.PeakMemoryBytes)
		ended := workflow.RunEnded(run.State)
		if proc.IsActive(step) {
			job.Tasks = job.Tasks + jobStep.Tasks
			job.Cpus = job.Cpus + jobStep.Cpus
			job.MemoryBytes = job.MemoryBytes + memory
			job.Gpus = job.Gpus + gpus
		} else if ended && jobStep.Cpus > job.Cpus {
			job.Tasks = jobStep.Tasks
			job.Cpus = jobStep.Cpus
			job.MemoryBytes = memory
			job.Gpus = gpus
		}
		if ended || (proc.IsActive(step) && proc.HoldsResources(step)) {
			job.Nodes = append(job.Nodes, jobStep.Nodes...)
		}
		if steps && step.StartedAt != nil {
			job.Steps = append(job.Steps, jobStep)
		}
	}
	slices.SortFunc(job.Nodes, slurm.CompareHosts)
	job.Nodes = slices.Compact(job.Nodes)
	job.NodeCount = uint32(max(len(job.Nodes), 1))
}
