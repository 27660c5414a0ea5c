package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stacks"
	"github.com/weir-ml/weir/workflow/wording"
)

// A command stalls when all its processes are idle. Most ranks of a healthy gang are idle for as long as it runs, so
// their stacks are requested only when the last rank is idle too. Any activity withdraws the request. The stall is
// declared only after all agents have responded, so a frozen or partitioned agent cannot cause a restart (I12).

// StallCheck returns the stall detection for the processes of a step, or nil if they get none.
func (m *Machine) StallCheck(step *weirv1.Step) *weirv1.StallCheck {
	if !m.Has(rules.Stall) || step.Job != nil || (step.Gang == nil && step.StallMs == 0) {
		return nil
	}
	return &weirv1.StallCheck{AfterMs: cmp.Or(step.StallMs, uint64(stacks.DefaultStall.Milliseconds())), Restarts: step.StallMs > 0}
}

// reportsNewIdleness reports whether a running task has become idle or active, or responds to its open request.
func (m *Machine) reportsNewIdleness(o proc.Ref, idle *weirv1.Idle) bool {
	if o.Step == nil || m.StallCheck(o.Step) == nil || !o.IsCurrent() {
		return false
	}
	request := o.Task.StackRequest
	return (idle == nil) != (o.Task.Idle == nil) || (request != 0 && idle.GetRequest() == request && o.Task.Idle.GetRequest() != request)
}

// recordIdleness applies TaskStatus.idle of a running task.
func (c change) recordIdleness(o proc.Ref, idle *weirv1.Idle) error {
	if !c.reportsNewIdleness(o, idle) {
		return nil
	}
	return c.update(o.Run, func() error {
		switch {
		case idle == nil:
			if o.Task.StackRequest == 0 && o.Task.Idle.Request != 0 {
				c.addStepNote(o.Run, o.Step, weirv1.EventKind_EVENT_KIND_STALLED, "is active again")
			}
			o.Task.Idle = nil
			stacks.Request(o.Step, 0)
		case o.Task.Idle == nil:
			o.Task.Idle = new(weirv1.Idle)
			c.requestStacks(o.Step)
		default:
			o.Task.Idle = idle
			return c.declareStall(o.Run, o.Step)
		}
		return nil
	})
}

// requestStacks opens a new request if all processes of a command that have not exited are idle.
func (c change) requestStacks(step *weirv1.Step) {
	if !slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool { return proc.IsLive(task) && task.Idle == nil }) {
		stacks.Request(step, c.index)
	}
}

// declareStall records a stall once all processes have responded. If the step has the setting "stall", the stall counts
// as the loss of the most suspicious process. All processes keep their resources until their agents have killed them.
func (c change) declareStall(run *weirv1.Run, step *weirv1.Step) error {
	live := slices.DeleteFunc(slices.Clone(step.Tasks), func(task *weirv1.Task) bool { return !proc.IsLive(task) })
	if slices.ContainsFunc(live, func(task *weirv1.Task) bool { return task.Idle.GetRequest() != task.StackRequest }) {
		return nil
	}
	groups := stacks.GroupsOf(live)
	for _, task := range live {
		task.StackRequest, task.Idle = 0, &weirv1.Idle{Request: task.StackRequest}
	}
	stalled := wording.Plain(wording.Stalled, "no metric, log line or checkpoint for "+stacks.FormatDuration(rules.Milliseconds(c.StallCheck(step).AfterMs)))
	note := stalled + "; " + stacks.Describe(groups)
	if exited := len(step.Tasks) - len(live); exited > 0 {
		note += fmt.Sprintf("; %d of %d processes have already exited", exited, len(step.Tasks))
	}
	if step.StallMs == 0 {
		c.addStepNote(run, step, weirv1.EventKind_EVENT_KIND_STALLED, note+"; to restart a stalled command, set 'stall'")
		return nil
	}
	c.addStepNote(run, step, weirv1.EventKind_EVENT_KIND_STALLED, note)
	o, err := c.FindTask(groups[0].Task.Id)
	if err != nil {
		return err
	}
	o.Task.Exit = &weirv1.Exit{Message: stalled}
	event := c.lostEvent(o)
	event.Step = step.Name
	err = c.applyRestartPolicy(o, event)
	o.Task.Preempted = step.Gang == nil // Without rounds, only this ends a running process and frees its slot.
	c.abortRound(step, o.ID)
	return err
}

// addStepNote records a fact about a step both as an event and among its notes.
func (c change) addStepNote(run *weirv1.Run, step *weirv1.Step, kind weirv1.EventKind, note string) {
	step.Notes = rules.KeepLast(append(step.Notes, note), stacks.MaxStepNotes)
	c.emit(run, &weirv1.Event{Kind: kind, Step: step.Name, Message: c.phrase(wording.StepNote, step.Name, note)})
}
