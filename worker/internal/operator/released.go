package operator

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
)

// The methods in this file are part of the released Go API, through the alias worker.Step.

// ListSource returns the files that the source of a stream has now, oldest first or in name order.
func (step Step) ListSource(ctx context.Context, name string) (paths []string, err error) {
	for listing := (Listing{HasMore: true}); listing.HasMore; paths = append(paths, listing.Paths...) {
		if listing, err = List(ctx, step, name, listing.Cursor); err != nil {
			return nil, err
		}
		if listing.IsComplete {
			dataloader.SortNames(listing.Paths)
		}
	}
	return paths, nil
}

// Settled returns the leading paths whose files are not changing.
func (step Step) Settled(ctx context.Context, paths []string) []string {
	for i, isChanging := range step.changing(ctx, paths) {
		if isChanging {
			return paths[:i]
		}
	}
	return paths
}

// StoreSegment is the function StoreSegment for a file whose name indicates its format.
func (step Step) StoreSegment(ctx context.Context, path string, p dataloader.Preparation) (*weirv1.Segment, dataloader.File, error) {
	return StoreSegment(ctx, step, path, "", p)
}
