package workflow

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Verb is the kind of an Action.
type Verb int

// These are the verbs of an Action. The verbs that concern a step use Action.Step.
const (
	RunBegins Verb = iota + 1
	// StepQueued queues a step whose dependencies are met. Config holds its resolved settings, and Children the slots
	// of the child runs that it will start.
	StepQueued
	StepSkipped
	StepCancelled
	// StepFails ends an attempt. The step is queued again if it has attempts left.
	StepFails
	// StepSucceeds completes a step that consists of child runs. Other steps succeed when their tasks report success.
	StepSucceeds
	// NextRound starts the next round of successive halving. Children holds the updated slots.
	NextRound
	// RunEnds moves the run to State.
	RunEnds
	// Later changes nothing. It asks the caller to call Advance again at Until, when a deadline expires.
	Later
)

// Action is a state transition that Advance derives from a run.
type Action struct {
	Verb   Verb
	Step   string
	Reason string
	// Config holds the step's settings as JSON, with every reference resolved.
	Config   string
	Children []*weirv1.Child
	// Pages is set when a large loop is queued. Children is then its window.
	Pages *weirv1.LoopPages
	State weirv1.RunState
	// Outputs are the run's outputs by name, as JSON.
	Outputs map[string]string
	Until   time.Time
}

// Advance returns the transitions that are due in a run: the steps to queue, skip, cancel or time out, and the end of
// the run. It does not modify the run and depends only on its arguments, so every coordinator computes the same
// actions. Apply performs them in order.
//
// When a step fails, all other steps except failure handlers are cancelled. With "on_failure: continue", only the steps
// that depend on the failed step are cancelled.
func Advance(run *weirv1.Run, now time.Time) []Action {
	if RunEnded(run.State) || run.GetLogged().GetAlone() { // An external program drives a logged run.
		return nil
	}
	if run.State == weirv1.RunState_RUN_STATE_PENDING && (Withheld(run) || now.Before(notBefore(run))) && !pastDeadline(run, now) {
		return nil
	}
	if run.AwaitsTurn && !run.Cancelling && !pastDeadline(run, now) {
		return nil
	}
	p := &planner{run: run, now: now, states: make([]weirv1.StepState, len(run.Steps))}
	for i, step := range run.Steps {
		p.states[i] = step.State
	}
	if run.State == weirv1.RunState_RUN_STATE_PENDING {
		p.add(Action{Verb: RunBegins})
	}
	for {
		// Iterate to a fixed point, because each transition can enable others anywhere in the list.
		for changed := true; changed; {
			changed = false
			for i := range run.Steps {
				changed = p.advance(i) || changed
			}
		}
		if !p.cancelRemaining() {
			break
		}
	}
	p.finish()
	return p.actions
}

// Proceed modifies a run by calling Advance and Apply until no transition is due. It must be called after every change
// of a step.
func Proceed(run *weirv1.Run, now time.Time) {
	for changed := true; changed; {
		actions := Advance(run, now)
		Apply(run, actions, now)
		// A queued loop may already be complete, if it has no values or its child runs succeeded in an earlier attempt.
		changed = slices.ContainsFunc(actions, func(a Action) bool { return a.Verb == StepQueued && a.Children != nil })
	}
}

