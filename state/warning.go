package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/stacks"
	"github.com/weir-ml/weir/workflow/wording"
)

// maxWarningBytes bounds the message of a warning. Workers never send a longer message.
const maxWarningBytes = 4096

// NewWarnings returns the reported warnings that a task's training job would record. Each worker may report the same warnings.
func (m *Machine) NewWarnings(taskID string, reported []string) (added []string) {
	o, err := m.FindTask(taskID)
	if err != nil || !o.IsCurrent() || o.Step == nil || !proc.IsTraining(o.Step) {
		return nil
	}
	for _, message := range reported {
		fits := len(message) <= maxWarningBytes && len(o.Step.Notes)+len(added) < stacks.MaxStepNotes
		if fits && !slices.Contains(o.Step.Notes, message) && !slices.Contains(added, message) {
			added = append(added, message)
		}
	}
	return added
}

// recordWarnings adds the new warnings of a report to the notes of its training job, each with an event.
func (c change) recordWarnings(report *weirv1.WarningReport) error {
	added := c.NewWarnings(report.GetTaskId(), report.GetMessages())
	if len(added) == 0 {
		return nil
	}
	o, err := c.FindTask(report.TaskId)
	if err != nil {
		return err
	}
	return c.update(o.Run, func() error {
		for _, warning := range added {
			o.Step.Notes = append(o.Step.Notes, warning)
			c.emitWarning(o.Run, o.Step, warning)
		}
		return nil
	})
}

func (c change) emitWarning(run *weirv1.Run, step *weirv1.Step, warning string) {
	message := c.phrase(wording.StepWarning, step.Name, warning)
	c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_WARNING, Step: step.Name, Message: message})
}
