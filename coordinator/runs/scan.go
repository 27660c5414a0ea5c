package runs

import (
	"context"
	"errors"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// ScanAfter visits the runs in all stored batches with a number above after, whether or not a state refers to them.
// It calls removed with the number of each run that has a tombstone in those batches.
// Damaged batches are skipped.
func ScanAfter(ctx context.Context, store blob.Store, after uint64, visit func(*weirv1.Run), removed func(number uint64)) error {
	objects, err := store.List(ctx, keyPrefix)
	if err != nil {
		return fmt.Errorf("runs: %w", err)
	}
	a := &Archive{archive: &archive{store: store}}
	for _, object := range objects {
		head, ok := parseKey(object.Key)
		if !ok || head.Number <= after {
			continue
		}
		batch, err := a.read(ctx, head)
		if err != nil && !errors.Is(err, errLost) {
			return err
		}
		for _, record := range batch.GetRecords() {
			visit(record.GetRun())
		}
		for _, tombstone := range batch.GetRemoved() {
			removed(tombstone.GetNumber())
		}
	}
	return nil
}
