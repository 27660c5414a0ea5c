package worker

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// recordOutputs uses a training process to compute the verification records of the job's output model (PG23). It stores
// the records and sets trained.Verification. It must be the last use of the processes, since calling a module may change
// the module.
func (g gradientLoop) recordOutputs(ctx context.Context, trained *model.Trained) error {
	if g.pool == nil || g.pool.layout.Hidden == nil {
		return nil
	}
	parameters, evict, err := g.parametersOf(ctx, trained)
	if err != nil {
		return operator.CheckpointError(fmt.Errorf("read the trained model: %w", err))
	}
	p := <-g.pool.idle
	defer func() { g.pool.idle <- p }()
	records, note, err := p.Record(g.model, g.pool.layout.Hidden, parameters, evict)
	if err != nil {
		return err
	}
	resetNote, err := p.RecordResets(records, parameters)
	if err != nil {
		return err
	}
	for _, text := range []string{note, resetNote} {
		if text != "" {
			g.step.Notes.Notef("%s", text)
		}
	}
	if differing := g.pool.differing.Load(); differing != nil {
		records.Differing = *differing
	}
	content, err := json.Marshal(records)
	if err != nil {
		return err
	}
	stored, err := cas.New(g.cfg.Store).Put(ctx, content)
	if err != nil {
		return fmt.Errorf("store the model's verification records: %w", err)
	}
	trained.Verification = stored.Digest
	return nil
}

// parametersOf returns all parameters of a trained model. evict is as in model.Bundle.
func (g gradientLoop) parametersOf(ctx context.Context, trained *model.Trained) (parameters []float32, evict func(), err error) {
	if trained.Version == g.last && !g.isSharded() {
		return g.parameters, nil, nil
	}
	manifest, err := checkpoint.Read(ctx, g.cfg.Store, trained.Checkpoint)
	if err != nil {
		return nil, nil, err
	}
	if !trained.Spec.Program.IsPipeline() {
		parameters, err = manifest.ReadValues(ctx, g.cfg.Store)
		return parameters, nil, err
	}
	b := &model.Bundle{Digest: manifest.ModelDigest}
	err = reader.ReadMapped(ctx, g.cfg.Store, manifest, b, g.model)
	return b.Parameters, b.Evict, err
}
