package state

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/retain"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// FindTraining returns the run and step of a training job id, "<run>/<step>".
func (m *Machine) FindTraining(id string) (*weirv1.Run, *weirv1.Step, error) {
	runID, stepName, _ := strings.Cut(id, "/")
	run := m.run(runID)
	step := proc.FindStep(run, stepName)
	if step == nil {
		return nil, nil, fmt.Errorf("%w: training %q", rules.ErrNotFound, id)
	}
	return run, step, nil
}

// commitCheckpoint records a checkpoint whose manifest is written, and drops the checkpoints that it makes obsolete. A
// checkpoint that is not the newest is ignored, because it comes from a deposed leader, and the chunks that it shares
// with other checkpoints may already be deleted.
func (c change) commitCheckpoint(checkpoint *weirv1.Checkpoint) error {
	run, step, err := c.FindTraining(checkpoint.GetTraining())
	if err != nil {
		return err
	}
	if step.Checkpoint != nil && checkpoint.Version <= step.Checkpoint.Version {
		return nil
	}
	if c.Has(rules.Damage) && checkpoint.Lineage < step.Assignment.GetLineage() {
		return nil
	}
	losses := checkpoint.Losses
	checkpoint.CommittedAt, checkpoint.Losses = c.timestamp(), nil
	checkpoint.Best = checkpoint.Best && c.Has(rules.Best)
	if checkpoint.Best {
		for _, existing := range c.state.Checkpoints {
			existing.Best = existing.Best && existing.Training != checkpoint.Training
		}
	}
	c.state.Checkpoints = append(c.state.Checkpoints, checkpoint)
	c.dropCheckpoints(step, checkpoint.Training)
	c.state.Checkpoints = rules.KeepLast(c.state.Checkpoints, maxCheckpoints)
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
// corrupt checkpoint rolls back immediately, and so does one that was about to output it.
func (c change) dropDamaged(damage *weirv1.CheckpointDamage) error {
	run, step, err := c.FindTraining(damage.GetTraining())
	if err != nil {
		return err
	}
	if damage.ReplayLineage != nil && c.Has(rules.ForkReplays) {
		return c.replayFork(run, step, damage)
	}
	isDamaged := func(c *weirv1.Checkpoint) bool { return c.GetManifest() == damage.Manifest }
	if run.Fork != nil && step.Checkpoint != nil && isDamaged(step.Checkpoint) && step.Checkpoint.Training != damage.Training {
		return c.dropInherited(run, step, damage.Reason)
	}
	i := slices.IndexFunc(c.state.Checkpoints, isDamaged)
	if damage.Manifest == "" || i < 0 {
		return nil // Another server has already reported it.
	}
	version := c.state.Checkpoints[i].Version
	c.state.Checkpoints = slices.Delete(c.state.Checkpoints, i, i+1)
	wasLatest := isDamaged(step.Checkpoint)
	if wasLatest {
		step.Checkpoint = nil
		if intact := rules.CloneMatching(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training == damage.Training }); len(intact) > 0 {
			step.Checkpoint = proto.CloneOf(intact[len(intact)-1])
		}
	}
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: step.Name, Version: step.Checkpoint.GetVersion(),
			Message: c.phrase(wording.CheckpointCorrupt, version, step.Name, step.Checkpoint.GetVersion(), damage.Reason),
		})
		mustRecompute := wasLatest && step.Assignment != nil && c.Has(rules.Chains)
		if proc.IsActive(step) && (isDamaged(step.Assignment.GetRestore()) || mustRecompute) {
			return c.rollBack(run, step)
		}
		return nil
	})
}

// dropCheckpoints removes the checkpoints of a training job that are beyond its retention, except the best one and
// those that deployments or forks need. The leader deletes their files later.
func (c change) dropCheckpoints(step *weirv1.Step, trainingID string) {
	var config struct {
		Keep    int  `json:"checkpoint_keep"`
		History bool `json:"checkpoint_history"`
	}
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil || config.Keep <= 0 {
		return
	}
	ofTraining := func(c *weirv1.Checkpoint) bool { return c.Training == trainingID }
	kept := retain.KeepCheckpoints(rules.CloneMatching(c.state.Checkpoints, ofTraining), config.Keep)
	served := c.servedCheckpoints(trainingID)
	maps.Copy(served, c.forkedCheckpoints(trainingID))
	if step.Stream != nil || config.History {
		maps.Copy(served, retain.SpacedVersions(rules.CloneMatching(c.state.Checkpoints, ofTraining)))
	}
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool {
		return ofTraining(c) && c.Version < kept[0].Version && !c.Best && !served[c.Version]
	})
}

// failTraining permanently fails a training job whose results cannot be trusted.
func (c change) failTraining(failure *weirv1.TrainingFailure) error {
	run, step, err := c.FindTraining(failure.GetTraining())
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

// scale changes the number of workers or servers of a training job. Processes that lose their slots stop. New ones are
// scheduled normally, and the old assignment stays in force until they join. Without replication, partitions cannot
// move, so changing the servers rolls the job back to its newest checkpoint.
func (c change) scale(scale *weirv1.RunScale) error {
	run := c.run(scale.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, scale.GetRunId())
	}
	step, err := gangplan.TrainingToScale(run, scale.Step)
	if err != nil {
		return err
	}
	topo, err := topology.Of(step)
	if err != nil {
		return err
	}
	if scale.MostWorkers > 0 && (scale.Workers == 0 || scale.MostWorkers < scale.Workers) {
		return fmt.Errorf("%w: worker range %d..%d: the minimum must be at least 1 and must not exceed the maximum",
			rules.ErrInvalid, scale.Workers, scale.MostWorkers)
	}
	if max(scale.Workers, scale.MostWorkers) > topo.NumUnits() || scale.Servers > topo.Partitions {
		return fmt.Errorf("%w: step %s can have at most %d workers (one per replica or replica shard) and at most %d parameter servers (one per partition)",
			rules.ErrInvalid, step.Name, topo.NumUnits(), topo.Partitions)
	}
	return c.update(run, func() error {
		topology.Separate(step)
		step.MayHost = false
		for _, group := range step.Groups {
			count, maxWorkers := scale.Workers, scale.MostWorkers
			if group.Role == weirv1.Role_ROLE_PS {
				count, maxWorkers = scale.Servers, 0
			}
			if count > 0 && c.Has(rules.EvenScaling) {
				group.Vacated = gangplan.VacatedAfter(step, group, max(count, maxWorkers))
			}
			if count > 0 {
				group.Count = count
			}
			if count > 0 && c.Has(rules.Preempt) {
				group.Most = maxWorkers
			}
		}
		c.releasePlaced(step)
		if err := c.startIfReady(run, step); err != nil {
			return err
		}
		return c.assign(run, step)
	})
}

// startIfReady starts a queued step once its gang is complete. A training job that may start below its minimum size
// starts once it has enough processes.
func (c change) startIfReady(run *weirv1.Run, step *weirv1.Step) error {
	if step.State != weirv1.StepState_STEP_STATE_QUEUED || (!proc.IsComplete(step) && !gangplan.CanStartShort(step)) {
		return nil
	}
	return workflow.StartStep(run, step.Name, c.now)
}
