package state

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// A job stores only its unmet dependencies. A failed dependency is never removed, so the job waits until a user
// modifies or cancels it.

// jobIndex finds the jobs that wait for a run. It is derived from the state, but may list jobs that no longer wait.
type jobIndex struct {
	// dependents maps a run number to the numbers of the jobs that wait for that run.
	dependents map[uint64]map[uint64]bool
	// byName lists the numbers of the unfinished jobs of each name in ascending order. names is its inverse.
	byName map[jobName][]uint64
	names  map[uint64]jobName

	// dirty lists, in order, the ids of the runs that the current entry has changed and that still need reconciliation.
	dirty   []string
	isDirty map[string]bool
}

// jobName is the key of the singleton dependency.
type jobName struct{ team, user, name string }

func newJobIndex() *jobIndex {
	return &jobIndex{
		dependents: make(map[uint64]map[uint64]bool), byName: make(map[jobName][]uint64), names: make(map[uint64]jobName),
		isDirty: make(map[string]bool),
	}
}

// add indexes a run that is already reconciled.
func (x *jobIndex) add(run *weirv1.Run) {
	if run.Job != nil {
		x.indexName(run)
		x.indexDependencies(run)
	}
}

// indexDependencies indexes the unmet dependencies of a job. They must have been reevaluated first, because an index
// entry for a finished run would never be removed.
func (x *jobIndex) indexDependencies(run *weirv1.Run) {
	for _, d := range batchjob.DependenciesOf(run) {
		if d.Kind == batch.Singleton || d.Failed {
			continue
		}
		if x.dependents[d.Job] == nil {
			x.dependents[d.Job] = make(map[uint64]bool)
		}
		x.dependents[d.Job][run.Number] = true
	}
}

// indexName keeps a job listed under its name until it is done. If the update makes another job the first of that name,
// it returns that job's number, and otherwise 0.
func (x *jobIndex) indexName(run *weirv1.Run) (first uint64) {
	name, counts := jobName{run.Team, run.User, batchjob.Name(run)}, run.Job.Task == nil && !batchjob.IsDone(run)
	oldName, counted := x.names[run.Number]
	if counted && (!counts || oldName != name) {
		i, _ := slices.BinarySearch(x.byName[oldName], run.Number)
		others := slices.Delete(x.byName[oldName], i, i+1)
		x.byName[oldName] = others
		if len(others) == 0 {
			delete(x.byName, oldName)
		} else if i == 0 {
			first = others[0]
		}
		delete(x.names, run.Number)
	}
	if counts && (!counted || oldName != name) {
		i, _ := slices.BinarySearch(x.byName[name], run.Number)
		x.byName[name], x.names[run.Number] = slices.Insert(x.byName[name], i, run.Number), name
	}
	return first
}

// wakeNextSingleton updates the name index, and marks the next job with the same name dirty if it waits for its turn.
func (c change) wakeNextSingleton(run *weirv1.Run) {
	if next := c.peekRun(c.jobs.indexName(run)); batchjob.HasSingletonDependency(next) {
		c.markDirty(next)
	}
}

// peekRun returns the run with the given number, read-only, or nil.
func (m *Machine) peekRun(number uint64) *weirv1.Run {
	if i, found := m.runIndex(number); found && m.isRunVisible(m.state.Runs[i]) {
		return m.state.Runs[i]
	}
	return nil
}

// checkDependencies rejects dependencies on jobs that are missing from the state or belong to another team, unless the
// leader has already evaluated them. If self is not 0, it also rejects a cycle through that job.
func (m *Machine) checkDependencies(list []*weirv1.JobDependency, team string, self uint64) error {
	for _, d := range list {
		if d == nil {
			return fmt.Errorf("%w: empty dependency", rules.ErrInvalid)
		}
		target := m.peekRun(d.Job)
		if d.Kind != batch.Singleton && !d.Met && !d.Failed && (target == nil || (team != "" && access.TeamName(target.Team) != team)) {
			return fmt.Errorf("%w: job %d", rules.ErrNotFound, d.Job)
		}
	}
	if self != 0 && m.WaitsFor(list, self) {
		return fmt.Errorf("%w: job %d would depend on itself", rules.ErrInvalid, self)
	}
	return nil
}

// WaitsFor reports whether list depends on job, directly or transitively.
func (m *Machine) WaitsFor(list []*weirv1.JobDependency, job uint64) bool {
	seen := make(map[uint64]bool)
	for open := slices.Clone(list); len(open) > 0; open = open[1:] {
		if number := open[0].Job; number == job {
			return true
		} else if !seen[number] {
			seen[number] = true
			open = append(open, batchjob.DependenciesOf(m.peekRun(number))...)
		}
	}
	return false
}

