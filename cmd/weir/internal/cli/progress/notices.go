package progress

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// Notice is an event that a user who waits for a run needs to know about.
type Notice struct {
	Event *weirv1.Event
	Text  string
	// Recovery is true if the notice reports the recovery from the faults before it.
	Recovery bool
}

// Notices selects the faults, recoveries, stragglers, preemptions and warnings among the events of a run, oldest first.
// It omits routine scheduling, and the state changes that the run and its steps show anyway.
func Notices(run *weirv1.Run) []Notice {
	histories := make(map[string]*stepHistory)
	for _, step := range run.GetSteps() {
		histories[step.GetName()] = &stepHistory{step: step}
	}
	var notices []Notice
	for i, event := range run.GetEvents() {
		notice := Notice{Event: event, Text: strings.TrimPrefix(event.GetMessage(), event.GetStep()+" ")}
		h := histories[event.GetStep()]
		if h == nil {
			h = new(stepHistory)
		}
		keep := false
		switch event.GetKind() {
		case weirv1.EventKind_EVENT_KIND_RUN:
			// A retried run also has end events from its earlier attempts. Each directly follows the end of a step.
			keep = !isStartOrEnd(run, event) && (i == 0 || run.GetEvents()[i-1].GetIndex() != event.GetIndex())
		case weirv1.EventKind_EVENT_KIND_STEP:
			keep = workflow.TraitsOf(h.step.GetOperator()).Trains && precedesStateChange(event, run.GetEvents()[i+1:])
		case weirv1.EventKind_EVENT_KIND_TASK_LOST:
			keep, h.lost = true, append(h.lost, parseTask(event.GetTaskId()))
			h.hasRaised = event.GetExit().GetException() != ""
			h.hasTrained = h.hasTrained || event.GetVersion() > 0
		case weirv1.EventKind_EVENT_KIND_TASK_LATE:
			keep = true
			h.onLate(parseTask(event.GetTaskId()))
		case weirv1.EventKind_EVENT_KIND_TASK_STARTED:
			notice.Text, notice.Recovery = h.onStarted(event)
			if notice.Recovery && h.hasRaised { // The script will probably raise it again.
				keep, notice.Text, notice.Recovery = true, "restarted after an exception of the script", false
			}
		case weirv1.EventKind_EVENT_KIND_ASSIGNED:
			notice.Text, notice.Recovery = h.onAssigned(event)
		case weirv1.EventKind_EVENT_KIND_CHECKPOINT: // A damaged checkpoint makes the job fall back to an older one.
			keep, h.checkpoint = h.checkpoint > 0 && event.GetVersion() <= h.checkpoint, event.GetVersion()
		default:
			keep = true
		}
		if keep || notice.Recovery {
			notices = append(notices, notice)
		}
	}
	return notices
}

func isStartOrEnd(run *weirv1.Run, event *weirv1.Event) bool {
	at := event.GetTime().AsTime()
	return (run.GetStartedAt() != nil && at.Equal(run.GetStartedAt().AsTime())) ||
		(run.GetEndedAt() != nil && at.Equal(run.GetEndedAt().AsTime()))
}

// precedesStateChange reports whether a step event is followed, in the same log entry, by another event of the same kind
// for that step. The last such event is the state change. Earlier events are warnings, for example that a checkpoint was
// discarded because the settings changed.
func precedesStateChange(event *weirv1.Event, later []*weirv1.Event) bool {
	for _, next := range later {
		if next.GetIndex() != event.GetIndex() {
			break
		}
		if next.GetKind() == event.GetKind() && next.GetStep() == event.GetStep() {
			return true
		}
	}
	return false
}

// stepHistory is the fault and checkpoint history of one step, accumulated from its events.
type stepHistory struct {
	step *weirv1.Step
	// lost lists the tasks that failed since the last recovery.
	lost []task
	// late lists the unresponsive tasks, and newlyLate lists the tasks that have become unresponsive since the last assignment.
	late, newlyLate []task
	// checkpoint is the training step of the newest checkpoint, and restoredStep is the training step from which the job
	// last resumed.
	checkpoint, restoredStep uint64
	// hasTrained is set once a task has failed after the first training step.
	hasTrained bool
	// hasRaised is set if the latest failure was an exception of a reproducible script.
	hasRaised bool
}

type task struct {
	attempt, role, index string
	incarnation          uint64
}

