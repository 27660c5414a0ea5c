package operator

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// files returns the resolver for the step's inputs: files submitted with the run, and outputs of other steps.
func (step Step) files() *source.Files {
	if step.Files != nil {
		return step.Files
	}
	return source.New(step.Store, step.Spec.GetFiles())
}

// resolve returns the data files that a name refers to (see source.Files.Table), and warns of anything skipped or
// inferred.
func (step Step) resolve(ctx context.Context, data string, p dataloader.Preparation) ([]dataloader.File, error) {
	if data == "" {
		return nil, errors.New("data: a file path is missing")
	}
	table, err := step.files().Table(ctx, edition.Edition(step.Spec.GetEdition()), p, data)
	if err != nil {
		return nil, fmt.Errorf("data: %w", err)
	}
	for _, note := range table.Notes {
		step.Notes.Notef("%s", note)
	}
	return table.Files, nil
}

// newSource is dataloader.NewSource with the rules of the run's edition.
func (step Step) newSource(files []dataloader.File, header, missingValues []string) (dataloader.Source, error) {
	source, err := dataloader.NewSource(files, header, missingValues)
	source.Edition = max(edition.Edition(step.Spec.GetEdition()), edition.First)
	return source, err
}

// verbatim returns the columns whose numbers must not be rewritten for a model, because it learned them as written.
func verbatim(schema model.Schema) []string {
	if schema.Edition.Has(edition.SniffedFiles) {
		return nil
	}
	categories, _ := schema.ParseCategories(schema.Categories) // The model's own reader reports the error.
	if schema.IsNumber() {
		return model.Columns(categories)
	}
	return append(model.Columns(categories), schema.Label)
}
