package series

import (
	"context"

	"github.com/weir-ml/weir/internal/blob"
)

// The record of a training step is the metrics that were first stored for it. A job that repeats the step compares its own
// with them, so the functions of this file also read the points that a rollback has replaced.

// Span selects the points that some lineages have stored for some training steps. Both ranges include their ends.
type Span struct {
	FirstLineage, LastLineage uint32
	FirstStep, LastStep       uint64
}

// ReadRecord returns the points of a span. If several lineages have a value for a training step, the earliest one wins.
func ReadRecord(ctx context.Context, store blob.Store, run, step string, span Span) (record *Series, err error) {
	keep := func(step uint64, _ string) bool { return step >= span.FirstStep && step <= span.LastStep }
	err = withChunks(ctx, store, run, step, func(_ []blob.Object, list extents) error {
		record = new(Series)
		for _, e := range list {
			if e.lineage < span.FirstLineage || e.lineage > span.LastLineage || e.first > span.LastStep || e.last < span.FirstStep {
				continue
			}
			chunk := new(Series)
			if err := chunk.load(ctx, store, e.key, keep); err != nil {
				return err
			}
			record.merge(chunk)
		}
		return nil
	})
	return record, err
}

// NewestLineage returns the newest lineage that has stored metrics of a step, or 0.
func NewestLineage(ctx context.Context, store blob.Store, run, step string) (lineage uint32, err error) {
	err = withChunks(ctx, store, run, step, func(_ []blob.Object, list extents) error {
		lineage, _ = list.end()
		return nil
	})
	return lineage, err
}

// ParentRecord returns the name under which a fork stores the metrics of its parent's step. Step names contain no dots, so
// it cannot collide.
func ParentRecord(step string) string { return step + ".parent" }
