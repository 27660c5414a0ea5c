package state

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
)

// submit validates a new run, assigns its number and team, and queues its first steps.
func (c change) submit(run *weirv1.Run) error {
	switch {
	case run.GetId() == "" || run.GetId() == deploymentOwner || strings.Contains(run.GetId(), "/"):
		return fmt.Errorf("%w: invalid run id %q", ErrInvalid, run.GetId())
	case c.run(run.Id) != nil:
		return fmt.Errorf("%w: run %s already exists", ErrInvalid, run.Id)
	case run.Logged.GetAlone() && c.Has(RuleLogged):
		if err := checkLogged(run); err != nil {
			return err
		}
	case run.State != weirv1.RunState_RUN_STATE_PENDING:
		return fmt.Errorf("%w: run %s cannot be submitted in state %v", ErrInvalid, run.Id, run.State)
	}
	if err := c.checkRunNumber(); err != nil {
		return err
	}
	if err := c.checkSteps(run.Steps); err != nil {
		return fmt.Errorf("%w: run %s: %w", ErrInvalid, run.Id, err)
	}
	if c.Has(RuleNames) {
		if err := c.checkNames(run); err != nil {
			return err
		}
		if run.Schedule != "" {
			if err := c.consumeFiring(run, c.state.LastRunNumber+1); err != nil {
				return err
			}
		}
	}
	if err := c.admitJob(run); err != nil {
		return err
	}
	run.Team = c.teamOf(run)
	c.state.LastRunNumber++
	run.Number = c.state.LastRunNumber
	c.recordUses(run)
	run.SubmittedAt = c.timestamp()
	if run.DeadlineAt == nil {
		run.DeadlineAt = deadlineAfter(c.now, run.DeadlineMs)
	}
	c.addRun(run)
	c.dropOldRuns()
	return c.update(run, func() error { return nil })
}

// checkSteps rejects steps that package workflow would never produce and that would break the state machine's
// invariants.
func (c change) checkSteps(steps []*weirv1.Step) error {
	names := make(map[string]bool)
	for _, step := range steps {
		if step.GetName() == "" || strings.Contains(step.Name, "/") || names[step.Name] {
			return fmt.Errorf("step name %q is empty, is a duplicate or contains a slash", step.GetName())
		}
		names[step.Name] = true
		reused := step.ReusedFrom != "" && step.State == weirv1.StepState_STEP_STATE_SUCCEEDED && c.Has(RuleChildren)
		if step.State != weirv1.StepState_STEP_STATE_WAITING && !reused {
			return fmt.Errorf("step %s cannot be submitted in state %v", step.Name, step.State)
		}
		if c.Has(RuleApprovals) && len(step.Groups) == 0 && workflow.TraitsOf(step.Operator).Processless() {
			continue
		}
		if err := checkGang(step); err != nil {
			return err
		}
	}
	return nil
}

// checkGang checks that a step has at least one process, if it needs any, and that each process has a unique slot.
func checkGang(step *weirv1.Step) error {
	roles := make(map[weirv1.Role]bool)
	processes := uint32(0)
	for _, group := range step.Groups {
		if group.GetCount() > maxGang || group.GetMost() > maxGang || roles[group.GetRole()] {
			return fmt.Errorf("step %s requests %d processes with role %s, which is invalid or repeats the role", step.Name, group.GetCount(), RoleName(group.GetRole()))
		}
		roles[group.GetRole()] = true
		processes += group.GetCount()
	}
	if processes == 0 && !isDeploy(step) && step.Children == nil {
		return fmt.Errorf("step %s has no process to run it", step.Name)
	}
	return nil
}

// maxGang limits the processes of one role in a step.
const maxGang = 65536

// dropOldRuns drops the oldest finished runs beyond maxEndedRuns. Under RuleArchive, archiveRuns replaces it.
func (c change) dropOldRuns() {
	if c.Has(RuleArchive) {
		return
	}
	ended := 0
	for _, run := range c.state.Runs {
		if workflow.RunEnded(run.State) {
			ended++
		}
	}
	dropped := make(map[string]bool)
	for _, run := range c.state.Runs {
		if ended > maxEndedRuns && workflow.RunEnded(run.State) && !hasLiveTasks(run) {
			ended--
			dropped[run.Id] = true
		}
	}
	c.dropRuns(dropped)
}

func (c change) cancel(id string) error {
	run := c.run(id)
	if run == nil {
		return fmt.Errorf("%w: run %s", ErrNotFound, id)
	}
	if workflow.RunEnded(run.State) {
		return nil // Cancellation is idempotent.
	}
	return c.update(run, func() error { return workflow.Cancel(run, c.now) })
}

