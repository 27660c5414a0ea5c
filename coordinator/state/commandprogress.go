package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"google.golang.org/protobuf/proto"
)

// maxUnprovenRestarts is the number of failures after which changed content no longer counts as progress. A command
// that saves a timestamp before it crashes would otherwise restart forever.
const maxUnprovenRestarts = 100

func commandProgressOf(step *weirv1.Step) *weirv1.CommandProgress {
	if step.CommandProgress == nil {
		step.CommandProgress = new(weirv1.CommandProgress)
	}
	return step.CommandProgress
}

// recordProgress updates a command's progress for a checkpoint that is about to be recorded (CK4).
func (c change) recordProgress(o taskRef, saved *weirv1.Checkpoint) {
	if !c.Has(RuleCommandProgress) {
		return
	}
	p := commandProgressOf(o.step)
	advanced := false
	if saved.CommittedStep == nil {
		isSame := func(known *weirv1.Checkpoint) bool { // The state of an empty file is its name.
			return known.ModelDigest == saved.ModelDigest && (saved.RawBytes > 0 || known.File == saved.File)
		}
		advanced = p.Failures < maxUnprovenRestarts && !slices.ContainsFunc(c.checkpointsFor(saved.Training), isSame)
	} else if p.FurthestStep == nil || *saved.CommittedStep > *p.FurthestStep {
		advanced, p.FurthestStep = true, proto.Uint64(*saved.CommittedStep)
	}
	if !o.isCurrent() {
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

// endStart accounts for the loss that ends a start of a command. It resets the restart count if the command has
// progressed, and selects the checkpoint for the next start (CK3, CK4).
func (c change) endStart(o taskRef, blameless bool) {
	if !c.Has(RuleCommandProgress) || o.id.Role != weirv1.Role_ROLE_COMMAND {
		return
	}
	step, p := o.step, commandProgressOf(o.step)
	hasSaved := p.Saved
	if p.Saved = false; blameless {
		return
	}
	p.Failures++
	if p.ResetTo != nil {
		step.Restarts, p.ResetTo = min(step.Restarts, *p.ResetTo), nil
	}
	newest := step.Checkpoint
	if hasSaved || p.Skipped > 0 || !newest.GetShared() || newest.CommittedStep != nil || o.task.Exit.GetWithNode() {
		p.Skipped = 0
		return
	}
	p.Skipped = newest.Version
	c.emit(o.run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: step.Name, Version: newest.Version,
		Message: c.phrase(wording.CheckpointSkip, step.Name, newest.Version),
	})
}