func parseTask(id string) task {
	parts := strings.Split(id, "/") // run, step, attempt, role, index, incarnation
	if len(parts) != 6 {
		return task{}
	}
	incarnation, _ := strconv.ParseUint(parts[5], 10, 64) // The coordinator writes only numbers.
	return task{parts[2], parts[3], parts[4], incarnation}
}

// onStarted reports a recovery if a task replaces a lost one. A training job recovers with its next assignment instead.
func (h *stepHistory) onStarted(event *weirv1.Event) (text string, recovered bool) {
	started := parseTask(event.GetTaskId())
	if h.step.GetGang() != nil { // A gang restarts as a whole, in a new incarnation, and possibly without the lost rank.
		before := len(h.lost)
		h.lost = slices.DeleteFunc(h.lost, func(lost task) bool { return lost.attempt == started.attempt && lost.incarnation < started.incarnation })
		return "recovered: restarted all processes", len(h.lost) < before
	}
	for i, lost := range h.lost {
		sameSlot := lost.attempt == started.attempt && lost.role == started.role && lost.index == started.index
		if sameSlot && !workflow.TraitsOf(h.step.GetOperator()).Trains {
			h.lost = append(h.lost[:i], h.lost[i+1:]...)
			return fmt.Sprintf("recovered: restarted %s %s", lost.role, lost.index), true
		}
	}
	return "", false
}

// onLate records that a task became unresponsive, or responds again. Both events have the same kind, and they alternate.
func (h *stepHistory) onLate(t task) {
	if !slices.Contains(h.late, t) {
		h.late = append(h.late, t)
		h.newlyLate = append(h.newlyLate, t)
		return
	}
	isSame := func(other task) bool { return other == t }
	h.late = slices.DeleteFunc(h.late, isSame)
	h.newlyLate = slices.DeleteFunc(h.newlyLate, isSame)
}

// onAssigned reports a recovery if an assignment is the first one after a failure, or a rollback after a task became
// unresponsive.
func (h *stepHistory) onAssigned(event *weirv1.Event) (text string, recovered bool) {
	lost, rolledBack := h.lost, event.GetVersion() != h.restoredStep
	h.lost, h.restoredStep = nil, event.GetVersion()
	faulty := slices.Concat(lost, h.newlyLate)
	h.newlyLate = nil
	a := h.step.GetAssignment()
	for _, task := range faulty { // Without backup copies, the partitions of a failed server are lost.
		isServer := task.role == "ps" || h.step.GetHosting() != nil
		rolledBack = rolledBack || (isServer && a.GetCopiesWanted() <= 1 && a.GetLineage() > 1)
	}
	switch {
	case len(faulty) == 0, len(lost) == 0 && !rolledBack:
		return "", false
	case !rolledBack && !h.hasTrained && event.GetVersion() == 0:
		return "waiting for the first training step", true
	case !rolledBack:
		return "recovered: training continues", true
	case event.GetVersion() == 0:
		return "recovered: restarted from step 0 (no checkpoint to resume from)", true
	}
	return fmt.Sprintf("recovered: resumed from the checkpoint at step %d", event.GetVersion()), true
}

// Result summarizes the main outputs of a built-in step that has succeeded. It returns "" for other steps.
func Result(step *weirv1.Step) string {
	outputs := step.GetOutputs()
	operator := workflow.OperatorNamed(step.GetOperator())
	if operator == nil {
		return ""
	}
	var parts []string
	phrases := operator.Summary
	if operator.Trains && outputs["rounds"] != "" {
		phrases = []string{"{rounds} rounds", "loss {loss}", "best model at round {best}"}
	}
	for _, phrase := range phrases {
		before, rest, _ := strings.Cut(phrase, "{")
		name, after, _ := strings.Cut(rest, "}")
		if value := outputs[name]; value != "" && !strings.ContainsAny(value[:1], "{[") {
			parts = append(parts, before+strings.Trim(Round(value), `"`)+after)
		}
	}
	if operator.Exports {
		var model struct {
			Name    string
			Version uint64
		}
		if json.Unmarshal([]byte(outputs["model"]), &model) == nil && model.Version > 0 {
			parts = append(parts, fmt.Sprintf("model %s@%d", model.Name, model.Version))
		}
	}
	return strings.Join(parts, "  ")
}
