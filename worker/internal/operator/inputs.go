package operator

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/internal/model/scoring"
	"github.com/weir-ml/weir/model"
)

// readInputs returns the raw input columns of s.Predictor for some records of the dataset that openScorer returned.
// records holds ascending indexes. s.Table.Batch returns the labels of the same records.
func (s *Scorer) readInputs(ctx context.Context, data dataloader.Dataset, records []int) (scoring.Batch, error) {
	source, info := data.Source(), s.Predictor.Info()
	builder, index := scoring.NewBatchBuilder(info, source.Markers()), 0
	err := source.Read(ctx, s.open, info.Columns(), func(fields []string, at *dataloader.Place) error {
		if index++; len(records) == 0 || records[0] != index-1 {
			return nil
		}
		records = records[1:]
		return builder.Add(fields, at)
	})
	return builder.Take(), DataError(err)
}

// checkInputs looks for the inputs of an imported model in a table. In formats such as JSON Lines, a column that no
// record has would otherwise be read as missing values.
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
			strings.Join(absent, ", "), runtime.NamingHint)
	default:
		step.Notes.Notef("the data lacks the model's columns %.200s; add them, or rename them with a transform step", strings.Join(absent, ", "))
	}
	return nil
}

// batchSize returns the number of records that a model is given at a time. It bounds the memory of files and long
// texts.
func batchSize(info scoring.Info) int {
	if info.Alignment > 0 {
		return info.Alignment
	}
	if slices.ContainsFunc(info.Inputs, func(in scoring.Input) bool { return in.Type == scoring.Verbatim }) {
		return model.PreparedRows
	}
	return batchRecords
}
