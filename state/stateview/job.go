package stateview

import (
	"cmp"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// jobInfo returns the description of a job for one of its processes, or nil for other steps. The leader adds the keys.
func jobInfo(o proc.Ref) *weirv1.JobPlace {
	if o.Step.Job == nil {
		return nil
	}
	return &weirv1.JobPlace{
		Spec: proto.CloneOf(o.Step.Job), Id: o.Run.Number, Task: proto.CloneOf(o.Run.Job.GetTask()), User: o.Run.User, Team: access.TeamName(o.Run.Team),
		Priority: workflow.PriorityName(o.Run.Priority), Restarts: o.Step.Preemptions, Layout: batchjob.LayoutOf(o.Step), Node: o.ID.Index,
	}
}

// JobOrder is the desired state of a job's process. Order omits the time remaining until Deadline. Deadline is zero if
// the process does not need it.
type JobOrder struct {
	Order    *weirv1.JobOrder
	Deadline time.Time
}

// JobOrders returns the nonempty orders for the job processes on a node. They are read-only.
func JobOrders(m *state.Machine, node string) (orders []JobOrder) {
	for o := range m.CommandsOn(node) {
		if o.Step.Job == nil {
			continue
		}
		order := JobOrder{
			Order: &weirv1.JobOrder{TaskId: o.Task.Id, Suspended: o.Run.Job.GetSuspendedAt() != nil, Signals: slices.Clone(o.Run.Job.GetSignals())},
		}
		if !o.IsCurrent() {
			order.Order.Ending = stopReason(o)
			order.Order.Preempted = o.Task.Preempted && o.Step.Reason == proc.ReasonPreempted
		} else if o.Step.Job.Warning != nil && o.Step.TimeoutMs > 0 && o.Step.StartedAt != nil {
			order.Deadline = o.Step.StartedAt.AsTime().Add(time.Duration(o.Step.TimeoutMs-min(o.Step.WorkedMs, o.Step.TimeoutMs)) * time.Millisecond)
		}
		if order.Order.Suspended || order.Order.Ending != 0 || len(order.Order.Signals) > 0 || !order.Deadline.IsZero() {
			orders = append(orders, order)
		}
	}
	return orders
}

// stopReason returns why the process of a job must stop.
func stopReason(o proc.Ref) weirv1.JobState {
	switch {
	case !workflow.StepEnded(o.Step.State):
		return weirv1.JobState_JOB_STATE_PENDING
	case o.Step.State == weirv1.StepState_STEP_STATE_CANCELLED:
		return weirv1.JobState_JOB_STATE_CANCELLED
	case o.Step.State == weirv1.StepState_STEP_STATE_FAILED:
		return batchjob.FailureOf(o.Run)
	}
	return weirv1.JobState_JOB_STATE_COMPLETED
}

// JobCaller returns the identity of a job's live process for API calls: the job's owner, limited to the submitter role
// in the job's team.
func JobCaller(m *state.Machine, taskID string) (caller rbac.Caller, vouched, ok bool) {
	o, err := m.FindTask(taskID)
	if err != nil || o.Step.GetJob() == nil || !proc.IsLive(o.Task) {
		return caller, false, false
	}
	team := access.TeamName(o.Run.Team)
	caller = m.Directory().Person(o.Run.User)
	if o.Step.Job.Vouched {
		caller.Roles[team] = rbac.Submitter
	}
	caller = caller.Limited(rbac.Submitter, team)
	return caller, o.Step.Job.Vouched, caller.CanView(team)
}

// JobEndpoint returns the first task of a running job and the address at which it starts job steps. Both are empty
// until the task has reported the address.
func JobEndpoint(run *weirv1.Run) (taskID, address string) {
	if !workflow.IsJob(run) || run.Steps[0].State != weirv1.StepState_STEP_STATE_RUNNING || batchjob.ReportOf(run) == nil || len(run.Steps[0].Tasks) == 0 {
		return "", ""
	}
	return run.Steps[0].Tasks[0].Id, batchjob.ReportOf(run).Address
}

// JobsOf returns the rows that a run contributes to a job listing. An array has one row for its pending tasks and one
// for the tasks that were canceled before they started; those tasks have no separate rows. The run may be archived.
func JobsOf(m *state.Machine, run *weirv1.Run, now time.Time, steps bool) (jobs []*weirv1.Job) {
	array := run.Job.GetArray()
	if batchjob.IsFolded(run) || run.Logged.GetAlone() {
		return nil
	}
	if array == nil {
		job := batchjob.Of(run, now, steps)
		if task := run.Job.GetTask(); task != nil {
			job.ArrayThrottle = m.RunByNumber(task.Job).GetJob().GetArray().GetThrottle()
		}
		return []*weirv1.Job{job}
	}
	line := func(indices batch.Indices, state weirv1.JobState) *weirv1.Job {
		job := batchjob.Describe(run)
		job.ArrayId, job.ArrayIndices, job.ArrayThrottle = run.Number, slices.Collect(indices.All()), array.Throttle
		job.State, job.Outcome = state, state
		jobs = append(jobs, job)
		return job
	}
	waiting, next := batch.Indices(slices.Clone(array.Waiting)), ""
	for index := range batch.Indices(array.Queued).All() {
		if task := m.ArrayTask(run, index); batchjob.IsFolded(task) {
			waiting = waiting.With(index)
			if next == "" && !task.Job.Task.Parked {
				next = task.Id
			}
		}
	}
	if len(waiting) > 0 {
		job := line(waiting, weirv1.JobState_JOB_STATE_PENDING)
		job.CancelledBy, job.RunId = "", cmp.Or(next, run.Id) // The queue has a wait reason for that run.
		if job.Reason, job.Detail = batchjob.WaitingReason(run, now); next == "" && job.Reason == batchjob.NoReason {
			job.Reason, job.Detail = batchjob.ArrayReason(array)
		}
	}
	if len(array.Dropped) > 0 {
		line(array.Dropped, weirv1.JobState_JOB_STATE_CANCELLED).EndedAt = proto.CloneOf(cmp.Or(run.EndedAt, timestamppb.New(now)))
	}
	return jobs
}
