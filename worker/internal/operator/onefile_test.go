package operator

import (
	"context"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/model"
)

// ExportInOneFile exports a model with all its rows in memory, however many they are. It is the reference for streamed tables.
func ExportInOneFile(ctx context.Context, step Step, t model.Trained) (prefix string, baseline any, err error) {
	m, err := model.New(t.Spec, t.Schema)
	if err != nil {
		return "", nil, err
	}
	manifest, err := checkpoint.Read(ctx, step.Store, t.Checkpoint)
	if err != nil {
		return "", nil, err
	}
	b := &model.Bundle{Name: "whole", Digest: t.Digest, Spec: t.Spec, Schema: t.Schema}
	if err := reader.Read(ctx, step.Store, manifest, b, m); err != nil {
		return "", nil, err
	}
	b.OutputBaseline = prepareBaseline(ctx, step, t, b, m)()
	prefix, err = writeBundle(ctx, step.Store, modelDir(b.Name, t), *b)
	return prefix, b.OutputBaseline, err
}
