package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// FromWorkflow returns the training steps of a workflow that depend only on its input data. It runs the split steps in
// this process.
func FromWorkflow(ctx context.Context, w *workflow.Workflow, files []*weirv1.InputFile) ([]Workload, error) {
	run := &weirv1.Run{Steps: w.Steps(), Files: files, Seed: w.Seed, State: weirv1.RunState_RUN_STATE_PENDING}
	var workloads []Workload
	for {
		workflow.Proceed(run, time.Now())
		step := queuedStep(run)
		if step == nil {
			break
		}
		switch traits := workflow.TraitsOf(step.GetOperator()); {
		case traits.Splits:
			if err := split(ctx, run, step); err != nil {
				return nil, err
			}
		case traits.BuiltInLoop():
			workload := Workload{Name: w.Name + "/" + step.GetName(), Seed: w.Seed}
			if err := json.Unmarshal([]byte(step.GetConfig()), &workload.Config); err != nil {
				return nil, fmt.Errorf("settings of step %s: %w", step.GetName(), err)
			}
			workloads = append(workloads, workload)
			step.State = weirv1.StepState_STEP_STATE_RUNNING
		default:
			step.State = weirv1.StepState_STEP_STATE_RUNNING // never completes, so its dependents stay blocked
		}
	}
	if len(workloads) == 0 {
		return nil, fmt.Errorf("workflow %s: nothing to benchmark; expected a 'train' step that depends only on its input data", w.Name)
	}
	return workloads, nil
}

func queuedStep(run *weirv1.Run) *weirv1.Step {
	for _, step := range run.GetSteps() {
		if step.GetState() == weirv1.StepState_STEP_STATE_QUEUED {
			return step
		}
	}
	return nil
}

// split runs a split step in this process, as a worker would.
func split(ctx context.Context, run *weirv1.Run, step *weirv1.Step) error {
	spec := &weirv1.TaskSpec{Operator: "split", Config: step.GetConfig(), Seed: run.GetSeed(), Files: run.GetFiles()}
	outputs, err := worker.Split(ctx, worker.Step{Spec: spec, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	step.Outputs = make(map[string]string, len(outputs))
	for name, value := range outputs {
		encoded, encodeErr := json.Marshal(value)
		err = errors.Join(err, encodeErr)
		step.Outputs[name] = string(encoded)
	}
	step.State = weirv1.StepState_STEP_STATE_SUCCEEDED
	return err
}
