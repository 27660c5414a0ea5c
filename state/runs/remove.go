package runs

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Batches are immutable, so a run is removed by a tombstone in a later batch. The run's record stays in the earlier
// batch, but cannot be read because no index has a row for it.

// WriteTombstones is Write for runs that are being removed.
func (a *Archive) WriteTombstones(ctx context.Context, prev Head, removed []*weirv1.RemovedRun) (Head, error) {
	return a.append(ctx, prev, &weirv1.RunBatch{Removed: removed})
}

// Descendants returns the id and number of each archived child run of a run, of their archived child runs, and so on,
// for all teams.
func (a *Archive) Descendants(ctx context.Context, id string) (found []*weirv1.RemovedRun, err error) {
	// '0' follows '/'. Without the hint, the join could scan the whole table for each run.
	const query = `WITH RECURSIVE tree (id, number) AS (VALUES (?, 0) UNION ALL
		SELECT run.id, run.number FROM tree CROSS JOIN run INDEXED BY run_parent
		WHERE run.parent > tree.id || '/' AND run.parent < tree.id || '0' AND run.batch > 0)
		SELECT id, number FROM tree WHERE number > 0`
	err = forEachRow(a.database().QueryContext(ctx, query, id))(func(scan func(...any) error) error {
		run := new(weirv1.RemovedRun)
		found = append(found, run)
		return scan(&run.Id, &run.Number)
	})
	return found, a.lookupError(err)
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
