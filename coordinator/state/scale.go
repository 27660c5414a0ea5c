package state

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// scale changes the number of workers or servers of a training job. Processes that lose their slots stop. New ones are
// scheduled normally, and the old assignment stays in force until they join. Without replication, partitions cannot
// move, so changing the servers rolls the job back to its newest checkpoint.
func (c change) scale(scale *weirv1.RunScale) error {
	run := c.run(scale.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", ErrNotFound, scale.GetRunId())
	}
	step, err := trainingToScale(run, scale.Step)
	if err != nil {
		return err
	}
	topo, err := topologyOf(step)
	if err != nil {
		return err
	}
	if scale.MostWorkers > 0 && (scale.Workers == 0 || scale.MostWorkers < scale.Workers) {
		return fmt.Errorf("%w: worker range %d..%d: the minimum must be at least 1 and must not exceed the maximum", ErrInvalid, scale.Workers, scale.MostWorkers)
	}
	if max(scale.Workers, scale.MostWorkers) > topo.numUnits() || scale.Servers > topo.Partitions {
		return fmt.Errorf("%w: step %s can have at most %d workers (one per replica or replica shard) and at most %d parameter servers (one per partition)",
			ErrInvalid, step.Name, topo.numUnits(), topo.Partitions)
	}
	return c.update(run, func() error {
		for _, group := range step.Groups {
			count, maxWorkers := scale.Workers, scale.MostWorkers
			if group.Role == weirv1.Role_ROLE_PS {
				count, maxWorkers = scale.Servers, 0
			}
			if count > 0 {
				group.Count = count
			}
			if count > 0 && c.Has(RulePreempt) {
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

// trainingToScale returns the named unfinished training job of a run, or the only one if name is empty.
func trainingToScale(run *weirv1.Run, name string) (*weirv1.Step, error) {
	var found *weirv1.Step
	for _, step := range run.Steps {
		if !isTraining(step) || workflow.StepEnded(step.State) || name != "" && step.Name != name {
			continue
		}
		if found != nil {
			return nil, fmt.Errorf("%w: run %d has several training jobs; specify the step to scale", ErrInvalid, run.Number)
		}
		found = step
	}
	switch {
	case found != nil:
		return found, nil
	case run.EndedAt != nil:
		return nil, fmt.Errorf("%w: run %d has already finished", ErrInvalid, run.Number)
	case name == "":
		return nil, fmt.Errorf("%w: run %d has no unfinished training job to scale", ErrInvalid, run.Number)
	}
	return nil, fmt.Errorf("%w: run %d has no unfinished training job %s to scale", ErrInvalid, run.Number, name)
}

// startIfReady starts a queued step once its gang is complete, or large enough for a training job that may start short.
func (c change) startIfReady(run *weirv1.Run, step *weirv1.Step) error {
	if step.State != weirv1.StepState_STEP_STATE_QUEUED || !isComplete(step) && !canStartShort(step) {
		return nil
	}
	return workflow.StartStep(run, step.Name, c.now)
}

// isCurrentSlot reports whether id refers to a slot of the step's current attempt, round and size.
func isCurrentSlot(step *weirv1.Step, id TaskID) bool {
	for _, group := range step.Groups {
		if group.Role == id.Role {
			return id.Attempt == step.Attempt && id.Index < numSlots(group) && id.Incarnation >= roundOf(step)
		}
	}
	return false
}
