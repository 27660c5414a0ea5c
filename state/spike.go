package state

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/training/spike"
	"github.com/weir-ml/weir/workflow/wording"
)

// NewSpikes returns the reported spikes that a task's job would record. After a rollback, a worker finds the same spikes again.
func (m *Machine) NewSpikes(taskID string, reported []*weirv1.Spike) (added []*weirv1.Spike) {
	o, err := m.FindTask(taskID)
	if err != nil || !o.IsCurrent() || o.Step == nil || !proc.IsTraining(o.Step) {
		return nil
	}
	for _, s := range reported {
		isSame := func(other *weirv1.Spike) bool { return other.Step == s.GetStep() }
		if len(o.Step.Spikes)+len(added) < spike.MaxPerJob && s != nil && !slices.ContainsFunc(o.Step.Spikes, isSame) && !slices.ContainsFunc(added, isSame) {
			added = append(added, s)
		}
	}
	return added
}

// recordSpikes adds the new spikes of a report to its training job, each with an event.
func (c change) recordSpikes(report *weirv1.SpikeReport) error {
	added := c.NewSpikes(report.GetTaskId(), report.GetSpikes())
	if len(added) == 0 {
		return nil
	}
	o, err := c.FindTask(report.TaskId)
	if err != nil {
		return err
	}
	run, step := o.Run, o.Step
	isOnlyJob := !slices.ContainsFunc(run.Steps, func(other *weirv1.Step) bool { return other != step && proc.IsTraining(other) })
	return c.update(run, func() error {
		for _, s := range added {
			step.Spikes = append(step.Spikes, s)
			message := c.phrase(wording.StepSpike, step.Name, s.Step, fmt.Sprintf("%.3g", s.Loss), fmt.Sprintf("%.3g", s.Usual))
			if s.Skipped {
				message = c.phrase(wording.StepSkipped, step.Name, s.Step)
			}
			if isOnlyJob {
				message += c.phrase(wording.SeeRecords, run.Number, s.Step)
			} else {
				message += c.phrase(wording.SeeStepRecords, run.Number, step.Name, s.Step)
			}
			if len(step.Spikes) == spike.MaxPerJob {
				message += c.phrase(wording.LastSpike)
			}
			c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_SPIKE, Step: step.Name, Version: s.Step, Message: message})
		}
		return nil
	})
}
