package state

import (
	"errors"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// maxSignals is how many recent signals a job retains for nodes that have not received them yet.
const maxSignals = 16

// changeJobs applies a change to its targets, and skips those to which it no longer applies. The leader has already
// reported refusals to the caller.
func (c change) changeJobs(entry *weirv1.JobsChange) (err error) {
	if entry.GetChange() == nil {
		return fmt.Errorf("%w: no job change specified", rules.ErrInvalid)
	}
	for _, target := range entry.Targets {
		run := c.run(target.GetRunId())
		if run == nil {
			return fmt.Errorf("%w: run %s", rules.ErrNotFound, target.GetRunId())
		}
		if err := c.checkDependencies(entry.Dependencies, access.TeamName(run.Team), run.Number); err != nil {
			return err
		}
	}
	for _, target := range entry.Targets {
		switch run := c.run(target.RunId); {
		case run.Job.GetArray() == nil:
			err = errors.Join(err, c.changeJob(run, entry, true))
		case len(target.Indices) > 0:
			err = errors.Join(err, c.changeArrayTasks(run, target.Indices, entry))
		default:
			err = errors.Join(err, c.changeArray(run, entry))
		}
	}
	return err
}

// changeArray changes an array and its tasks that have runs. Tasks created later inherit the change from the array.
func (c change) changeArray(run *weirv1.Run, entry *weirv1.JobsChange) (err error) {
	switch entry.Change.Verb {
	case weirv1.JobChange_VERB_CANCEL:
		if !batchjob.EndsGrace(run, entry.Change) {
			return c.changeJob(run, entry, false)
		}
	case weirv1.JobChange_VERB_HOLD, weirv1.JobChange_VERB_RELEASE, weirv1.JobChange_VERB_UPDATE:
		err = c.changeJob(run, entry, false)
	}
	for index := range batch.Indices(run.Job.Array.Going).All() {
		if task := c.run(batchjob.ArrayTaskID(run.Id, index)); task != nil {
			err = errors.Join(err, c.changeJob(task, entry, false))
		}
	}
	return err
}

// changeArrayTasks changes array tasks that had no run when the leader proposed the entry.
func (c change) changeArrayTasks(run *weirv1.Run, indices []uint32, entry *weirv1.JobsChange) (err error) {
	array, verb := run.Job.Array, entry.Change.Verb
	for _, index := range indices {
		switch isWaiting, task := batch.Indices(array.Waiting).Has(index), c.ArrayTask(run, index); {
		case task != nil:
			err = errors.Join(err, c.changeJob(c.run(task.Id), entry, true))
		case isWaiting && verb == weirv1.JobChange_VERB_CANCEL:
			run.Job.CancelledBy = entry.User
			c.dropTasks(run, []uint32{index})
		case isWaiting && (verb == weirv1.JobChange_VERB_HOLD || verb == weirv1.JobChange_VERB_RELEASE || verb == weirv1.JobChange_VERB_UPDATE):
			if problem := c.spawnArrayTask(run, index); problem != nil {
				return errors.Join(err, problem)
			}
			err = errors.Join(err, c.changeJob(c.run(batchjob.ArrayTaskID(run.Id, index)), entry, true))
		case verb == weirv1.JobChange_VERB_REQUEUE && batch.Indices(array.Dropped).Has(index) && batchjob.MayRequeue(run):
			array.Dropped, array.Waiting = batch.Indices(array.Dropped).Without(index), batch.Indices(array.Waiting).With(index)
			err = errors.Join(err, c.reopenJob(run))
		}
	}
	return err
}

// changeJob changes one job if the change applies to it. alone is false if the job is changed as part of a whole array.
func (c change) changeJob(run *weirv1.Run, entry *weirv1.JobsChange, alone bool) error {
	change := entry.Change
	if batchjob.CheckChange(run, change) != 0 {
		return nil
	}
	if run.Job == nil {
		run.Job = &weirv1.JobControl{Kind: weirv1.JobKind_JOB_KIND_WORKFLOW, EligibleAt: proto.CloneOf(run.SubmittedAt)}
	}
	job := run.Job
	if job.Task != nil && alone && change.Verb != weirv1.JobChange_VERB_CANCEL {
		job.Task.Apart = true
	}
	action, verb := "", change.Verb
	if batchjob.EndsGrace(run, change) {
		verb = weirv1.JobChange_VERB_SIGNAL
	}
	switch verb {
	case weirv1.JobChange_VERB_CANCEL:
		job.CancelledBy = entry.User
		return c.cancel(run.Id)
	case weirv1.JobChange_VERB_REQUEUE, weirv1.JobChange_VERB_REQUEUE_HOLD:
		job.Held = job.Held || change.Verb == weirv1.JobChange_VERB_REQUEUE_HOLD
		return c.requeueJob(run, entry.User)
	case weirv1.JobChange_VERB_HOLD:
		job.Held, action = true, c.phrase(wording.JobHeld)
	case weirv1.JobChange_VERB_RELEASE:
		job.Held, action = false, c.phrase(wording.JobReleased)
	case weirv1.JobChange_VERB_SUSPEND:
		job.SuspendedAt, action = c.timestamp(), c.phrase(wording.JobSuspended)
	case weirv1.JobChange_VERB_RESUME:
		job.SuspendedMs += uint64(max(c.now.Sub(job.SuspendedAt.AsTime()).Milliseconds(), 0))
		job.SuspendedAt, action = nil, c.phrase(wording.JobResumed)
	case weirv1.JobChange_VERB_SIGNAL:
		if change.Signal == nil {
			return fmt.Errorf("%w: no signal specified", rules.ErrInvalid)
		}
		signal := proto.CloneOf(change.Signal)
		signal.Number = 1
		if len(job.Signals) > 0 {
			signal.Number += job.Signals[len(job.Signals)-1].Number
		}
		job.Signals, action = rules.KeepLast(append(job.Signals, signal), maxSignals), c.phrase(wording.JobSignaled, signal.Name)
	case weirv1.JobChange_VERB_UPDATE:
		c.updateJob(run, entry)
		action = c.phrase(wording.JobUpdated)
	default:
		return fmt.Errorf("%w: unknown job action %v", rules.ErrInvalid, change.Verb)
	}
	c.syncJobStep(run) // Update the timeout before update enforces it.
	return c.update(run, func() error {
		c.emitRun(run, action+c.phrase.By(entry.User))
		return nil
	})
}

// requeueJob requeues a running or finished job.
func (c change) requeueJob(run *weirv1.Run, user string) error {
	if !workflow.RunEnded(run.State) {
		return c.requeue(run, run.Steps[0], c.phrase(wording.JobRequeued)+c.phrase.By(user))
	}
	if task := run.Job.Task; task != nil && c.peekRun(task.Job) != nil {
		if err := c.reopenJob(c.run(c.peekRun(task.Job).Id)); err != nil {
			return err
		}
	}
	hasStarted := len(run.Steps[0].Tasks) > 0
	err := c.reopenJob(run)
	if hasStarted {
		run.Steps[0].Preemptions++
	}
	return errors.Join(err, c.reportToArray(run)) // Otherwise the array, which is reconciled first, would finish again without this task.
}

// reopenJob requeues a job if it has finished.
func (c change) reopenJob(run *weirv1.Run) error {
	if !workflow.RunEnded(run.State) {
		c.touch(run)
		return nil
	}
	run.Job.CancelledBy, run.Job.EligibleAt = "", nil
	if array := run.Job.Array; array != nil {
		array.ExitCode, array.Corresponding = 0, nil
	}
	return c.update(run, func() error {
		return workflow.Retry(run, []*weirv1.Step{workflow.FreshJobStep(run.Steps[0])}, run.Steps[0].Name)
	})
}

// updateJob applies the fields that are set in a change.
func (c change) updateJob(run *weirv1.Run, entry *weirv1.JobsChange) {
	job, change := run.Job, entry.Change
	spec, limit := new(weirv1.JobSpec), batchjob.LimitAfter(run, change)
	if workflow.IsJob(run) {
		spec = run.Steps[0].Job
	} else {
		run.TimeoutMs = limit
	}
	spec.TimeLimitMs = limit
	if change.Name != nil { // As in Slurm, the script still sees the name that it was submitted with.
		job.Name = *change.Name
	}
	if change.Comment != nil {
		spec.Comment, run.Note = *change.Comment, *change.Comment
	}
	if priority, err := workflow.ParsePriority(change.GetPriority()); err == nil {
		run.Priority = priority
	}
	if change.Requeue != nil {
		spec.Requeue, run.Steps[0].Preemptible = new(*change.Requeue), new(*change.Requeue)
	}
	if change.ArrayThrottle != nil && job.Array != nil {
		job.Array.Throttle = *change.ArrayThrottle
	}
	if change.Dependency != nil {
		c.setDependencies(run, entry.Dependencies, entry.AnyDependency)
	}
	if change.Begin != nil {
		job.Begin = proto.CloneOf(change.Begin)
		for _, step := range run.Steps {
			step.NotBefore = proto.CloneOf(change.Begin)
		}
	}
}
