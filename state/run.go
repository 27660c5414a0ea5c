package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/job/exact"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/loggedrun"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// submit validates a new run, assigns its number and team, and queues its first steps.
func (c change) submit(run *weirv1.Run) error {
	switch {
	case run.GetId() == "" || run.GetId() == taskid.DeploymentOwner || strings.Contains(run.GetId(), "/"):
		return fmt.Errorf("%w: invalid run id %q", rules.ErrInvalid, run.GetId())
	case c.run(run.Id) != nil:
		return fmt.Errorf("%w: run %s already exists", rules.ErrInvalid, run.Id)
	case run.Logged.GetAlone() && c.Has(rules.Logged):
		if err := loggedrun.Check(run); err != nil {
			return err
		}
	case run.State != weirv1.RunState_RUN_STATE_PENDING:
		return fmt.Errorf("%w: run %s cannot be submitted in state %v", rules.ErrInvalid, run.Id, run.State)
	}
	if err := c.checkRunNumber(); err != nil {
		return err
	}
	if err := c.checkSteps(run.Steps); err != nil {
		return fmt.Errorf("%w: run %s: %w", rules.ErrInvalid, run.Id, err)
	}
	if c.Has(rules.Names) {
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
		run.DeadlineAt = intervals.DeadlineAfter(c.now, run.DeadlineMs)
	}
	c.requestTurns(run)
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
		reused := step.ReusedFrom != "" && step.State == weirv1.StepState_STEP_STATE_SUCCEEDED && c.Has(rules.Children)
		if step.State != weirv1.StepState_STEP_STATE_WAITING && !reused {
			return fmt.Errorf("step %s cannot be submitted in state %v", step.Name, step.State)
		}
		if c.Has(rules.Approvals) && len(step.Groups) == 0 && workflow.TraitsOf(step.Operator).Processless() {
			continue
		}
		if err := proc.CheckGang(step); err != nil {
			return err
		}
	}
	return nil
}

// dropOldRuns drops the oldest finished runs beyond maxEndedRuns. Under rules.Archive, archiveRuns replaces it.
func (c change) dropOldRuns() {
	if c.Has(rules.Archive) {
		return
	}
	ended := rules.CountFunc(c.state.Runs, func(run *weirv1.Run) bool { return workflow.RunEnded(run.State) })
	dropped := make(map[string]bool)
	for _, run := range c.state.Runs {
		if ended > maxEndedRuns && workflow.RunEnded(run.State) && !proc.HasLiveTasks(run) {
			ended--
			dropped[run.Id] = true
		}
	}
	c.dropRuns(dropped)
}

func (c change) cancel(id string) error {
	run := c.run(id)
	if run == nil {
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, id)
	}
	if workflow.RunEnded(run.State) && run.Unlearned {
		c.forgiveRun(run)
	}
	if workflow.RunEnded(run.State) {
		return nil // Cancellation is idempotent.
	}
	c.reportReplaced(run)
	return c.update(run, func() error { return workflow.Cancel(run, c.now) })
}

// retry resumes a finished run (RS4).
func (c change) retry(retry *weirv1.RunRetry) error {
	run := c.run(retry.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, retry.GetRunId())
	}
	if run.Logged.GetAlone() {
		return fmt.Errorf("%w: run %d was logged by an external program and cannot be retried; run that program again", rules.ErrInvalid, run.Number)
	}
	if err := c.checkSteps(retry.Steps); err != nil {
		return fmt.Errorf("%w: run %s: %w", rules.ErrInvalid, run.Id, err)
	}
	renamed := len(retry.Names) > 0 && c.Has(rules.Scopes)
	added := &weirv1.Run{Number: run.Number, Parent: run.Parent}
	if renamed {
		added.Names = slices.DeleteFunc(slices.Clone(retry.Names), func(use *weirv1.NameUse) bool { return HasVersionOf(run.Names, use) })
	}
	if err := c.checkNames(added); err != nil {
		return err
	}
	if workflow.RunEnded(run.State) {
		workflow.ForgetReplays(run, len(retry.Changed) > 0)
	}
	return c.update(run, func() error {
		oldSteps, oldOutputs := slices.Clone(run.Steps), run.Outputs
		if err := workflow.Retry(run, retry.Steps, append([]string{retry.Step}, retry.Changed...)...); err != nil {
			return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
		}
		if len(retry.Inputs) > 0 {
			run.Inputs = retry.Inputs
			run.Files = retry.Files
			run.FileList = retry.FileList
		}
		if renamed {
			run.Names = retry.Names
			c.recordUses(added)
		}
		run.Fresh = run.Fresh || (retry.Fresh && c.Has(rules.Flow))
		if retry.Spec != "" {
			run.Spec, run.SpecSha256 = retry.Spec, retry.SpecSha256
		}
		if run.TimeoutMs > 0 {
			run.StartedAt = c.timestamp() // The run gets its full timeout again.
		}
		c.recordEditor(run, retry.Editor)
		run.DeadlineAt = intervals.DeadlineAfter(c.now, run.DeadlineMs)
		c.keepOutputs(run, oldSteps, oldOutputs)
		c.rememberSettings(oldSteps, run.Steps)
		c.rememberRecords(run, oldSteps, retry)
		c.rewindStream(run, retry)
		c.recordRetry(run)
		return nil
	})
}

