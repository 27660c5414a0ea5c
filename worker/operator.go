package worker

import (
	"context"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/worker/internal/operator"
)

type (
	// Step is the input of an operator: its spec, the blob store and its files.
	Step = operator.Step
	// Operator runs a step in this process and returns its outputs, which must marshal to JSON.
	Operator = operator.Operator
	// Notes collects the warnings of a step.
	Notes = operator.Notes
)

// Permanent marks err as an error that a retry would repeat, such as invalid data or an impossible shape.
func Permanent(err error) error { return operator.Permanent(err) }

// IsPermanent reports whether any error in err's chain was marked by Permanent.
func IsPermanent(err error) bool { return operator.IsPermanent(err) }

// OpenFile opens a data file outside of any step. Operators open their files through Step.Files.
func OpenFile(ctx context.Context, path string) (dataloader.Input, error) {
	return source.Open(ctx, path)
}

// Split runs the "split" operator, which validates a table and splits it into training, test and validation sets.
func Split(ctx context.Context, step Step) (map[string]any, error) { return operator.Split(ctx, step) }

// Evaluate runs the "evaluate" operator, which scores a trained model on a dataset.
func Evaluate(ctx context.Context, step Step) (map[string]any, error) {
	return operator.Evaluate(ctx, step)
}

// Predict runs the "predict" operator, which appends a model's predictions to a table.
func Predict(ctx context.Context, step Step) (map[string]any, error) {
	return operator.Predict(ctx, step)
}

// Export runs the "export" operator, which writes a trained model to the blob store.
func Export(ctx context.Context, step Step) (map[string]any, error) {
	return operator.Export(ctx, step)
}