// Apply performs the actions that Advance returned. The run must not have changed in between.
func Apply(run *weirv1.Run, actions []Action, now time.Time) {
	for _, a := range actions {
		var step *weirv1.Step
		if a.Step != "" {
			var err error
			step, err = findStep(run, a.Step)
			must(err)
		}
		switch a.Verb {
		case RunBegins:
			must(transitionRun(run, weirv1.RunState_RUN_STATE_RUNNING, now))
		case StepQueued:
			must(transitionStep(step, weirv1.StepState_STEP_STATE_QUEUED, now))
			step.Config = a.Config
			step.Attempt++
			if step.Children != nil {
				if search := step.Children.Search; search != nil && step.Children.Config != cachekey.Digest(a.Config) {
					search.History = nil // The history is from trials with different settings.
				}
				step.Children.List, step.Children.Config = a.Children, cachekey.Digest(a.Config)
				step.Children.Pages = a.Pages
			}
		case StepSkipped:
			must(transitionStep(step, weirv1.StepState_STEP_STATE_SKIPPED, now))
			step.Reason = a.Reason
		case StepCancelled:
			must(transitionStep(step, weirv1.StepState_STEP_STATE_CANCELLED, now))
			step.Reason = a.Reason
		case StepFails:
			must(FailStep(run, a.Step, &weirv1.Failure{Step: a.Step, Attempt: step.Attempt, Message: a.Reason}, now))
		case StepSucceeds:
			must(SucceedStep(run, a.Step, nil, now))
		case NextRound:
			step.Children.List = a.Children
		case RunEnds:
			must(transitionRun(run, a.State, now))
			run.Outputs = a.Outputs
			run.DeadlineMissed = a.State == weirv1.RunState_RUN_STATE_FAILED && pastDeadline(run, now)
			if a.Reason != "" && run.Failure == nil {
				run.Failure = &weirv1.Failure{Message: a.Reason}
			}
		case Later:
		}
	}
}

// must panics if a transition that was already validated fails.
func must(err error) {
	if err != nil {
		panic("workflow: " + err.Error())
	}
}

// planner collects the actions of Advance. It tracks the states that the steps will have once those actions are
// applied, without modifying the run.
type planner struct {
	run              *weirv1.Run
	now              time.Time
	states           []weirv1.StepState // projected state of each step
	actions          []Action
	handler          *weirv1.Step // the failure handler whose references are being resolved, or nil
	resolvingOutputs bool         // all steps have ended, and the outputs of the run are being resolved
}

func (p *planner) add(a Action) { p.actions = append(p.actions, a) }

// transition records an action that moves step i to a new state. It always returns true, for "something changed".
func (p *planner) transition(i int, to weirv1.StepState, a Action) bool {
	p.states[i], a.Step = to, p.run.Steps[i].Name
	p.add(a)
	return true
}

// fail ends the current attempt of step i.
func (p *planner) fail(i int, reason string) bool {
	to := weirv1.StepState_STEP_STATE_QUEUED
	if isLastAttempt(p.run.Steps[i]) {
		to = weirv1.StepState_STEP_STATE_FAILED
	}
	return p.transition(i, to, Action{Verb: StepFails, Reason: reason})
}

func (p *planner) skip(i int, reason string) bool {
	return p.transition(i, weirv1.StepState_STEP_STATE_SKIPPED, Action{Verb: StepSkipped, Reason: reason})
}

func (p *planner) cancel(i int, reason string) bool {
	return p.transition(i, weirv1.StepState_STEP_STATE_CANCELLED, Action{Verb: StepCancelled, Reason: reason})
}

// advance records the next transition of step i, and reports whether there is one.
func (p *planner) advance(i int) bool {
	step := p.run.Steps[i]
	switch p.states[i] {
	case weirv1.StepState_STEP_STATE_WAITING:
		if step.OutlivesFailure {
			return p.advanceHandler(i)
		}
		if p.run.StartError != "" {
			return p.cancel(i, "the run could not start")
		}
		if pastDeadline(p.run, p.now) {
			return false // cancelRemaining cancels it.
		}
		return p.advanceWaiting(i)
	case weirv1.StepState_STEP_STATE_QUEUED, weirv1.StepState_STEP_STATE_RUNNING:
		if p.states[i] != step.State {
			return false // The step was queued by an action that is not applied yet.
		}
		if end := deadline(step); !end.IsZero() && !p.now.Before(end) {
			return p.fail(i, fmt.Sprintf("it %s of %s", TookTooLong, time.Duration(step.TimeoutMs)*time.Millisecond))
		}
		if step.Children != nil {
			return p.settleChildren(i)
		}
	}
	return false
}

// TookTooLong is a phrase in the message of every timeout failure. Callers use it to recognize timeouts.
const TookTooLong = "took longer than its timeout"