// setDependencies replaces the dependencies of a job. For an array, aftercorr applies to each task separately.
func (c change) setDependencies(run *weirv1.Run, list []*weirv1.JobDependency, anyOf bool) {
	job := run.Job
	job.Dependencies, job.AnyDependency = nil, anyOf
	if job.Array != nil {
		job.Array.Corresponding = nil
	}
	for _, d := range list {
		switch corresponds := d.Kind == batch.AfterCorr && !anyOf; {
		case corresponds && job.Array != nil:
			job.Array.Corresponding = append(job.Array.Corresponding, proto.CloneOf(d))
		case !corresponds || job.Task == nil:
			job.Dependencies = append(job.Dependencies, proto.CloneOf(d))
		case !batch.Indices(d.Succeeded).Has(job.Task.Index):
			job.Dependencies = append(job.Dependencies, c.correspondingDependency(d, job.Task.Index))
		}
	}
}

// correspondingDependency translates an aftercorr dependency for the array task with the given index. If the target has
// no such task, the whole target must succeed.
func (m *Machine) correspondingDependency(d *weirv1.JobDependency, index uint32) *weirv1.JobDependency {
	translated := &weirv1.JobDependency{Kind: batch.AfterOK, Job: d.Job, Met: d.Met, Failed: d.Failed}
	if batch.HasTask(m.peekRun(d.Job).GetJob().GetArray(), index) {
		translated.Index = new(index)
	}
	return translated
}

// wakeDependents marks a job as dirty if one of its dependencies on run has a new result.
func (c change) wakeDependents(run *weirv1.Run) {
	waiting := c.jobs.dependents[run.Number]
	for _, number := range slices.Sorted(maps.Keys(waiting)) {
		dependent := c.peekRun(number)
		if slices.ContainsFunc(batchjob.DependenciesOf(dependent), func(d *weirv1.JobDependency) bool {
			if d.Job != run.Number || d.Failed {
				return false
			}
			met, failed := batchjob.DependencyResult(d, run)
			return met || failed || (d.Kind == batch.AfterCorr && !bytes.Equal(d.Succeeded, run.Job.GetArray().GetSucceeded()))
		}) {
			c.markDirty(dependent)
		}
	}
	if batchjob.IsDone(run) {
		delete(c.jobs.dependents, run.Number)
	}
}

// reevaluateDependencies removes the met dependencies of a job, and releases it after the last one. It cancels a job
// that can never start if KillOnInvalidDependency is set.
func (c change) reevaluateDependencies(run *weirv1.Run) error {
	job := run.Job
	if len(batchjob.DependenciesOf(run)) == 0 {
		return nil
	}
	changed := false
	anyMet := false
	waited := batchjob.HasSingletonDependency(run)
	isMet := func(d *weirv1.JobDependency) bool {
		failed, succeeded := d.Failed, d.Succeeded
		if d.Kind == batch.Singleton {
			d.Met = c.isSingletonMet(run)
		} else {
			batchjob.EvaluateDependency(d, c.peekRun(d.Job))
		}
		if d.Met && d.Minutes > 0 {
			job.Begin = rules.Later(job.Begin, c.startOf(d).Add(time.Duration(d.Minutes)*time.Minute))
		}
		changed = changed || d.Met || d.Failed != failed || !bytes.Equal(d.Succeeded, succeeded)
		anyMet = anyMet || d.Met
		return d.Met
	}
	job.Dependencies = slices.DeleteFunc(job.Dependencies, isMet)
	if job.AnyDependency && anyMet {
		job.Dependencies = nil
	}
	if job.Array != nil {
		job.Array.Corresponding = slices.DeleteFunc(job.Array.Corresponding, isMet)
		if waited && !batchjob.HasSingletonDependency(run) {
			c.markTasksDirty(run)
		}
	}
	if batchjob.NeverSatisfied(job) && job.KillOnInvalidDependency {
		return c.update(run, func() error {
			c.emitRun(run, c.phrase(wording.NeverSatisfied))
			return workflow.Cancel(run, c.now)
		})
	}
	if !changed {
		return nil
	}
	return c.update(run, func() error { return nil })
}

// isSingletonMet reports whether a job is the oldest unfinished one with its name. An array task follows its array.
func (m *Machine) isSingletonMet(run *weirv1.Run) bool {
	if task := run.Job.Task; task != nil {
		return !batchjob.HasSingletonDependency(m.peekRun(task.Job))
	}
	return m.jobs.byName[m.jobs.names[run.Number]][0] == run.Number
}

// startOf returns the start time of the job that d refers to, or the entry's time if that is unknown.
func (c change) startOf(d *weirv1.JobDependency) time.Time {
	if target := c.peekRun(d.Job); target != nil && target.Job.GetArray() == nil {
		if startTime := cmp.Or(batchjob.StartedAt(target), target.EndedAt); startTime != nil {
			return startTime.AsTime()
		}
	}
	return c.now
}