// retry resumes a finished run (RS4).
func (c change) retry(retry *weirv1.RunRetry) error {
	run := c.run(retry.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", ErrNotFound, retry.GetRunId())
	}
	if run.Logged.GetAlone() {
		return fmt.Errorf("%w: run %d was logged by an external program and cannot be retried; run that program again", ErrInvalid, run.Number)
	}
	if err := c.checkSteps(retry.Steps); err != nil {
		return fmt.Errorf("%w: run %s: %w", ErrInvalid, run.Id, err)
	}
	renamed := len(retry.Names) > 0 && c.Has(RuleScopes)
	added := &weirv1.Run{Number: run.Number, Parent: run.Parent}
	if renamed {
		added.Names = slices.DeleteFunc(slices.Clone(retry.Names), func(use *weirv1.NameUse) bool { return hasVersionOf(run.Names, use) })
	}
	if err := c.checkNames(added); err != nil {
		return err
	}
	return c.update(run, func() error {
		oldSteps := slices.Clone(run.Steps)
		if err := workflow.Retry(run, retry.Steps, append([]string{retry.Step}, retry.Changed...)...); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		if len(retry.Inputs) > 0 {
			run.Inputs, run.Files, run.FileList = retry.Inputs, retry.Files, retry.FileList
		}
		if renamed {
			run.Names = retry.Names
			c.recordUses(added)
		}
		run.Fresh = run.Fresh || retry.Fresh && c.Has(RuleFlow)
		if retry.Spec != "" {
			run.Spec, run.SpecSha256 = retry.Spec, retry.SpecSha256
		}
		if run.TimeoutMs > 0 {
			run.StartedAt = c.timestamp() // The run gets its full timeout again.
		}
		c.recordEditor(run, retry.Editor)
		run.DeadlineAt = deadlineAfter(c.now, run.DeadlineMs)
		c.rememberSettings(oldSteps, run.Steps)
		c.rewindStream(run, retry)
		return nil
	})
}

// update calls f to modify a run, then advances the workflow and emits an event for each state change. Every change to
// the state of a run or its steps must go through it, so that tasks, deployments, schedules, and parent and child runs
// follow.
func (c change) update(run *weirv1.Run, f func() error) error {
	runBefore := run.State
	stepsBefore := make([]weirv1.StepState, len(run.Steps))
	attemptsBefore := make([]uint32, len(run.Steps))
	roundsBefore := make([]uint32, len(run.Steps))
	for i, step := range run.Steps {
		stepsBefore[i], attemptsBefore[i], roundsBefore[i] = step.State, step.Attempt, workflow.Round(step.Children)
	}
	err := f()
	err = errors.Join(err, c.settleYields(run))
	workflow.Proceed(run, c.now)
	c.startDeployments(run)
	for c.startProcessless(run) {
		c.startDeployments(run)
	}
	c.compareSettings(run)
	emitRunEvent := func() {
		switch {
		case run.State == runBefore:
		case run.StartError != "" && workflow.RunEnded(run.State):
			c.emitRun(run, c.phrase(wording.RunNotStarted, run.StartError))
		default:
			c.emitRun(run, c.phrase.Run(run))
		}
	}
	if !workflow.RunEnded(run.State) {
		emitRunEvent() // A run's start precedes the events of its steps, and its end follows them.
	}
	for i, step := range run.Steps {
		if workflow.Round(step.Children) > roundsBefore[i] {
			runs, extent := workflow.RoundSize(step.Children)
			c.emitStep(run, step, c.phrase(wording.NextRound, step.Name, runs, len(step.Children.List), extent))
		}
		if step.State == stepsBefore[i] && step.Attempt == attemptsBefore[i] {
			continue
		}
		c.releasePlaced(step)
		if isDeploy(step) && step.State != weirv1.StepState_STEP_STATE_RUNNING {
			c.settleSwitch(step)
			c.settleRollout(run, step)
			c.settleDeployment(run, step)
		}
		c.emitStep(run, step, c.phrase.Step(step))
	}
	if workflow.RunEnded(run.State) {
		emitRunEvent()
	}
	if run.State != runBefore {
		c.notifyOutcome(run)
	}
	if run.State != runBefore && run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && run.Fraction == 0 && !workflow.IsJob(run) {
		c.fire(trigger{kind: kindRun, name: run.Workflow, version: run.Number}, run)
	}
	c.reportToSchedule(run)
	c.touch(run)
	for i, step := range run.Steps {
		if step.State != stepsBefore[i] {
			err = errors.Join(err, c.endChildren(step))
		}
	}
	c.trackPending(run)
	return errors.Join(err, c.reportToParent(run))
}

// emit appends an event to a run and to the entry's result.
func (c change) emit(run *weirv1.Run, event *weirv1.Event) {
	event.Index, event.Time = c.index, c.timestamp()
	run.Events = keepLast(append(run.Events, event), maxEvents)
	runEvent := RunEvent{Run: run.Number, Event: event}
	if event.Kind == weirv1.EventKind_EVENT_KIND_RUN && workflow.RunEnded(run.State) {
		runEvent.Ended = run.State
	}
	c.events = append(c.events, runEvent)
}

func (c change) emitRun(run *weirv1.Run, message string) {
	c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_RUN, Message: message})
}

func (c change) emitStep(run *weirv1.Run, step *weirv1.Step, message string) {
	c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STEP, Step: step.Name, Message: message})
}

// plain returns a message from c.phrase as text, for the fields that never hold codes.
func (c change) plain(message string) string {
	if !c.Has(RuleCodes) {
		return message
	}
	return wording.Sentence(message)
}

func findStep(run *weirv1.Run, name string) *weirv1.Step {
	for _, step := range run.GetSteps() {
		if step.Name == name {
			return step
		}
	}
	return nil
}