// deadline returns when a running step times out, or the zero time if it cannot.
func deadline(step *weirv1.Step) time.Time {
	if step.TimeoutMs == 0 || step.State != weirv1.StepState_STEP_STATE_RUNNING {
		return time.Time{}
	}
	return step.StartedAt.AsTime().Add((time.Duration(step.TimeoutMs) - time.Duration(step.WorkedMs)) * time.Millisecond)
}

// Deadline returns the earliest time at which the run or one of its steps times out, or the zero time if there is none.
// For a pending run, it returns the scheduled start.
func Deadline(run *weirv1.Run) time.Time {
	if run.AwaitsTurn {
		return withDeadline(time.Time{}, run)
	}
	if run.State == weirv1.RunState_RUN_STATE_PENDING && !Withheld(run) {
		return withDeadline(notBefore(run), run)
	}
	var earliest time.Time
	if slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return !s.OutlivesFailure && !StepEnded(s.State) }) {
		earliest = runDeadline(run) // The run's timeout matters only while there are steps that it would cancel.
	}
	for _, step := range run.Steps {
		if end := deadline(step); !end.IsZero() && (earliest.IsZero() || end.Before(earliest)) {
			earliest = end
		}
	}
	return earliest
}

func runDeadline(run *weirv1.Run) time.Time {
	if run.TimeoutMs == 0 || run.StartedAt == nil {
		return withDeadline(time.Time{}, run)
	}
	return withDeadline(run.StartedAt.AsTime().Add(time.Duration(run.TimeoutMs)*time.Millisecond), run)
}

// timedOut reports whether the run has exceeded its timeout or deadline.
func (p *planner) timedOut() bool {
	end := runDeadline(p.run)
	return !end.IsZero() && !p.now.Before(end) && !p.run.Cancelling
}

func runTimeoutReason(run *weirv1.Run) string {
	if run.AwaitsTurn && run.Failure != nil { // It names the run that has the turn.
		return run.Failure.Message
	}
	if run.DeadlineAt != nil && runDeadline(run).Equal(run.DeadlineAt.AsTime()) {
		return fmt.Sprintf("the run missed its deadline of %s", time.Duration(run.DeadlineMs)*time.Millisecond)
	}
	return fmt.Sprintf("the run %s of %s", TookTooLong, time.Duration(run.TimeoutMs)*time.Millisecond)
}

// settleChildren ends step i, or starts its next round of halving, once all its child runs have ended.
func (p *planner) settleChildren(i int) bool {
	step := p.run.Steps[i]
	if problem := cmp.Or(loopProblem(step.Children), rankingProblem(p.run, step.Children)); problem != "" {
		return p.fail(i, problem)
	}
	if step.Children.Pages != nil {
		return false // It succeeds when the leader has joined its outputs.
	}
	ended, problem := childrenOutcome(step.Children)
	if !ended || slices.ContainsFunc(p.actions, func(a Action) bool { return a.Verb == NextRound && a.Step == step.Name }) {
		return false
	}
	next := nextRound(step.Children)
	switch {
	case next != nil:
		p.add(Action{Verb: NextRound, Step: step.Name, Children: next})
		return false
	case problem != "":
		return p.fail(i, problem)
	}
	return p.transition(i, weirv1.StepState_STEP_STATE_SUCCEEDED, Action{Verb: StepSucceeds})
}

