package modelspec

import (
	"context"
	"encoding/json"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// In a replicate step, the script also defines the optimizer and the length of training.

// KeyOfLoop returns the Key for a replicate step.
func KeyOfLoop(spec *weirv1.TaskSpec) (string, error) {
	config, err := decodeLoop(spec)
	if err != nil {
		return "", err
	}
	return Key(spec.GetTaskId(), []any{config.Command, config.Environment, config.Replicas, spec.GetFolder().GetCode().GetDigest(), spec.GetSeed()})
}

// Loop returns the training settings of a replicate step, or blob.ErrNotFound if no replica has reported them yet.
func Loop(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec) (workflow.TrainConfig, error) {
	key, err := KeyOfLoop(spec)
	if err != nil {
		return workflow.TrainConfig{}, err
	}
	d, err := Read(ctx, store, key)
	if err != nil {
		return workflow.TrainConfig{}, err
	}
	return d.Training(spec)
}

// Training combines the step's settings with those that its script reported.
func (d Description) Training(spec *weirv1.TaskSpec) (workflow.TrainConfig, error) {
	config, err := decodeLoop(spec)
	if err != nil {
		return workflow.TrainConfig{}, err
	}
	var l workflow.Loop
	if err := json.Unmarshal(d.Loop, &l); err != nil {
		return workflow.TrainConfig{}, fmt.Errorf("the script's training settings: %w", err)
	}
	return config.Training(l, &d.Layout, edition.Edition(spec.GetEdition()))
}

func decodeLoop(spec *weirv1.TaskSpec) (config workflow.ReplicateConfig, err error) {
	if err := json.Unmarshal([]byte(spec.GetConfig()), &config); err != nil {
		return config, fmt.Errorf("script settings: %w", err)
	}
	return config, nil
}
