package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"google.golang.org/protobuf/proto"
)

// maxCommandCheckpoints is how many checkpoints of a command are retained: the newest, and a fallback in case it is
// unreadable.
const maxCommandCheckpoints = 2

// recordCommandCheckpoint records the newest checkpoint of a command. It is idempotent.
func (c change) recordCommandCheckpoint(o taskRef, saved *weirv1.Checkpoint) {
	if !isNewCheckpoint(o, saved) || !c.Has(RuleSaved) {
		return
	}
	saved = proto.CloneOf(saved)
	saved.Training, saved.CommittedAt = o.run.Id+"/"+o.step.Name, c.timestamp()
	c.recordProgress(o, saved)
	c.state.Checkpoints = append(c.state.Checkpoints, saved)
	if known := c.checkpointsFor(saved.Training); len(known) > maxCommandCheckpoints {
		oldest := known[len(known)-maxCommandCheckpoints].Version
		c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(other *weirv1.Checkpoint) bool {
			return other.Training == saved.Training && other.Version < oldest
		})
	}
	c.state.Checkpoints = keepLast(c.state.Checkpoints, maxCheckpoints)
	o.step.Checkpoint = proto.CloneOf(saved)
	c.touch(o.run)
	message := c.phrase(wording.CommandSaved, o.step.Name, saved.Version)
	if saved.CommittedStep != nil {
		message = c.phrase(wording.CommandCommit, o.step.Name, *saved.CommittedStep, saved.Version)
	}
	c.emit(o.run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: o.step.Name, Version: saved.Version, Message: message})
}

// isNewCheckpoint reports whether a task reports a checkpoint that the state does not have. A checkpoint saved during
// shutdown counts even if the step has already ended, because the next process starts only after this one has exited.
func isNewCheckpoint(o taskRef, saved *weirv1.Checkpoint) bool {
	return saved.GetFile() != "" && o.id.Role == weirv1.Role_ROLE_COMMAND && isLive(o.task) && saved.Version > o.step.Checkpoint.GetVersion()
}

// checkpointsFor returns the checkpoints of a step, oldest first. They are shared with the state.
func (m *Machine) checkpointsFor(trainingID string) (found []*weirv1.Checkpoint) {
	for _, checkpoint := range m.state.Checkpoints {
		if checkpoint.Training == trainingID {
			found = append(found, checkpoint)
		}
	}
	return found
}

// resetRestarts resets the restart count of a command that has saved a newer checkpoint than ever before. Otherwise a
// command that runs for weeks would fail from occasional losses. Under RuleCommandProgress, endStart does this.
func (c change) resetRestarts(step *weirv1.Step) {
	if version := step.Checkpoint.GetVersion(); c.Has(RuleSaved) && !c.Has(RuleCommandProgress) && !isTraining(step) && version > step.Furthest {
		step.Furthest, step.Restarts = version, 0
	}
}
