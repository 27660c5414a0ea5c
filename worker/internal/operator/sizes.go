package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// checkSplitSize refuses a split that certainly has too many records for its settings, before it reads them. It warns if that
// is likely, or if the held-out sets are likely too large for the steps that score them.
func checkSplitSize(ctx context.Context, step Step, config workflow.SplitConfig, files, testFiles []dataloader.File) error {
	estimate := func(files []dataloader.File) datasize.Set {
		return config.Reading(edition.Edition(step.Spec.GetEdition()), withBytes(ctx, step, files)).EstimateSize(ctx, step.files().Open)
	}
	sizes := workflow.SplitSizes{Config: config, Data: estimate(files), Test: estimate(testFiles)}
	if excess, _, fix := sizes.Assignment(); excess != nil && excess.IsCertain {
		return Permanent(fmt.Errorf("the data %s; %s", excess.Problem, fix))
	} else if excess != nil {
		step.Notes.Notef("this step is likely to fail: the data %s; %s", excess.Problem, fix)
	}
	for _, output := range []string{"validation", "test"} {
		if excess := sizes.Of(output).Loaded(); excess != nil {
			step.Notes.Notef("a step that scores the %s set is likely to fail: it %s; %s", output, excess.Problem, sizes.Shrink(output, excess))
		}
	}
	return nil
}

// withBytes returns the files with their sizes, which the run has not recorded for the outputs of steps. A file that cannot
// be opened stays empty; its reader reports the error.
func withBytes(ctx context.Context, step Step, files []dataloader.File) []dataloader.File {
	files = slices.Clone(files)
	for i, f := range files {
		if f.Bytes > 0 || f.IsRecord() {
			continue
		}
		if in, err := step.files().Open(ctx, f.Path); err == nil {
			files[i].Bytes = in.Size()
			_ = in.Close() // read only
		}
	}
	return files
}

// CheckTable returns a permanent error if a dataset is certainly too large for OpenTable. It reads at most a sample.
func CheckTable(ctx context.Context, step Step, data dataloader.Dataset) error {
	if excess := data.EstimateSize(ctx, step.files().Of(data)).Loaded(); excess != nil && excess.IsCertain {
		return Permanent(fmt.Errorf("the data %s; use fewer files, or a smaller 'holdout' or 'validation' for a held-out set", excess.Problem))
	}
	return nil
}
