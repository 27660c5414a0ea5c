package source

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// Live returns the same Files without the inputs that the run recorded, so that a path names its current content.
func (f *Files) Live() *Files { return New(f.store, nil).Within(f.access) }

// FindSoFar is Find for a name that gains files over time. A directory without data files is not an error.
func (f *Files) FindSoFar(ctx context.Context, name string) ([]string, error) {
	listing, err := f.list(ctx, name, tableFiles)
	if errors.Is(err, errNoData) {
		return nil, nil
	}
	if err == nil && len(listing.Paths) > 0 {
		err = listing.Unsupported
	}
	for _, path := range listing.Paths {
		if dir, ok := parent(path); ok && lastSegment(dir) == directory.Delta.Dir {
			return nil, errors.New(name + ": a Delta Lake table cannot be followed, because it rewrites its files; write new records to a plain directory")
		}
	}
	return listing.Paths, err
}
