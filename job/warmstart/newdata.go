package warmstart

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/workflow"
)

// NewData returns the records that a job with a base model would train on after Open. It reads only the base model's
// description.
func NewData(ctx context.Context, store blob.Store, config workflow.TrainConfig) (*dataloader.Dataset, error) {
	w := &Model{store: store}
	if err := w.resolve(ctx, config.From); err != nil {
		return nil, fmt.Errorf("from: %w", err)
	}
	if err := w.selectNew(&config); err != nil {
		return nil, fmt.Errorf("from: %w", err)
	}
	return &config.Data, nil
}