// advanceWaiting queues, skips or cancels the waiting step i, depending on the states of its dependencies.
func (p *planner) advanceWaiting(i int) bool {
	step := p.run.Steps[i]
	ready, skipped := true, 0
	for _, name := range step.Needs {
		dep := p.index(name)
		if dep < 0 {
			_, err := findStep(p.run, name)
			return p.fail(i, err.Error())
		}
		switch state := p.states[dep]; {
		case state == weirv1.StepState_STEP_STATE_SKIPPED && readsFrom(step, name):
			return p.skip(i, fmt.Sprintf("step %s was skipped", name))
		case state == weirv1.StepState_STEP_STATE_SKIPPED:
			skipped++
		case p.run.GoesOn && state == weirv1.StepState_STEP_STATE_FAILED:
			return p.cancel(i, fmt.Sprintf("it needs step %s, which failed", name))
		case p.run.GoesOn && state == weirv1.StepState_STEP_STATE_CANCELLED:
			return p.cancel(i, fmt.Sprintf("it needs step %s, which was cancelled", name))
		case state != weirv1.StepState_STEP_STATE_SUCCEEDED:
			ready = false
		}
	}
	if skipped > 0 && skipped == len(step.After) {
		return p.skip(i, "all steps before it were skipped")
	}
	if ready && (skipped > 0 || slices.ContainsFunc(p.run.Steps, (*weirv1.Step).GetSkippedApproval)) {
		return p.queueIfApproved(i)
	}
	return ready && p.queue(i, false)
}

// readsFrom reports whether a step reads an output of the dependency dep, rather than only being ordered after it.
func readsFrom(step *weirv1.Step, dep string) bool {
	return !slices.Contains(step.After, dep) || slices.Contains(step.Reads, dep)
}

// advanceHandler starts the failure handler i once its dependencies have ended, whether or not they succeeded.
func (p *planner) advanceHandler(i int) bool {
	failed := p.run.StartError != ""
	for _, name := range p.run.Steps[i].Needs {
		needed := p.index(name)
		if needed < 0 || !StepEnded(p.states[needed]) {
			return false
		}
		// A cancelled dependency implies a failure elsewhere, unless a user cancelled the run.
		failed = failed || p.states[needed] == weirv1.StepState_STEP_STATE_FAILED ||
			(p.states[needed] == weirv1.StepState_STEP_STATE_CANCELLED && !p.run.Cancelling)
	}
	p.handler = p.run.Steps[i]
	defer func() { p.handler = nil }()
	return p.queue(i, failed)
}

// queue resolves the settings of step i and queues it. It skips the step if its condition is false or a value that it
// reads is missing. failed is the value of the keyword "failed" in the step's condition.
func (p *planner) queue(i int, failed bool) bool {
	step := p.run.Steps[i]
	var missing *missingValueError
	if step.When != "" {
		if problem := conditionProblem(p.run, step); problem != "" {
			return p.fail(i, problem)
		}
		holds, explanation, err := expression.EvaluateCondition(step.When, failed, inlineValues{p})
		if nonFinite, ok := errors.AsType[*expression.NonFiniteError](err); ok && p.run.GetLogFormat() >= nonFiniteFormat {
			err = errors.New(nonFinite.Advice)
		}
		switch {
		case errors.As(err, &missing):
			return p.skip(i, missing.Error())
		case err != nil:
			return p.fail(i, fmt.Sprintf("condition %q: %v", step.When, err))
		case !holds && step.When == "failed":
			return p.skip(i, "nothing failed")
		case !holds:
			return p.skip(i, explanation+" is false")
		}
	}
	if IsJob(p.run) { // The command of a batch job is literal text without references.
		return p.transition(i, weirv1.StepState_STEP_STATE_QUEUED, Action{Verb: StepQueued, Config: step.Config})
	}
	config, err := resolveConfig(p.run, step, p.lookup)
	if errors.As(err, &missing) {
		return p.skip(i, missing.Error())
	}
	if problem := exportProblem(p.run, step, config); problem != "" {
		return p.fail(i, problem)
	}
	if err == nil && isLargeLoop(p.run, step.Children, config) {
		return p.transition(i, weirv1.StepState_STEP_STATE_QUEUED, openLargeLoop(step.Children, config))
	}
	action := Action{Verb: StepQueued, Config: config}
	if err == nil && step.Children != nil && hasFlowRule(p.run) {
		err = checkLoopValues(p.run, config)
	}
	if err == nil && step.Children != nil {
		action.Children, err = childSlots(p.run, step, config)
		// An empty loop succeeds with empty lists, unless it has to choose the best of its runs.
		if err == nil && len(action.Children) == 0 && (step.Children.Best != "" || !hasFlowRule(p.run)) {
			return p.skip(i, "each has no values")
		}
	}
	if err != nil {
		return p.fail(i, err.Error())
	}
	return p.transition(i, weirv1.StepState_STEP_STATE_QUEUED, action)
}

