package series

import (
	"context"

	"github.com/weir-ml/weir/internal/blob"
)

// The record of a training step consists of the metrics that were first stored for that step. A job that repeats the step
// compares its own metrics with the record, so the functions in this file also read the points that a rollback has
// replaced.

// Span selects stored points by a range of lineages and a range of training steps. Both ranges are inclusive.
type Span struct {
	FirstLineage, LastLineage uint32
	FirstStep, LastStep       uint64
}

// ReadRecord returns the points of a span. If several lineages have a value for a training step, the earliest one wins. The
// step's LateRecord fills the gaps.
func ReadRecord(ctx context.Context, store blob.Store, run, step string, span Span) (*Series, error) {
	record, err := readSpan(ctx, store, run, step, span)
	if err != nil {
		return nil, err
	}
	late, err := readSpan(ctx, store, run, LateRecord(step), span)
	if err != nil {
		return nil, err
	}
	record.merge(late)
	return record, nil
}

func readSpan(ctx context.Context, store blob.Store, run, step string, span Span) (record *Series, err error) {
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

// Source is the training job whose record a fork copies.
type Source struct {
	Run, Step string
	// Lineage is the job's current lineage, or 0 if unknown. Checkpoint is the training step of the job's newest
	// checkpoint.
	Lineage    uint32
	Checkpoint uint64
}

// CopyRecord stores the metrics of a job, up to a training step, as the ParentRecord of a fork's step. It returns the last
// training step that the copy has.
func CopyRecord(ctx context.Context, store blob.Store, source Source, run, step string, last uint64) (copied uint64, err error) {
	err = withChunks(ctx, store, source.Run, source.Step, func(_ []blob.Object, list extents) error {
		lineage, end := list.end()
		if lineage < source.Lineage { // The points after the checkpoint may be from before a retry with other settings.
			end = min(end, source.Checkpoint)
		}
		copied = min(last, end)
		return nil
	})
	if err != nil {
		return 0, err
	}
	if err := Copy(ctx, store, source.Run, source.Step, run, ParentRecord(step), copied); err != nil {
		return 0, err
	}
	late, err := readSpan(ctx, store, source.Run, LateRecord(source.Step), Span{source.Lineage, source.Lineage, copied + 1, last})
	if err != nil {
		return 0, err
	}
	points, _ := late.Points(0, 0)
	return max(copied, late.Last()), Write(ctx, store, run, ParentRecord(step), Chunk{Points: points})
}

// ParentRecord returns the name under which a fork stores the metrics of its parent's step. Step names contain no dots, so
// it cannot collide.
func ParentRecord(step string) string { return step + ".parent" }

// LateRecord returns the name under which a worker stores losses when it ends. These points lack the other metrics of
// their training steps, so they are kept apart from the step's series, which a replacement worker may complete.
func LateRecord(step string) string { return step + ".late" }
