package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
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

// isSparkFile reports whether a file is named like the data files of Spark and Databricks.
func isSparkFile(name string) bool { return strings.HasPrefix(path.Base(name), "part-") }

// committedSoFar returns the files of a followed directory, without those that their writer has not committed.
func committedSoFar(root string, tree directory.Tree, open func(name string) (io.ReadCloser, error)) ([]string, error) {
	names, err := directory.Every(tree, streamRank, ".")
	if err != nil || !slices.ContainsFunc(names, isSparkFile) { // A stream lists often, and looking for logs lists again.
		return names, err
	}
	commits, err := directory.ApplyCommits(tree, open, names)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", root, err)
	}
	return commits.Files, nil
}

// refusal is an error that waiting does not resolve.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// IsRefusal reports whether an error of FindSoFar is permanent.
func IsRefusal(err error) bool { return errors.Is(err, errPrivate) || errors.As(err, new(refusal)) }

// FindSoFar is like Find, but for a name that gains files over time. A directory contributes its visible files at every
// depth, and may have no files yet. A file of Spark or Databricks appears once it is committed.
func (f *Files) FindSoFar(ctx context.Context, name string) ([]string, error) {
	listing, err := f.list(ctx, name, streamFiles)
	if errors.Is(err, errNoData) {
		return nil, nil
	}
	if err == nil && len(listing.Paths) > 0 && listing.Unsupported != nil {
		err = refusal{listing.Unsupported}
	}
	for _, file := range listing.Paths {
		if dir, ok := parent(file); ok && lastSegment(dir) == directory.Delta.Dir {
			err := errors.New(name + ": a Delta Lake table cannot be followed, because it rewrites its files; write new records to a plain directory")
			return nil, refusal{err}
		}
	}
	return listing.Paths, err
}
