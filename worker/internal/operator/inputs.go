package operator

import (
	"context"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/model/scoring"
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
