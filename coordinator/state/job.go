package state

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/slurm"
	"github.com/weir-ml/weir/internal/slurm/batch"
	"github.com/weir-ml/weir/workflow"
)

// A batch job is a run with one step, which has one process per node. Effects between jobs, such as dependencies and
// array bookkeeping, are resolved at the end of each entry: every run that the entry changed is reconciled, and so is
// every run that this changes in turn.

// maxJobSteps limits the job steps that a job retains. The oldest are dropped.
const maxJobSteps = 1000

// IsDone reports whether a run has finished and has no live processes or array tasks.
func IsDone(run *weirv1.Run) bool {
	return workflow.RunEnded(run.State) && !hasLiveTasks(run) && len(run.Job.GetArray().GetGoing()) == 0
}

// IsRequeuing reports whether a job has been queued again while processes of its last start are still running.
func IsRequeuing(run *weirv1.Run) bool {
	return workflow.IsJob(run) && !workflow.RunEnded(run.State) && !HasStarted(run) && hasLiveTasks(run)
}

// hasStartedStep reports whether a step of a run has started, and has not been queued again since.
func hasStartedStep(run *weirv1.Run) bool {
	return run.Logged.GetAlone() || slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return step.StartedAt != nil })
}

// staysOutOfQueue reports whether a run currently requests no nodes. An array never does; its tasks do.
func staysOutOfQueue(run *weirv1.Run) bool {
	return run.Job != nil && (workflow.Withheld(run) || run.Job.Array != nil || run.Job.Task.GetParked())
}

// admitJob validates a run that is submitted as a job, and sets its dependencies.
func (c change) admitJob(run *weirv1.Run) error {
	job := run.Job
	if job == nil {
		return nil
	}
	isJob := len(run.Steps) == 1 && run.Steps[0].Job != nil && len(run.Steps[0].Groups) == 1
	if !c.Has(RuleJobs) || workflow.IsJob(run) && !isJob || !workflow.IsJob(run) && (job.Array != nil || job.Task != nil) {
		return fmt.Errorf("%w: run %s is not a batch job", ErrInvalid, run.Id)
	}
	if err := c.checkDependencies(job.Dependencies, c.team, 0); err != nil {
		return err
	}
	c.setDependencies(run, job.Dependencies, job.AnyDependency)
	return nil
}

// markDirty schedules a run for reconciliation at the end of the entry.
func (c change) markDirty(run *weirv1.Run) {
	if x := c.jobs; c.Has(RuleJobs) && !x.isDirty[run.Id] {
		x.isDirty[run.Id] = true
		x.dirty = append(x.dirty, run.Id)
	}
}

// reconcileJobs reconciles the dirty runs until none is left. It terminates because reconciling a run is idempotent.
func (c change) reconcileJobs() (err error) {
	x := c.jobs
	for i := 0; i < len(x.dirty); i++ {
		delete(x.isDirty, x.dirty[i])
		if run := c.run(x.dirty[i]); run != nil {
			err = errors.Join(err, c.reconcileJob(run))
		}
	}
	x.dirty = x.dirty[:0]
	return err
}

// reconcileJob propagates the state of a run to its dependencies, its array and the jobs that wait for it.
func (c change) reconcileJob(run *weirv1.Run) (err error) {
	if run.Job != nil {
		c.wakeNextSingleton(run)
		err = errors.Join(c.reevaluateDependencies(run), c.reportToArray(run), c.fillArray(run))
		c.syncJobStep(run)
		c.jobs.indexDependencies(run)
	}
	c.wakeDependents(run)
	return err
}

