package operator

import (
	"context"
	"encoding/json"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/model/drift"
	"github.com/weir-ml/weir/internal/runtime/scoring"
	"github.com/weir-ml/weir/model"
)

// TrainingData returns the value of model.Trained.TrainingData for a model that was trained on data.
func TrainingData(data dataloader.Dataset) json.RawMessage {
	if !data.Schema.Edition.Has(edition.OutputBaseline) || data.Stream != nil || len(data.Files) == 0 {
		return nil
	}
	data.Schema = model.Schema{}
	content, _ := json.Marshal(data) // It was decoded from JSON.
	return content
}

// outputBaseline returns the drift baseline of a model's outputs, or nil if there is no baseline. A model can be served
// without a baseline, so a failure is only noted.
func outputBaseline(ctx context.Context, step Step, t model.Trained, b *model.Bundle, m *model.Model) *drift.Outputs {
	if t.TrainingData == nil || !exportCanScore(b) {
		return b.OutputBaseline
	}
	baseline, err := scoreTrainingData(ctx, step, t, b, m)
	if err != nil {
		step.Notes.Notef("deployments of this version do not measure prediction drift, because its training data could not be scored: %v", err)
	}
	return baseline
}

// exportCanScore reports whether an export can score records with a model. The scores of a catalog depend on the
// candidates of a request. Raw inputs and Python need more resources than an export has.
func exportCanScore(b *model.Bundle) bool {
	return b.Spec.Catalog == nil && len(b.Schema.Raw) == 0 && (b.Spec.Program == nil || b.Network != nil)
}

func scoreTrainingData(ctx context.Context, step Step, t model.Trained, b *model.Bundle, m *model.Model) (*drift.Outputs, error) {
	data, _ := trainingSet(t, t.Schema) // The caller has checked that the model has a training set.
	p, err := model.NewPredictor(b, m)
	if err != nil {
		return nil, err
	}
	return scoring.OutputBaseline(ctx, p, data.WithBlocks(step.Blocks), step.files().Of(data))
}