// cancelRemaining cancels all unfinished steps except failure handlers after a failure, a cancellation or the run's
// timeout. It reports whether it cancelled any.
func (p *planner) cancelRemaining() bool {
	reason := ""
	if failed := slices.Index(p.states, weirv1.StepState_STEP_STATE_FAILED); failed >= 0 && !p.run.GoesOn {
		reason = fmt.Sprintf("step %s failed", p.run.Steps[failed].Name)
	}
	if p.run.Cancelling {
		reason = cancelledByUser
	} else if p.timedOut() {
		reason = runTimeoutReason(p.run)
	}
	stopped := false
	for i, step := range p.run.Steps {
		if reason != "" && !StepEnded(p.states[i]) && !step.OutlivesFailure {
			stopped = p.cancel(i, reason)
		}
	}
	return stopped
}

// finish ends the run if all steps have ended. Otherwise it records the next deadline, if there is one.
func (p *planner) finish() {
	if slices.ContainsFunc(p.states, func(s weirv1.StepState) bool { return !StepEnded(s) }) {
		if next := Deadline(p.run); !next.IsZero() {
			p.add(Action{Verb: Later, Until: next})
		}
		return
	}
	action := Action{Verb: RunEnds, State: weirv1.RunState_RUN_STATE_SUCCEEDED}
	switch {
	case p.run.StartError != "":
		action.State = weirv1.RunState_RUN_STATE_FAILED
		action.Reason = p.run.StartError
	case p.timedOut():
		action.State, action.Reason = weirv1.RunState_RUN_STATE_FAILED, runTimeoutReason(p.run)
	case p.run.Cancelling:
		action.State = weirv1.RunState_RUN_STATE_CANCELLED
	case slices.Contains(p.states, weirv1.StepState_STEP_STATE_FAILED):
		action.State = weirv1.RunState_RUN_STATE_FAILED
	default:
		var err error
		p.resolvingOutputs = true
		if action.Outputs, err = p.outputs(); err != nil {
			action.State, action.Reason = weirv1.RunState_RUN_STATE_FAILED, err.Error()
		}
	}
	p.add(action)
}

// outputs resolves the workflow's outputs. Outputs that refer to a skipped step are omitted.
func (p *planner) outputs() (map[string]string, error) {
	if len(p.run.Results) == 0 {
		return nil, nil
	}
	outputs := make(map[string]string, len(p.run.Results))
	for _, name := range sortedKeys(p.run.Results) {
		value, err := expression.Expand(p.run.Results[name], decodingLookup(p.lookup))
		if _, ok := errors.AsType[*missingValueError](err); ok {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("output %s: %w", name, err)
		}
		outputs[name] = syntax.EncodeJSON(value)
	}
	return outputs, nil
}

func (p *planner) index(name string) int {
	return slices.IndexFunc(p.run.Steps, func(s *weirv1.Step) bool { return s.Name == name })
}

// nonFiniteFormat is the log format of rules.NonFiniteConditions.
const nonFiniteFormat = 8

// flowFormat is the log format of rules.Flow.
const flowFormat = 6

// hasFlowRule reports whether a run follows rules.Flow. The replicated state machine calls this package, so a
// transition must not change for runs that an earlier release may also apply.
func hasFlowRule(run *weirv1.Run) bool { return run.GetLogFormat() >= flowFormat }

// loopScopesFormat is the log format of rules.LoopScopes.
const loopScopesFormat = 10

// hasLoopScopes reports whether a run follows rules.LoopScopes.
func hasLoopScopes(run *weirv1.Run) bool { return run.GetLogFormat() >= loopScopesFormat }
