package state

import (
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/retain"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// maxCommandCheckpoints is how many checkpoints of a command are retained: the newest, and a fallback in case it is
// unreadable.
const maxCommandCheckpoints = 2

// recordCommandCheckpoint records the newest checkpoint of a command. It is idempotent.
func (c change) recordCommandCheckpoint(o proc.Ref, saved *weirv1.Checkpoint) {
	if proc.IsAbandoned(o) {
		c.discardLateCheckpoint(o, saved)
		return
	}
	if !proc.IsNewCheckpoint(o, saved) || !c.Has(rules.Saved) {
		return
	}
	saved = proto.CloneOf(saved)
	saved.Training = o.Run.Id + "/" + o.Step.Name
	saved.CommittedAt = c.timestamp()
	c.recordProgress(o, saved)
	c.state.Checkpoints = append(c.state.Checkpoints, saved)
	if known := c.CheckpointsFor(saved.Training); len(known) > maxCommandCheckpoints {
		oldest := known[len(known)-maxCommandCheckpoints].Version
		var history map[uint64]bool // A fork can start from these.
		if o.Step.Reproducible {
			history = retain.SpacedVersions(known)
			maps.Copy(history, c.forkedCheckpoints(saved.Training))
		}
		c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(other *weirv1.Checkpoint) bool {
			return other.Training == saved.Training && other.Version < oldest && !history[other.Version]
		})
	}
	c.state.Checkpoints = rules.KeepLast(c.state.Checkpoints, maxCheckpoints)
	o.Step.Checkpoint = proto.CloneOf(saved)
	c.touch(o.Run)
	message := c.phrase(wording.CommandSaved, o.Step.Name, saved.Version)
	if saved.CommittedStep != nil {
		message = c.phrase(wording.CommandCommit, o.Step.Name, *saved.CommittedStep, saved.Version)
	}
	c.emit(o.Run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: o.Step.Name, Version: saved.Version, Message: message})
}

// CheckpointsFor returns the checkpoints of a step, oldest first. They are shared with the state.
func (m *Machine) CheckpointsFor(trainingID string) (found []*weirv1.Checkpoint) {
	for _, checkpoint := range m.state.Checkpoints {
		if checkpoint.Training == trainingID {
			found = append(found, checkpoint)
		}
	}
	return found
}

// resetRestarts resets the restart count of a command that has saved a newer checkpoint than ever before. Otherwise a
// command that runs for weeks would fail from occasional losses. Under rules.CommandProgress, endStart does this.
func (c change) resetRestarts(step *weirv1.Step) {
	if version := step.Checkpoint.GetVersion(); c.Has(rules.Saved) && !c.Has(rules.CommandProgress) && !proc.IsTraining(step) && version > step.Furthest {
		step.Furthest, step.Restarts = version, 0
	}
}

// maxUnprovenRestarts is the number of failures after which changed content no longer counts as progress. A command
// that saves a timestamp before it crashes would otherwise restart forever.
const maxUnprovenRestarts = 100

// recordProgress updates a command's progress for a checkpoint that is about to be recorded (CK4).
func (c change) recordProgress(o proc.Ref, saved *weirv1.Checkpoint) {
	if !c.Has(rules.CommandProgress) {
		return
	}
	p := proc.CommandProgressOf(o.Step)
	advanced := false
	if saved.CommittedStep == nil {
		isSame := func(known *weirv1.Checkpoint) bool { // For an empty file, only the name carries state.
			return known.ModelDigest == saved.ModelDigest && (saved.RawBytes > 0 || known.File == saved.File)
		}
		advanced = p.Failures < maxUnprovenRestarts && !slices.ContainsFunc(c.CheckpointsFor(saved.Training), isSame)
	} else if p.FurthestStep == nil || *saved.CommittedStep > *p.FurthestStep {
		advanced, p.FurthestStep = true, new(*saved.CommittedStep)
	}
	if !o.IsCurrent() {
		// The process saved while it was being stopped. The failure that stopped it still counts.
		if advanced && p.ResetTo == nil {
			p.ResetTo = proto.Uint32(1)
		}
		return
	}
	if advanced {
		p.ResetTo = proto.Uint32(0)
	}
	// The command works without the skipped checkpoint, which must not become the next fallback.
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(known *weirv1.Checkpoint) bool {
		return known.Training == saved.Training && known.Version == p.Skipped
	})
	p.Saved, p.Skipped = true, 0
}

// endStart accounts for the process loss that ends the current execution of a command. It resets the restart count if the
// command has progressed, and selects the checkpoint for the next start (CK3, CK4).
func (c change) endStart(o proc.Ref, blameless bool) {
	if !c.Has(rules.CommandProgress) || o.ID.Role != weirv1.Role_ROLE_COMMAND {
		return
	}
	step, p := o.Step, proc.CommandProgressOf(o.Step)
	hasSaved := p.Saved
	p.Saved = false
	if blameless {
		return
	}
	p.Failures++
	if p.ResetTo != nil {
		step.Restarts, p.ResetTo = min(step.Restarts, *p.ResetTo), nil
	}
	newest := step.Checkpoint
	if hasSaved || p.Skipped > 0 || !newest.GetShared() || newest.CommittedStep != nil || o.Task.Exit.GetWithNode() {
		p.Skipped = 0
		return
	}
	p.Skipped = newest.Version
	c.emit(o.Run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: step.Name, Version: newest.Version,
		Message: c.phrase(wording.CheckpointSkip, step.Name, newest.Version),
	})
}
