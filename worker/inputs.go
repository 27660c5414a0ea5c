package worker

import (
	"context"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
)

// OpenFile opens a data file outside of any step. Operators open their files through Step.Files.
func OpenFile(ctx context.Context, path string) (dataloader.Input, error) {
	return source.Open(ctx, path)
}

// files returns the resolver for the step's inputs: files submitted with the run, and outputs of other steps.
func (step Step) files() *source.Files {
	if step.Files != nil {
		return step.Files
	}
	return source.New(step.Store, step.Spec.GetFiles())
}
