package workflows

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// checkRetriedShards applies checkShards to the steps that a retry changes. before holds the run's compiled steps.
func (c *call) checkRetriedShards(ctx context.Context, run *weirv1.Run, before []*weirv1.Step, retry *weirv1.RunRetry) error {
	for _, name := range retry.Changed {
		upstream := workflow.Upstream(retry.Steps, name)
		if slices.ContainsFunc(retry.Changed, func(other string) bool { return upstream[other] }) {
			continue // Other data may yield another model.
		}
		settings := func(steps []*weirv1.Step) string { return runview.Step(&weirv1.Run{Steps: steps}, name).GetConfig() }
		if err := c.checkShards(ctx, run, runview.Step(run, name), settings(before), settings(retry.Steps)); err != nil {
			return fmt.Errorf("step %s: %w", name, err)
		}
	}
	return nil
}

// checkShards refuses to give a pipeline more shards than its module has stages. The compiler cannot count them without
// running the module, but a job that has started has stored them. before and after are the step's compiled settings.
// If the stages are unknown, the workers check the number.
func (c *call) checkShards(ctx context.Context, run *weirv1.Run, step *weirv1.Step, before, after string) error {
	var old, next struct {
		Model    json.RawMessage `json:"model"`
		Parallel model.Parallel  `json:"model_parallel"`
	}
	isKnown := json.Unmarshal([]byte(before), &old) == nil && json.Unmarshal([]byte(after), &next) == nil
	if step == nil || !isKnown || !bytes.Equal(old.Model, next.Model) || next.Parallel.Shards <= old.Parallel.Shards {
		return nil
	}
	bundle, m := c.storedModel(ctx, run, step)
	if m == nil || !bundle.Spec.Program.IsPipeline() {
		return nil
	}
	if _, err := m.Divide(next.Parallel, bundle.Spec); err != nil {
		return fmt.Errorf("model_parallel.shards: %s", strings.TrimPrefix(err.Error(), "model: "))
	}
	return nil
}

// storedModel returns the model of a training step without its parameters, or nil if it cannot be read.
func (c *call) storedModel(ctx context.Context, run *weirv1.Run, step *weirv1.Step) (*model.Bundle, *model.Model) {
	origin, job := c.originOf(ctx, run, step)
	if origin == nil || job.GetCheckpointConfig() != "" { // The job may have stored the model of other settings.
		return nil, nil
	}
	dir := model.TrainingFolder(origin.Number, job.GetName(), max(job.GetAssignment().GetLineage(), job.GetCheckpoint().GetLineage()))
	description, err := c.Blobs().Get(ctx, path.Join(dir, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, nil
	}
	bundle, m, err := model.UnmarshalDescription(description)
	if err != nil {
		return nil, nil
	}
	return bundle, m
}
