package registry

import (
	"context"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/scoring"
)

// useReference is scoring.UseReference for a table on this machine: a file, a directory or a glob.
func useReference(ctx context.Context, found *imported.Found, table string) error {
	paths, err := source.Find(ctx, table)
	if err != nil {
		return err
	}
	files := make([]dataloader.File, len(paths))
	for i, path := range paths {
		files[i].Path = path
	}
	records, err := dataloader.NewSource(files, nil, nil)
	if err != nil {
		return err
	}
	return scoring.UseReference(ctx, found, records, source.Open)
}
