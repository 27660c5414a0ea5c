package client

import (
	"context"
	"encoding/json"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// checkSizes refuses a workflow whose input tables are certainly too large for one of its steps, and warns if they probably
// are. Tables that cannot be read now are checked when the steps start.
func (r *inputReport) checkSizes(ctx context.Context, w *workflow.Workflow, files []*weirv1.InputFile) error {
	if inputBytes(files) < datasize.MinBytes {
		return nil
	}
	inputs := source.New(nil, files)
	known := make(map[string]datasize.Set) // by the table and the settings for reading it
	warnings, err := w.CheckSizes(func(name string, split workflow.SplitConfig) datasize.Set {
		split.Fold = 0                             // All folds read the same records.
		key, _ := json.Marshal([]any{name, split}) // The settings come from JSON.
		size, isKnown := known[string(key)]
		if !isKnown && inputBytes(source.Select(name, files)) >= datasize.MinBytes {
			preparation := dataloader.Preparation{ReadOptions: split.Read, Header: split.Header, Verbatim: split.Text}
			preparation.DuplicateFiles = dataloader.KeepDuplicates // Proving that files are equal could mean reading all of them.
			if table, err := inputs.Table(ctx, edition.Newest, preparation, name); err == nil {
				size = split.Reading(edition.Newest, table.Files).EstimateSize(ctx, inputs.Open)
			}
		}
		known[string(key)] = size
		return size
	})
	for _, warning := range warnings {
		r.warnings = append(r.warnings, workflow.Problems{warning}.Error())
	}
	return err
}

func inputBytes(files []*weirv1.InputFile) (total uint64) {
	for _, f := range files {
		total += f.GetBytes()
	}
	return total
}
