package worker

import (
	"context"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/job/embedtable"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// describeTables completes the description of a program's model: it gives each embedding its table (S12), and stores the
// rows from which the embeddings start (S13). earlier is the model of a warm start, or nil.
func describeTables(ctx context.Context, step Step, config *workflow.TrainConfig, earlier *model.Model, key string, d *modelspec.Description) error {
	if !config.Data.Schema.Edition.Has(encoding.SeparateTables) || len(d.Layout.Embeddings)+len(config.Embeddings) == 0 {
		return nil
	}
	build := func() (described workflow.TrainConfig, m *model.Model, err error) {
		described = *config
		d.ApplyTo(&described)
		m, err = model.New(described.Model, described.Data.Schema)
		return described, m, err
	}
	_, m, err := build()
	if err == nil {
		d.Layout.Embeddings, d.TableNotes, err = embedtable.Assign(m, earlier, config.Embeddings, config.Data.Schema.Edition)
	}
	if err != nil {
		return Permanent(err)
	}
	described, m, err := build()
	if err != nil {
		return Permanent(err)
	}
	vectors, notes, err := operator.StoreVectors(ctx, step, &described, m, key)
	if err != nil {
		return err
	}
	d.TableNotes = append(d.TableNotes, notes...)
	return modelspec.WriteVectors(ctx, step.Store, key, &d.Layout, vectors)
}
