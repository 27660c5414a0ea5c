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

// The operator "replicate" has a script that brings optimizer and length of the training, too.

// KeyOfLoop is Key for that operator.
func KeyOfLoop(spec *weirv1.TaskSpec) (string, error) {
	config, err := decodeLoop(spec)
	if err != nil {
		return "", err
	}
	return Key(spec.GetTaskId(), []any{config.Command, config.Environment, config.Replicas, spec.GetFolder().GetCode().GetDigest(), spec.GetSeed()})
}

// Loop returns the settings of the training that scripts make together. The error is blob.ErrNotFound if none of them has described it yet.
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

// Training returns the settings of the training that a script has described.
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
