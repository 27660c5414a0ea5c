package operator

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// requireColumns fails if no record of a table has one of a model's inputs. In formats such as JSON Lines, the column would
// otherwise be read as missing values.
func requireColumns(ctx context.Context, step Step, open dataloader.Opener, source dataloader.Source, columns []string) error {
	if !edition.Edition(step.Spec.GetEdition()).Has(edition.CompleteTables) {
		return nil
	}
	return source.RequireColumns(ctx, open, columns)
}

// checkInputs is requireColumns for an imported model, whose columns may not have been named.
func checkInputs(ctx context.Context, step Step, open dataloader.Opener, source dataloader.Source, info scoring.Info) error {
	names, err := source.Names(ctx, open)
	if err != nil {
		return err
	}
	exists := make(map[string]bool, len(names))
	for _, name := range names {
		exists[name] = true
	}
	absent := slices.DeleteFunc(info.Columns(), func(name string) bool {
		return exists[name] || exists[strings.TrimRight(name, "0123456789")] // an element of a vector
	})
	switch len(absent) {
	case 0:
	case len(info.Inputs):
		return fmt.Errorf("the data has none of the model's columns (%.100s); columns are matched by name, so specify 'columns' %s",
			strings.Join(absent, ", "), imported.NamingHint)
	default:
		if err := requireColumns(ctx, step, open, source, absent); err != nil {
			return err
		}
		step.Notes.Notef("the data lacks the model's columns %.200s; add them, or rename them with a transform step", strings.Join(absent, ", "))
	}
	return nil
}

// batchSize returns the number of records that a model is given at a time. It bounds the memory of files and long
// strings.
func batchSize(info scoring.Info) int {
	if info.Alignment > 0 {
		return info.Alignment
	}
	if slices.ContainsFunc(info.Inputs, func(in scoring.Input) bool { return in.Type == scoring.Verbatim }) {
		return model.PreparedRows
	}
	return batchRecords
}
