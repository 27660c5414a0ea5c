package operator

import (
	"context"
	"encoding/json"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// TrainingData returns the value of model.Trained.TrainingData for a model that was trained on data.
func TrainingData(data dataloader.Dataset) json.RawMessage {
	if data.Stream != nil || len(data.Files) == 0 {
		return nil
	}
	data.Schema = model.Schema{}
	content, _ := json.Marshal(data) // It was decoded from JSON.
	return content
}

// prepareBaseline samples a model's training data, and announces its keys to the large tables. The function that it
// returns scores the sample, and returns the drift baseline of the model's outputs, or nil if there is no baseline. A
// model can be served without a baseline, so a failure is only noted.
func prepareBaseline(ctx context.Context, step Step, t model.Trained, b *model.Bundle, m *model.Model) func() *drift.Outputs {
	if t.TrainingData == nil || !exportCanScore(b) {
		for _, table := range b.AllRowReaders() {
			table.(*rowdisk.Copy).ExpectOnly(nil) // readTrained uses no other reader.
		}
		return func() *drift.Outputs { return b.OutputBaseline }
	}
	sample, err := sampleTrainingData(ctx, step, t, b, m)
	return func() (baseline *drift.Outputs) {
		if err == nil {
			baseline, err = sample.Baseline(ctx)
		}
		if err != nil {
			step.Notes.Notef("deployments of this version do not measure prediction drift, because its training data could not be scored: %v", err)
		}
		return baseline
	}
}

// exportCanScore reports whether an export can score records with a model. The scores of a catalog depend on the
// candidates of a request. Raw inputs and Python need more resources than an export has.
func exportCanScore(b *model.Bundle) bool {
	return b.Spec.Catalog == nil && len(b.Schema.Raw) == 0 && (b.Spec.Program == nil || b.Network != nil)
}

func sampleTrainingData(ctx context.Context, step Step, t model.Trained, b *model.Bundle, m *model.Model) (*scoring.OutputSample, error) {
	data, _ := trainingSet(t, t.Schema) // The caller has checked that the model has a training set.
	p, err := model.NewPredictor(b, m)
	if err != nil {
		return nil, err
	}
	return scoring.SampleOutputs(ctx, p, data.WithBlocks(step.Blocks), step.files().Of(data))
}
