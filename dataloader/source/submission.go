package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

// The smallest input files, up to smallFiles files and SmallBytes in total, are always stored, so that later changes to
// them do not affect the run.
const (
	smallFiles = 256
	SmallBytes = 64 << 20
)

// SplitBySize returns the local files of a run that are always stored, and those that are stored only if a node lacks them.
func SplitBySize(files []*weirv1.InputFile) (small, large []*weirv1.InputFile) {
	files = slices.DeleteFunc(slices.Clone(files), func(f *weirv1.InputFile) bool { return bucket.IsURL(f.GetPath()) })
	slices.SortStableFunc(files, func(a, b *weirv1.InputFile) int { return cmp.Compare(a.GetBytes(), b.GetBytes()) })
	numSmall, total := 0, uint64(0)
	for numSmall < min(len(files), smallFiles) && total+files[numSmall].GetBytes() <= SmallBytes {
		total += files[numSmall].GetBytes()
		numSmall++
	}
	return files[:numSmall:numSmall], files[numSmall:]
}

// ListInput returns the files that a run records for an input, without digests. Objects in a bucket have only a path.
// If whole is set, a command reads the input, so a directory contributes all its visible files. hasHidden then reports
// whether it has others.
func (a Access) ListInput(ctx context.Context, name string, whole bool) (files []*weirv1.InputFile, hasHidden bool, err error) {
	list := a.list
	if !bucket.IsURL(name) && !a.StoredOnly && !a.Private.Contains(name) {
		list = a.listLocal // PublicOnly cannot judge a glob or a missing file. Each directory and file is still checked.
	}
	listing, err := list(ctx, name, allFiles)
	paths := listing.Paths
	if whole {
		listing, err = list(ctx, name, wholeDirectories)
		paths = slices.Concat(paths, listing.Paths) // A table may have a hidden log.
	}
	if err != nil {
		return nil, false, err
	}
	isListed := make(map[string]bool, len(paths))
	for _, path := range paths {
		if isListed[path] {
			continue
		}
		file, err := a.Stat(path)
		if err != nil {
			return nil, false, err
		}
		isListed[path], files = true, append(files, file)
	}
	if len(files) == 0 {
		return nil, false, fmt.Errorf("%s: no such file", name)
	}
	return files, len(listing.hidden) > 0, nil
}

// Stat describes a file without reading it. For a URL, only the path is set.
func (a Access) Stat(path string) (*weirv1.InputFile, error) {
	if bucket.IsURL(path) {
		return &weirv1.InputFile{Path: path}, nil
	}
	if err := a.checkLocal(path); err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "open", Path: path, Err: errors.New("not a regular file")}
	}
	return &weirv1.InputFile{Path: path, Bytes: uint64(info.Size()), Modified: info.ModTime().UnixNano(), Executable: info.Mode()&0o111 != 0}, nil
}

// IsNotPublic reports whether an error is a refusal by Access.PublicOnly or Access.StoredOnly.
func IsNotPublic(err error) bool { return errors.Is(err, errNotStored) }
