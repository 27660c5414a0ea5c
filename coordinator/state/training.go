package state

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// findTraining returns the run and step of a training job id, "<run>/<step>".
func (m *Machine) findTraining(id string) (*weirv1.Run, *weirv1.Step, error) {
	runID, stepName, _ := strings.Cut(id, "/")
	run := m.run(runID)
	step := findStep(run, stepName)
	if step == nil {
		return nil, nil, fmt.Errorf("%w: training %q", ErrNotFound, id)
	}
	return run, step, nil
}

// Training returns what a checkpoint of a training job must match: the number of partitions, which is 0 before the
// first assignment, and the numerics class.
func (m *Machine) Training(id string) (partitions uint32, numerics string) {
	run, step, err := m.findTraining(id)
	if err != nil {
		return 0, ""
	}
	return step.Assignment.GetPartitions(), run.Numerics
}

// CheckpointSettled reports whether a checkpoint no longer needs to be committed: it or a newer one is committed, the
// job has rolled back to a new lineage, or the job is no longer active.
func (m *Machine) CheckpointSettled(trainingID string, lineage uint32, version uint64) bool {
	_, step, err := m.findTraining(trainingID)
	if err != nil || !isActive(step) || step.Assignment.GetLineage() > lineage {
		return true
	}
	return step.Checkpoint != nil && step.Checkpoint.Version >= version
}

// commitCheckpoint records a checkpoint whose manifest is written, and drops the checkpoints that it makes obsolete. It
// ignores a checkpoint that is not the newest: that comes from a deposed leader, and the chunks that it shares with
// others may already be deleted.
func (c change) commitCheckpoint(checkpoint *weirv1.Checkpoint) error {
	run, step, err := c.findTraining(checkpoint.GetTraining())
	if err != nil {
		return err
	}
	if step.Checkpoint != nil && checkpoint.Version <= step.Checkpoint.Version {
		return nil
	}
	if c.Has(RuleDamage) && checkpoint.Lineage < step.Assignment.GetLineage() {
		return nil
	}
	losses := checkpoint.Losses
	checkpoint.CommittedAt, checkpoint.Losses = c.timestamp(), nil
	checkpoint.Best = checkpoint.Best && c.Has(RuleBest)
	if checkpoint.Best {
		for _, existing := range c.state.Checkpoints {
			existing.Best = existing.Best && existing.Training != checkpoint.Training
		}
	}
	c.state.Checkpoints = append(c.state.Checkpoints, checkpoint)
	c.dropCheckpoints(step, checkpoint.Training)
	c.state.Checkpoints = keepLast(c.state.Checkpoints, maxCheckpoints)
	return c.update(run, func() error {
		step.Checkpoint = proto.CloneOf(checkpoint)
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: step.Name, Version: checkpoint.Version,
			Message: c.phrase(wording.Checkpoint, step.Name, checkpoint.Version),
		})
		c.recordLosses(run, step, losses)
		if step.Assignment.GetShortSince() != nil { // The grace period for replacement servers may have expired.
			return c.assign(run, step)
		}
		return nil
	})
}

// dropDamaged permanently discards a corrupt checkpoint in favor of the previous one. A job that was restoring the
// corrupt checkpoint rolls back immediately.
func (c change) dropDamaged(damage *weirv1.CheckpointDamage) error {
	run, step, err := c.findTraining(damage.GetTraining())
	if err != nil {
		return err
	}
	isDamaged := func(c *weirv1.Checkpoint) bool { return c.GetManifest() == damage.Manifest }
	i := slices.IndexFunc(c.state.Checkpoints, isDamaged)
	if damage.Manifest == "" || i < 0 {
		return nil // Another server has already reported it.
	}
	version := c.state.Checkpoints[i].Version
	c.state.Checkpoints = slices.Delete(c.state.Checkpoints, i, i+1)
	if isDamaged(step.Checkpoint) {
		step.Checkpoint = nil
		if intact := cloneMatching(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training == damage.Training }); len(intact) > 0 {
			step.Checkpoint = proto.CloneOf(intact[len(intact)-1])
		}
	}
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: step.Name, Version: step.Checkpoint.GetVersion(),
			Message: c.phrase(wording.CheckpointCorrupt, version, step.Name, step.Checkpoint.GetVersion(), damage.Reason),
		})
		if isActive(step) && isDamaged(step.Assignment.GetRestore()) {
			return c.rollBack(run, step)
		}
		return nil
	})
}

// dropCheckpoints removes the checkpoints of a training job that are beyond its retention, except the best one and
// those that deployments need. The leader deletes their files later.
func (c change) dropCheckpoints(step *weirv1.Step, trainingID string) {
	var config struct {
		Keep int `json:"checkpoint_keep"`
	}
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil || config.Keep <= 0 {
		return
	}
	ofTraining := func(c *weirv1.Checkpoint) bool { return c.Training == trainingID }
	kept := KeepCheckpoints(cloneMatching(c.state.Checkpoints, ofTraining), config.Keep)
	served := c.servedCheckpoints(trainingID)
	if step.Stream != nil {
		maps.Copy(served, spacedVersions(cloneMatching(c.state.Checkpoints, ofTraining)))
	}
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool {
		return ofTraining(c) && c.Version < kept[0].Version && !c.Best && !served[c.Version]
	})
}

// KeepCheckpoints returns the checkpoints of a training job to retain: the newest keep, and all from the base of the
// newest on, because the next checkpoint may share chunks with them. checkpoints must be sorted by version and not
// empty.
func KeepCheckpoints(checkpoints []*weirv1.Checkpoint, keep int) []*weirv1.Checkpoint {
	base := checkpoints[len(checkpoints)-1].Base
	first := max(0, len(checkpoints)-keep)
	for first > 0 && checkpoints[first-1].Version >= base {
		first--
	}
	return checkpoints[first:]
}

// failTraining permanently fails a training job whose results cannot be trusted.
func (c change) failTraining(failure *weirv1.TrainingFailure) error {
	run, step, err := c.findTraining(failure.GetTraining())
	if err != nil {
		return err
	}
	return c.update(run, func() error { return c.failPermanently(run, step, failure.Message) })
}

// failPermanently fails a step without further attempts.
func (c change) failPermanently(run *weirv1.Run, step *weirv1.Step, message string) error {
	step.MaxAttempts = step.Attempt
	return workflow.FailStep(run, step.Name, &weirv1.Failure{Step: step.Name, Attempt: step.Attempt, Message: message}, c.now)
}

// RunIDs returns the ids of all runs in the state.
func (m *Machine) RunIDs() []string {
	ids := make([]string, len(m.state.Runs))
	for i, run := range m.state.Runs {
		ids[i] = run.Id
	}
	return ids
}
