package runs

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Batches are immutable, so a run is removed by a tombstone in a later batch. Its record stays in the earlier one, but
// no index has a row for it, so it cannot be read.

// WriteTombstones is Write for runs that are being removed.
func (a *Archive) WriteTombstones(ctx context.Context, prev Head, removed []*weirv1.RemovedRun) (Head, error) {
	return a.append(ctx, prev, &weirv1.RunBatch{Removed: removed})
}

// Children returns the ids of the archived child runs of a run.
func (a *Archive) Children(ctx context.Context, id string) (ids []string, err error) {
	const query = "SELECT id FROM run WHERE +batch > 0 AND parent > ? AND parent < ?" // '0' follows '/'
	ids, err = scanStrings(a.reader().QueryContext(ctx, query, id+"/", id+"0"))
	return ids, a.lookupError(err)
}

// Scan calls visit with every batch up to head, newest first, for all teams. It reads the store, not the index, and
// fails if a batch is missing or corrupt.
func (a *Archive) Scan(ctx context.Context, head Head, visit func(*weirv1.RunBatch) error) error {
	for head.Number > 0 {
		batch, err := a.read(ctx, head)
		if err != nil {
			return err
		}
		if err := visit(batch); err != nil {
			return err
		}
		head = Head{head.Number - 1, batch.Previous}
	}
	return nil
}
