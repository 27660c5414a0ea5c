package warmstart

import (
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// ContinueData returns the data of a warm start, encoded as base does, and warnings about the differences.
func ContinueData(config *workflow.TrainConfig, base model.Trained) (data dataloader.Dataset, notes []string, err error) {
	data = config.Data.WithDatesOf(base.Schema)
	continueSchema := data.Schema.Continue
	if data.Schema.Edition.Has(encoding.ChainedJobs) && config.Model.Program != nil && base.Spec.Program != nil {
		continueSchema = data.Schema.ContinueProgram
	}
	data.Schema, notes, err = continueSchema(base.Schema)
	return data, notes, err
}

// continueInputs makes the job encode its data as the base model does, and keeps added inputs from changing the predictions.
func (w *Model) continueInputs(config *workflow.TrainConfig) (err error) {
	earlier := w.base.Schema
	if config.Data, w.Notes, err = ContinueData(config, w.base); err != nil {
		return err
	}
	// A key does not reveal its category, so all new rows of the job start near 0.
	isAdded := func(category string) bool { return !slices.Contains(earlier.Categories, category) }
	schema := config.Data.Schema
	config.Table.NarrowsNewRows = schema.Edition.Has(edition.NeutralEmbeddings) && w.model.HasPairs() && slices.ContainsFunc(schema.Categories, isAdded)
	return nil
}
