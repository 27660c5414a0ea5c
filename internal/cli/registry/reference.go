package registry

import (
	"context"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/drift"
	"github.com/weir-ml/weir/internal/model/scoring"
	"github.com/weir-ml/weir/model"
)

// readBaseline computes the drift baseline of a model from a table on this machine: a file, a directory or a glob.
func readBaseline(ctx context.Context, s *model.Signature, table string) (*drift.Baseline, error) {
	paths, err := source.Find(ctx, table)
	if err != nil {
		return nil, err
	}
	files := make([]dataloader.File, len(paths))
	for i, path := range paths {
		files[i].Path = path
	}
	records, err := dataloader.NewSource(files, nil, nil)
	if err != nil {
		return nil, err
	}
	return scoring.Baseline(ctx, s, records, source.Open)
}
