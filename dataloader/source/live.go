package source

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// Live returns the same Files without the inputs that the run recorded, so that a path names its current content.
func (f *Files) Live() *Files {
	live := New(f.store, nil).Within(f.access)
	live.access.downloads = nil
	return live
}

// ModTime returns the modification time of a local file, or the zero time if it is unknown.
func (f inputFile) ModTime() time.Time {
	info, err := f.Stat()
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// streamRank ranks every visible file as a possible data file, so that a stream reports the files that it cannot read.
func streamRank(name string) directory.Rank {
	if strings.HasSuffix(name, "$folder$") { // Hadoop's marker of a directory in a bucket
		return directory.Never
	}
	return max(rank(name), rank(name+".txt"))
}

// refusal is an error that waiting does not resolve.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// IsRefusal reports whether an error of FindSoFar is permanent.
func IsRefusal(err error) bool { return errors.Is(err, errPrivate) || errors.As(err, new(refusal)) }

// FindSoFar is like Find, but for a name that gains files over time. A directory contributes its visible files at every
// depth, and may have no files yet.
func (f *Files) FindSoFar(ctx context.Context, name string) ([]string, error) {
	listing, err := f.list(ctx, name, streamFiles)
	if errors.Is(err, errNoData) {
		return nil, nil
	}
	if err == nil && len(listing.Paths) > 0 && listing.Unsupported != nil {
		err = refusal{listing.Unsupported}
	}
	for _, path := range listing.Paths {
		if dir, ok := parent(path); ok && lastSegment(dir) == directory.Delta.Dir {
			err := errors.New(name + ": a Delta Lake table cannot be followed, because it rewrites its files; write new records to a plain directory")
			return nil, refusal{err}
		}
	}
	return listing.Paths, err
}
