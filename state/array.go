package state

import (
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// A job array is a run without processes. It tracks its tasks in bitmaps and creates runs for only a few of them ahead
// of the queue, so its cost is proportional to the number of running tasks.

// An array queues minLookahead tasks plus one per running task, up to maxLookahead. The queue thus grows exponentially
// and fills an idle cluster in a few rounds.
const minLookahead, maxLookahead = 8, 256

// ArrayTask returns the run of an array task, read-only, or nil.
func (m *Machine) ArrayTask(array *weirv1.Run, index uint32) *weirv1.Run {
	if o := m.lookup.runs[batchjob.ArrayTaskID(array.Id, index)]; o != nil {
		return o.run
	}
	return nil
}

// reportToArray updates the bitmaps of the array that run is a task of.
func (c change) reportToArray(run *weirv1.Run) error {
	task := run.Job.Task
	if task == nil || c.peekRun(task.Job).GetJob().GetArray() == nil {
		return nil
	}
	done := batchjob.IsDone(run)
	queued := !workflow.RunEnded(run.State) && !batchjob.HasStartedStep(run)
	parked := queued && !proc.HasLiveTasks(run) && (task.Parked || workflow.Withheld(run))
	dropped := done && batchjob.IsFolded(run)
	succeeded := run.State == weirv1.RunState_RUN_STATE_SUCCEEDED
	parent := c.run(c.peekRun(task.Job).Id)
	array, changed := parent.Job.Array, false
	setMember := func(set *[]byte, member bool) {
		switch indices := batch.Indices(*set); {
		case indices.Has(task.Index) == member:
		case member:
			*set, changed = indices.With(task.Index), true
		default:
			*set, changed = indices.Without(task.Index), true
		}
	}
	setMember(&array.Going, !done)
	setMember(&array.Queued, queued)
	setMember(&array.Parked, parked)
	setMember(&array.Dropped, dropped)
	setMember(&array.Succeeded, done && succeeded)
	setMember(&array.Failed, done && !succeeded && !dropped)
	task.Parked = parked
	if done {
		array.ExitCode = max(array.ExitCode, batch.ExitCode(batchjob.Of(run, c.now, false)))
	}
	if parked && !workflow.Withheld(run) {
		c.markDirty(parent) // The array may be able to unpark the task.
	}
	if !changed {
		return nil
	}
	return c.update(parent, func() error {
		if step := parent.Steps[0]; batchjob.HasStartedStep(run) && step.State == weirv1.StepState_STEP_STATE_QUEUED {
			return workflow.StartStep(parent, step.Name, c.now)
		}
		return nil
	})
}

// fillArray creates runs for an array's waiting tasks up to its lookahead and throttle, and finishes the array after
// its last task.
func (c change) fillArray(run *weirv1.Run) error {
	array := run.Job.Array
	switch {
	case array == nil:
		return nil
	case workflow.RunEnded(run.State):
		return c.cancelTasks(run)
	}
	if run.Job.KillOnInvalidDependency && slices.ContainsFunc(array.Corresponding, (*weirv1.JobDependency).GetFailed) {
		c.dropTasks(run, slices.DeleteFunc(slices.Collect(batch.Indices(array.Waiting).All()), func(index uint32) bool {
			return !slices.ContainsFunc(array.Corresponding, func(d *weirv1.JobDependency) bool { return d.Failed && !batch.Indices(d.Succeeded).Has(index) })
		}))
	}
	if len(array.Waiting)+len(array.Going) == 0 {
		return c.update(run, func() error { return c.endArray(run) })
	}
	capacity := c.throttleArray(run) // Individually released tasks may run while the array is held.
	if workflow.Withheld(run) {
		return nil
	}
	queued := batch.Indices(array.Queued).Len()
	capacity = min(capacity, min(minLookahead+batch.Indices(array.Going).Len()-queued, maxLookahead)-(queued-batch.Indices(array.Parked).Len()))
	var next []uint32
	for index := range batch.Indices(array.Waiting).All() {
		if len(next) >= min(capacity, c.runNumbersLeft()) {
			break
		}
		if !slices.ContainsFunc(array.Corresponding, func(d *weirv1.JobDependency) bool { return !batch.Indices(d.Succeeded).Has(index) }) {
			next = append(next, index)
		}
	}
	var err error
	for _, index := range next {
		err = errors.Join(err, c.spawnArrayTask(run, index))
	}
	return err
}

// throttleArray parks queued tasks above an array's concurrency limit and unparks tasks below it. It returns how many
// more tasks may be queued.
func (c change) throttleArray(run *weirv1.Run) (capacity int) {
	array := run.Job.Array
	capacity = batch.MaxIndex
	if array.Throttle > 0 {
		capacity = int(array.Throttle) - batch.Indices(array.Going).Len() + batch.Indices(array.Parked).Len()
	}
	park := func(index uint32, parked bool) {
		task := c.run(batchjob.ArrayTaskID(run.Id, index))
		task.Job.Task.Parked = parked
		if parked {
			array.Parked = batch.Indices(array.Parked).With(index)
			capacity = capacity + 1
		} else {
			array.Parked = batch.Indices(array.Parked).Without(index)
			capacity = capacity - 1
		}
		c.touch(task)
		c.touch(run)
	}
	if capacity < 0 {
		for _, index := range slices.Backward(slices.Collect(batch.Indices(array.Queued).All())) {
			if task := c.ArrayTask(run, index); capacity < 0 && task != nil && !task.Job.Task.Parked && !proc.HasLiveTasks(task) {
				park(index, true)
			}
		}
	}
	for _, index := range slices.Collect(batch.Indices(array.Parked).All()) {
		if task := c.ArrayTask(run, index); capacity > 0 && task != nil && !workflow.Withheld(task) {
			park(index, false)
		}
	}
	return capacity
}

// spawnArrayTask creates the run of a waiting array task.
func (c change) spawnArrayTask(parent *weirv1.Run, index uint32) error {
	if err := c.checkRunNumber(); err != nil { // The task keeps waiting.
		return err
	}
	array := parent.Job.Array
	array.Waiting = batch.Indices(array.Waiting).Without(index)
	c.touch(parent)
	task := &weirv1.Run{
		Id: batchjob.ArrayTaskID(parent.Id, index), Workflow: parent.Workflow, State: weirv1.RunState_RUN_STATE_PENDING, Edition: parent.Edition,
		Parent: fmt.Sprintf("%s/%s/%d", parent.Id, parent.Steps[0].Name, index), User: parent.User, Priority: parent.Priority,
		Steps: []*weirv1.Step{workflow.FreshJobStep(parent.Steps[0])},
		Job: &weirv1.JobControl{
			Kind: parent.Job.Kind, Name: parent.Job.Name, Held: parent.Job.Held,
			Begin: proto.CloneOf(parent.Job.Begin), EligibleAt: proto.CloneOf(parent.Job.EligibleAt),
			KillOnInvalidDependency: parent.Job.KillOnInvalidDependency,
			Task: &weirv1.JobArrayTask{
				Job: parent.Number, Index: index, Count: array.Count, Min: array.Min, Max: array.Max, Stride: array.Stride,
			},
		},
	}
	if err := c.submit(task); err != nil {
		array.Dropped = batch.Indices(array.Dropped).With(index)
		return err
	}
	task.SubmittedAt = proto.CloneOf(parent.SubmittedAt)
	c.setDependencies(task, batchjob.DependenciesOf(parent), parent.Job.AnyDependency) // The array still has dependencies if a user modifies the task early.
	array.Going, array.Queued = batch.Indices(array.Going).With(index), batch.Indices(array.Queued).With(index)
	return nil
}

// markTasksDirty marks the queued tasks of an array for reconciliation.
func (c change) markTasksDirty(run *weirv1.Run) {
	for index := range batch.Indices(run.Job.Array.Queued).All() {
		if task := c.ArrayTask(run, index); task != nil {
			c.markDirty(task)
		}
	}
}

// dropTasks cancels array tasks that have no run yet.
func (c change) dropTasks(run *weirv1.Run, indices []uint32) {
	array := run.Job.Array
	for _, index := range indices {
		if batch.Indices(array.Waiting).Has(index) {
			array.Waiting, array.Dropped = batch.Indices(array.Waiting).Without(index), batch.Indices(array.Dropped).With(index)
			c.touch(run)
		}
	}
}

// cancelTasks cancels all tasks of a canceled array.
func (c change) cancelTasks(run *weirv1.Run) (err error) {
	c.dropTasks(run, slices.Collect(batch.Indices(run.Job.Array.Waiting).All()))
	for index := range batch.Indices(run.Job.Array.Going).All() {
		if task := c.ArrayTask(run, index); task != nil && !workflow.RunEnded(task.State) {
			c.run(task.Id).Job.CancelledBy = run.Job.CancelledBy
			err = errors.Join(err, c.cancel(task.Id))
		}
	}
	return err
}

// endArray finishes an array whose tasks are all done.
func (c change) endArray(run *weirv1.Run) error {
	array, step := run.Job.Array, run.Steps[0]
	failed := batch.Indices(array.Failed).Len()
	dropped := batch.Indices(array.Dropped).Len()
	switch {
	case !proc.IsActive(step) || (failed == 0 && dropped > 0):
		return workflow.Cancel(run, c.now)
	case failed == 0:
		return workflow.SucceedStep(run, step.Name, nil, c.now)
	}
	return workflow.FailStep(run, step.Name, &weirv1.Failure{
		Step: step.Name, Attempt: step.Attempt,
		Message: fmt.Sprintf("%d of %d tasks did not succeed: 'sacct -j %d' lists them", failed+dropped, array.Count, run.Number),
	}, c.now)
}