// syncJobStep derives the start time and timeout of a job's step from the job, and resets the per-start fields of a
// requeued job.
func (c change) syncJobStep(run *weirv1.Run) {
	job := run.Job
	if workflow.RunEnded(run.State) {
		job.Held, job.Dependencies = false, nil // A retry starts without a hold or dependencies.
		return
	}
	if workflow.Withheld(run) && !hasStartedStep(run) {
		job.EligibleAt = nil
	} else if job.EligibleAt == nil {
		job.EligibleAt = c.timestamp()
	}
	if !workflow.IsJob(run) {
		return
	}
	step := run.Steps[0]
	if step.State != weirv1.StepState_STEP_STATE_RUNNING && !holdsResources(step) {
		job.Signals, job.SuspendedAt, job.SuspendedMs, step.WorkedMs = nil, nil, 0, 0
		if step.NotBefore = nil; job.Begin != nil && job.Begin.AsTime().After(c.now) {
			step.NotBefore = proto.CloneOf(job.Begin)
		}
	}
	if step.TimeoutMs = 0; step.Job.TimeLimitMs > 0 && job.SuspendedAt == nil && job.Array == nil {
		step.TimeoutMs = step.Job.TimeLimitMs + job.SuspendedMs
	}
	c.trackPending(run)
}

// mayRequeue reports whether a job may be requeued.
func mayRequeue(run *weirv1.Run) bool {
	return run.Job.GetKind() == weirv1.JobKind_JOB_KIND_BATCH && (run.Steps[0].Job.Requeue == nil || *run.Steps[0].Job.Requeue)
}

// loseJobNode requeues or fails a job that has lost a node.
func (c change) loseJobNode(o taskRef, event *weirv1.Event) error {
	c.emit(o.run, event)
	if mayRequeue(o.run) && c.isBlameless(o) {
		return c.vacateStep(o.run, o.step, "it has lost node "+o.task.Node)
	}
	return c.failByTask(o, event.Message)
}

// reportOf returns the report of a job's first node for the current start, or nil.
func reportOf(run *weirv1.Run) *weirv1.JobReport {
	if report := run.Job.GetReport(); report != nil && report.Restarts == run.Steps[0].Preemptions {
		return report
	}
	return nil
}

// isNewReport reports whether a task's job report is newer than the one in the state.
func isNewReport(o taskRef, report *weirv1.JobReport) bool {
	return report != nil && workflow.IsJob(o.run) && isLive(o.task) && report.Restarts == o.step.Preemptions && report.Number > reportOf(o.run).GetNumber()
}

// applyJobReport stores a report from the first node of a job, and merges its job steps with the known ones.
func (c change) applyJobReport(o taskRef, report *weirv1.JobReport) {
	if !isNewReport(o, report) {
		return
	}
	steps := reportOf(o.run).GetSteps()
	for _, step := range report.Steps {
		at, found := slices.BinarySearchFunc(steps, step.GetNumber(), func(s *weirv1.JobStep, n uint32) int { return int(s.GetNumber()) - int(n) })
		if found {
			steps[at] = step
		} else {
			steps = slices.Insert(steps, at, step)
		}
	}
	o.run.Job.Report, report.Steps = report, keepLast(steps, maxJobSteps)
	c.touch(o.run)
}

// sortJobNodes renumbers the placements of each job in the order of their node names, as Slurm scripts expect.
func (c change) sortJobNodes(plan []*weirv1.Placement) {
	byStep := make(map[*weirv1.Step][]*weirv1.Placement)
	for _, p := range plan {
		if id, err := ParseTaskID(p.TaskId); err == nil && !id.Serves() {
			if step := findStep(c.run(id.Run), id.Step); step.GetJob() != nil {
				byStep[step] = append(byStep[step], p)
			}
		}
	}
	for _, placements := range byStep { // The steps are independent, so map order cannot affect the result.
		slices.SortFunc(placements, func(a, b *weirv1.Placement) int { return slurm.CompareHosts(a.Node, b.Node) })
		for i, p := range placements {
			id, _ := ParseTaskID(p.TaskId) // The id was parsed above.
			id.Index = uint32(i)
			p.TaskId = id.String()
		}
	}
}

// jobInfo returns the description of a job for one of its processes, or nil for other steps. The leader adds the keys.
func jobInfo(o taskRef) *weirv1.JobPlace {
	if o.step.Job == nil {
		return nil
	}
	return &weirv1.JobPlace{
		Spec: proto.CloneOf(o.step.Job), Id: o.run.Number, Task: proto.CloneOf(o.run.Job.GetTask()), User: o.run.User, Team: teamName(o.run.Team),
		Priority: workflow.PriorityName(o.run.Priority), Restarts: o.step.Preemptions, Layout: layoutOf(o.step), Node: o.id.Index,
	}
}

