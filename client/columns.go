package client

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// checkColumns verifies that the columns that a workflow names exist in its tables. Tables that cannot be read now are
// skipped; the step reports a more detailed error.
func checkColumns(ctx context.Context, w *workflow.Workflow, files []*weirv1.InputFile) error {
	return w.CheckColumns(func(name string) []string {
		if len(source.Select(name, files)) == 0 {
			return nil
		}
		table, err := source.New(nil, files).Table(ctx, edition.Newest, dataloader.Preparation{}, name)
		if err != nil {
			return nil
		}
		profile, err := dataloader.Look{Records: 1}.InspectFiles(ctx, source.Open, table.Files[:1], nil)
		if err != nil {
			return nil
		}
		return profile.Names()
	})
}
