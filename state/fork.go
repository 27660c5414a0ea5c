package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
)

// A fork restores from a checkpoint of its parent until it has committed its own checkpoint. The two checkpoints share no
// chunks.

// forkedCheckpoints returns the versions of a training job's checkpoints that unfinished forks need.
func (m *Machine) forkedCheckpoints(trainingID string) map[uint64]bool {
	needed := make(map[uint64]bool)
	for _, run := range m.state.Runs {
		if run.Fork == nil || workflow.RunEnded(run.State) {
			continue
		}
		step := proc.FindStep(run, run.Fork.Step)
		for _, c := range []*weirv1.Checkpoint{step.GetCheckpoint(), run.Fork.Best, proc.InheritedByCommand(run, step)} {
			if c.GetTraining() == trainingID {
				needed[c.Version] = true
			}
		}
	}
	return needed
}

// dropInherited makes a fork start at step 0, because the checkpoint of its parent is corrupt or gone. This does not
// change the result of training.
func (c change) dropInherited(run *weirv1.Run, step *weirv1.Step, reason string) error {
	version := step.Checkpoint.Version
	step.Checkpoint = nil
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: step.Name, Message: c.phrase(wording.CheckpointCorrupt, version, step.Name, uint64(0), reason),
		})
		if proc.IsActive(step) {
			return c.rollBack(run, step)
		}
		return nil
	})
}

// replayFork rolls a fork back to step 0, because its parent did not keep the model that is the fork's best. It ignores a
// request from an earlier lineage, because the sender has since received a new assignment.
func (c change) replayFork(run *weirv1.Run, step *weirv1.Step, request *weirv1.CheckpointDamage) error {
	isCurrent := proc.IsActive(step) && step.Assignment != nil && step.Assignment.Lineage == request.GetReplayLineage()
	if !isCurrent || run.Fork.GetStep() != step.Name {
		return nil
	}
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training == request.Training })
	return c.update(run, func() error {
		step.Checkpoint = nil
		run.Fork.Checkpoint, run.Fork.Best = nil, nil
		c.emitStep(run, step, c.phrase(wording.StepNote, step.Name, request.Reason))
		return c.rollBack(run, step)
	})
}
