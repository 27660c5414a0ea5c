package state

import (
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// A batch job is a run with one step, which has one process per node. Effects between jobs, such as dependencies and
// array bookkeeping, are resolved at the end of each entry: every run that the entry changed is reconciled, and so is
// every run that this changes in turn.

// maxJobSteps limits the job steps that a job retains. The oldest are dropped.
const maxJobSteps = 1000

// admitJob validates a run that is submitted as a job, and sets its dependencies.
func (c change) admitJob(run *weirv1.Run) error {
	job := run.Job
	if job == nil {
		return nil
	}
	isJob := len(run.Steps) == 1 && run.Steps[0].Job != nil && len(run.Steps[0].Groups) == 1
	if !c.Has(rules.Jobs) || (workflow.IsJob(run) && !isJob) || (!workflow.IsJob(run) && (job.Array != nil || job.Task != nil)) {
		return fmt.Errorf("%w: run %s is not a batch job", rules.ErrInvalid, run.Id)
	}
	if err := c.checkDependencies(job.Dependencies, c.team, 0); err != nil {
		return err
	}
	c.setDependencies(run, job.Dependencies, job.AnyDependency)
	return nil
}

// markDirty schedules a run for reconciliation at the end of the entry.
func (c change) markDirty(run *weirv1.Run) {
	if x := c.jobs; c.Has(rules.Jobs) && !x.isDirty[run.Id] {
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
	if workflow.Withheld(run) && !batchjob.HasStartedStep(run) {
		job.EligibleAt = nil
	} else if job.EligibleAt == nil {
		job.EligibleAt = c.timestamp()
	}
	if !workflow.IsJob(run) {
		return
	}
	step := run.Steps[0]
	if step.State != weirv1.StepState_STEP_STATE_RUNNING && !proc.HoldsResources(step) {
		job.Signals = nil
		job.SuspendedAt = nil
		job.SuspendedMs = 0
		step.WorkedMs = 0
		step.NotBefore = nil
		if job.Begin != nil && job.Begin.AsTime().After(c.now) {
			step.NotBefore = proto.CloneOf(job.Begin)
		}
	}
	step.TimeoutMs = 0
	if step.Job.TimeLimitMs > 0 && job.SuspendedAt == nil && job.Array == nil {
		step.TimeoutMs = step.Job.TimeLimitMs + job.SuspendedMs
	}
	c.trackPending(run)
}

// loseJobNode requeues or fails a job that has lost a node.
func (c change) loseJobNode(o proc.Ref, event *weirv1.Event) error {
	c.emit(o.Run, event)
	if batchjob.MayRequeue(o.Run) && c.isBlameless(o) {
		return c.vacateStep(o.Run, o.Step, "it has lost node "+o.Task.Node)
	}
	return c.failByTask(o, event.Message)
}

// applyJobReport stores a report from the first node of a job, and merges its job steps with the known ones.
func (c change) applyJobReport(o proc.Ref, report *weirv1.JobReport) {
	if !batchjob.IsNewReport(o, report) {
		return
	}
	steps := batchjob.ReportOf(o.Run).GetSteps()
	for _, step := range report.Steps {
		at, found := slices.BinarySearchFunc(steps, step.GetNumber(), func(s *weirv1.JobStep, n uint32) int { return int(s.GetNumber()) - int(n) })
		if found {
			steps[at] = step
		} else {
			steps = slices.Insert(steps, at, step)
		}
	}
	o.Run.Job.Report, report.Steps = report, rules.KeepLast(steps, maxJobSteps)
	c.touch(o.Run)
}

// sortJobNodes renumbers the placements of each job in the order of their node names, as Slurm scripts expect.
func (c change) sortJobNodes(plan []*weirv1.Placement) {
	byStep := make(map[*weirv1.Step][]*weirv1.Placement)
	for _, p := range plan {
		if id, err := taskid.Parse(p.TaskId); err == nil && !id.Serves() {
			if step := proc.FindStep(c.run(id.Run), id.Step); step.GetJob() != nil {
				byStep[step] = append(byStep[step], p)
			}
		}
	}
	for _, placements := range byStep { // The steps are independent, so map order cannot affect the result.
		slices.SortFunc(placements, func(a, b *weirv1.Placement) int { return slurm.CompareHosts(a.Node, b.Node) })
		for i, p := range placements {
			id, _ := taskid.Parse(p.TaskId) // The id was parsed above.
			id.Index = uint32(i)
			p.TaskId = id.String()
		}
	}
}

// RunByNumber returns the run with the given number, or nil. It is read-only.
func (m *Machine) RunByNumber(number uint64) *weirv1.Run { return m.peekRun(number) }

// RunByID returns the run with the given id, or nil. It is read-only.
func (m *Machine) RunByID(id string) *weirv1.Run { return m.run(id) }

// KnownNodes returns all nodes, including disconnected and drained ones. They are read-only.
func (m *Machine) KnownNodes() []*weirv1.Node { return m.state.Nodes }

// EachRun calls f for each run with a number greater than after, in order, until f returns false. f must not modify or
// retain the run.
func (m *Machine) EachRun(after uint64, f func(*weirv1.Run) bool) {
	first, _ := m.runIndex(after + 1)
	for _, run := range m.state.Runs[first:] {
		if m.isRunVisible(run) && !f(run) {
			return
		}
	}
}