// recordRetry marks a run that a user has retried, and lets it take its turns again.
func (c change) recordRetry(run *weirv1.Run) {
	if !c.Has(rules.Chains) {
		return
	}
	if root := c.moverOf(run).Run; root == run || workflow.RunEnded(root.State) { // Otherwise the parent has resumed the run.
		root.Retried = true
		c.touch(root)
	}
	run.Unlearned = false
	c.requestTurns(run)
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
	turnsBefore := openTurns(run)
	err := f()
	err = errors.Join(err, c.settleYields(run))
	workflow.Proceed(run, c.now)
	c.startDeployments(run)
	for c.startProcessless(run) || c.continueSteps(run) {
		c.startDeployments(run)
	}
	c.settleTurns(run, turnsBefore)
	c.compareSettings(run)
	c.compareRecords(run)
	releaseOutputs(run)
	run.NotExact = cmp.Or(exact.OfRun(run), c.oldRunMark(run, stepsBefore))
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
		c.decideHosting(run, step)
		c.bypassCache(run, step)
		c.releasePlaced(step)
		c.warnOfUnfiredFaults(run, step)
		c.warnOfRanking(run, step)
		if proc.IsDeploy(step) && step.State != weirv1.StepState_STEP_STATE_RUNNING {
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
	if run.State != runBefore && run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && run.Fraction == 0 && !workflow.IsJob(run) &&
		(run.Fork == nil || run.Fork.Publishes) {
		c.fire(intervals.Trigger{Kind: access.KindRun, Name: run.Workflow, Version: run.Number}, run)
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
	run.Events = rules.KeepLast(append(run.Events, event), maxEvents)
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
	if !c.Has(rules.Codes) {
		return message
	}
	return wording.Sentence(message)
}

// rememberSettings saves, for each retried training job, the settings under which its checkpoint was written, because
// upstream steps may now produce different ones. before holds the steps before the retry, in the same order.
func (c change) rememberSettings(before, steps []*weirv1.Step) {
	if !c.Has(rules.OwnSettings) {
		return
	}
	for i, step := range steps {
		if step == before[i] {
			continue
		}
		if step.Assignment != nil {
			// A checkpoint that is still being committed used the old settings. The new lineage invalidates it.
			step.Assignment = proto.CloneOf(step.Assignment)
			step.Assignment.Lineage++
		}
		if step.Checkpoint != nil {
			step.CheckpointConfig = cmp.Or(before[i].CheckpointConfig, before[i].Config)
			step.Furthest = before[i].Furthest
			step.Spikes = rules.CloneMatching(before[i].Spikes, func(s *weirv1.Spike) bool { return s.Step <= step.Checkpoint.Version })
			if skipped := before[i].CommandProgress.GetSkipped(); skipped > 0 {
				step.CommandProgress = &weirv1.CommandProgress{Skipped: skipped}
			}
		}
	}
}

// compareSettings discards the checkpoint of each retried training job whose resolved settings differ from the
// checkpoint's, so that it starts from scratch (RS4).
func (c change) compareSettings(run *weirv1.Run) {
	for _, step := range run.Steps {
		if step.CheckpointConfig == "" || step.State != weirv1.StepState_STEP_STATE_QUEUED {
			continue
		}
		changed := c.InvalidatingSettings(run, step, step.CheckpointConfig, step.Config)
		step.CheckpointConfig = ""
		if len(changed) == 0 {
			continue
		}
		step.Checkpoint, step.Furthest, step.CommandProgress = nil, 0, nil
		if run.Fork.GetStep() == step.Name {
			run.Fork.Checkpoint, run.Fork.Best = nil, nil
		}
		step.Spikes = nil
		if slices.Contains(changed, "data") || slices.Contains(changed, "from") {
			step.Stream = nil
		}
		trainingID := run.Id + "/" + step.Name
		c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training == trainingID })
		c.emitStep(run, step, c.phrase(wording.StepStartsOver, step.Name, strings.Join(changed, ", ")))
	}
}

// InvalidatingSettings returns the settings that differ between two configurations of a step, and make a retry discard its
// checkpoints.
func (m *Machine) InvalidatingSettings(run *weirv1.Run, step *weirv1.Step, before, after string) []string {
	switch {
	case step.Reproducible:
		return fork.AffectingScript(before, after)
	case m.Has(rules.Forks) && proc.IsTraining(step):
		return fork.Affecting(m.Format(), edition.Edition(run.Edition), step.Operator, before, after, step.Checkpoint.GetVersion())
	}
	return m.changedSettings(before, after)
}

// changedSettings returns the names of the changed settings that affect the trained model. A setting that only one side
// has is ignored: a run keeps its spec, so another release must have added it.
func (m *Machine) changedSettings(before, now string) []string {
	var old, current map[string]json.RawMessage
	if json.Unmarshal([]byte(before), &old) != nil || json.Unmarshal([]byte(now), &current) != nil {
		return []string{"all"}
	}
	var changed []string
	for name, value := range current {
		if other, known := old[name]; known && !m.isExecutionSetting(name) && !bytes.Equal(other, value) {
			changed = append(changed, name)
		}
	}
	slices.Sort(changed)
	return changed
}

// isExecutionSetting reports whether a training setting affects only how the job runs, not its result. Changing this
// list needs a new Rule.
func (m *Machine) isExecutionSetting(setting string) bool {
	return setting == "workers" || setting == "servers" || (setting == "copies" && m.Has(rules.Copies)) || setting == "double_after" ||
		setting == "rebalance" || strings.HasPrefix(setting, "checkpoint_")
}
