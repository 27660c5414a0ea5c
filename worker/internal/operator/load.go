package operator

import (
	"context"
	"fmt"
	"path"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/internal/model/program"
	"github.com/weir-ml/weir/model"
)

// readTrained loads a trained model with its parameters, embedding rows and ONNX graph, and verifies its digest.
func readTrained(ctx context.Context, step Step, t model.Trained) (*model.Bundle, *model.Model, error) {
	if t.Prefix != "" {
		return readExported(ctx, step, t)
	}
	m, err := model.New(t.Spec, t.Schema)
	if err != nil {
		return nil, nil, Permanent(err)
	}
	manifest, err := checkpoint.Read(ctx, step.Store, t.Checkpoint)
	if err != nil {
		return nil, nil, CheckpointError(err)
	}
	bundle := &model.Bundle{Digest: t.Digest, Spec: t.Spec, Schema: t.Schema, Parallel: t.Parallel}
	if err := reader.Read(ctx, step.Store, manifest, bundle, m); err != nil {
		return nil, nil, CheckpointError(err)
	}
	return bundle, m, CheckpointError(reader.Network(ctx, step.Store, "", bundle, m))
}

// readExported is readTrained for an exported model.
func readExported(ctx context.Context, step Step, t model.Trained) (*model.Bundle, *model.Model, error) {
	description, err := step.Store.Get(ctx, path.Join(t.Prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, nil, CheckpointError(err)
	}
	weights, err := step.Store.Get(ctx, path.Join(t.Prefix, model.WeightsFile), model.MaxWeightsBytes)
	if err != nil {
		return nil, nil, CheckpointError(err)
	}
	bundle, m, err := model.UnmarshalBundle(description, weights)
	if err != nil {
		return nil, nil, Permanent(fmt.Errorf("read %s: %w", t.Prefix, err))
	}
	if bundle.Digest != t.Digest {
		return nil, nil, Permanent(fmt.Errorf("%s: model digest mismatch: expected %.12s… (from the export), got %.12s…", t.Prefix, t.Digest, bundle.Digest))
	}
	return bundle, m, CheckpointError(reader.Network(ctx, step.Store, t.Prefix, bundle, m))
}

// frameworkBytes is the memory that PyTorch uses before it computes anything.
const frameworkBytes = 500 << 20

// startProgram starts the program of a model that has no ONNX graph, and installs it as b.Network until stop is called.
// It does nothing for other models.
func startProgram(ctx context.Context, step Step, b *model.Bundle) (stop func(), err error) {
	p := b.Spec.Program
	if p == nil || b.Network != nil {
		return func() {}, nil
	}
	why := fmt.Sprintf("predictions must run %s, because the model has no ONNX graph: %s", p.Title(), p.Layout.WhyNoNetwork())
	if limit := step.Spec.GetResources().GetMemoryBytes(); p.Class != "" && limit > 0 && limit < frameworkBytes {
		return nil, Permanent(fmt.Errorf("%s; PyTorch needs more memory than this step has, so set resources: {memory: 1GiB}", why))
	}
	running, err := program.NewRunner(ctx, b, nil)
	if err != nil {
		return nil, ProgramError(err)
	}
	b.Network = running
	return func() { _ = running.Close() }, nil // No prediction is pending.
}
