package operator

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
)

// smallTableBytes is the size below which decoding a dataset is faster than syncing it to the disk cache.
const smallTableBytes = 4 << 20

// OpenTable loads the records of a dataset. Large datasets are mapped from the node's cache, so their memory is
// reclaimable. Without a cache they are held in memory, and a dataset that exceeds the task's limit is rejected up
// front rather than causing an OOM kill later. The caller must call release when it no longer uses the table.
func OpenTable(ctx context.Context, step Step, data dataloader.Dataset) (table *dataloader.Table, release func(), err error) {
	needed, allowed := data.TableBytes(), int64(step.Spec.GetResources().GetMemoryBytes())
	var cacheErr *cache.Error
	if step.Cache != nil && needed >= smallTableBytes {
		table, release, err := step.Cache.Open(ctx, step.files().Of(data), data)
		if err == nil {
			return table, release, nil
		}
		if !errors.As(err, &cacheErr) {
			return nil, nil, DataError(err)
		}
		step.Logger.Warn("dataset cache unavailable; loading the dataset into memory", "error", err)
	}
	if allowed > 0 && needed > allowed {
		err := fmt.Errorf("%d records with %d features need %s of memory, but the task's limit is %s; set resources: {memory: %s} in this step, or ignore some columns",
			data.Records, len(data.Schema.Features)+len(data.Schema.Categories), formatMemory(needed), formatMemory(allowed), formatMemory(needed+needed/4))
		if cacheErr != nil {
			return nil, nil, fmt.Errorf("%w; this memory is needed only because of an error in the %w", err, cacheErr)
		}
		return nil, nil, Permanent(err)
	}
	table, err = dataloader.Open(ctx, step.files().Of(data), data)
	if err != nil {
		return nil, nil, DataError(err)
	}
	return table, func() {}, nil
}

// formatMemory formats a number of bytes in the syntax of a resource spec, rounded up.
func formatMemory(bytes int64) string {
	const mebibyte, gibibyte = 1 << 20, 1 << 30
	if bytes < 10*gibibyte {
		return fmt.Sprintf("%dMiB", (bytes+mebibyte-1)/mebibyte)
	}
	return fmt.Sprintf("%dGiB", (bytes+gibibyte-1)/gibibyte)
}