// layoutOf returns the resources that a job has, or had, on each node.
func layoutOf(step *weirv1.Step) *weirv1.JobLayout {
	nodes, resources := make([]string, len(step.Tasks)), make([]*weirv1.Resources, len(step.Tasks))
	for i, task := range step.Tasks {
		nodes[i], resources[i] = task.Node, task.Resources
	}
	return batch.Layout(step.Job, nodes, resources)
}

// JobOrder is the desired state of a job's process. Order omits the time remaining until Deadline, which is zero if the
// process does not need it.
type JobOrder struct {
	Order    *weirv1.JobOrder
	Deadline time.Time
}

// JobOrders returns the nonempty orders for the job processes on a node. They are read-only.
func (m *Machine) JobOrders(node string) (orders []JobOrder) {
	runs, _ := m.currentIndex().ownersOn(node)
	for _, owner := range runs {
		if !slices.ContainsFunc(owner.run.Steps, func(s *weirv1.Step) bool { return s.Job != nil }) {
			continue
		}
		for _, task := range owner.usageByNode[node].tasks {
			o, err := m.findTask(task.Id)
			if err != nil || o.step.Job == nil {
				continue
			}
			order := JobOrder{Order: &weirv1.JobOrder{TaskId: task.Id, Suspended: o.run.Job.GetSuspendedAt() != nil, Signals: slices.Clone(o.run.Job.GetSignals())}}
			if !o.isCurrent() {
				order.Order.Ending = stopReason(o)
				order.Order.Preempted = o.task.Preempted && o.step.Reason == reasonPreempted
			} else if o.step.Job.Warning != nil && o.step.TimeoutMs > 0 && o.step.StartedAt != nil {
				order.Deadline = o.step.StartedAt.AsTime().Add(time.Duration(o.step.TimeoutMs-min(o.step.WorkedMs, o.step.TimeoutMs)) * time.Millisecond)
			}
			if order.Order.Suspended || order.Order.Ending != 0 || len(order.Order.Signals) > 0 || !order.Deadline.IsZero() {
				orders = append(orders, order)
			}
		}
	}
	return orders
}

// stopReason returns why the process of a job must stop.
func stopReason(o taskRef) weirv1.JobState {
	switch {
	case !workflow.StepEnded(o.step.State):
		return weirv1.JobState_JOB_STATE_PENDING
	case o.step.State == weirv1.StepState_STEP_STATE_CANCELLED:
		return weirv1.JobState_JOB_STATE_CANCELLED
	case o.step.State == weirv1.StepState_STEP_STATE_FAILED:
		return failureOf(o.run)
	}
	return weirv1.JobState_JOB_STATE_COMPLETED
}

// JobCaller returns the identity of a job's live process for API calls: the job's owner, limited to the submitter role
// in the job's team.
func (m *Machine) JobCaller(taskID string) (caller rbac.Caller, vouched, ok bool) {
	o, err := m.findTask(taskID)
	if err != nil || o.step.GetJob() == nil || !isLive(o.task) {
		return caller, false, false
	}
	team := teamName(o.run.Team)
	if caller = m.Person(o.run.User); o.step.Job.Vouched {
		caller.Roles[team] = rbac.Submitter
	}
	caller = caller.Limited(rbac.Submitter, team)
	return caller, o.step.Job.Vouched, caller.CanView(team)
}

// JobEndpoint returns the first task of a running job and the address at which it starts job steps. Both are empty
// until the task has reported the address.
func JobEndpoint(run *weirv1.Run) (taskID, address string) {
	if !workflow.IsJob(run) || run.Steps[0].State != weirv1.StepState_STEP_STATE_RUNNING || reportOf(run) == nil || len(run.Steps[0].Tasks) == 0 {
		return "", ""
	}
	return run.Steps[0].Tasks[0].Id, reportOf(run).Address
}

// laterOf returns the later of two times. a may be nil.
func laterOf(a *timestamppb.Timestamp, b time.Time) *timestamppb.Timestamp {
	if a != nil && a.AsTime().After(b) {
		return a
	}
	return timestamppb.New(b)
}
