package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// These constants limit the search for Parquet among files whose extension has not yet been seen on a Parquet file. Such
// files are no longer opened after maxOtherFiles files with the same extension, or after maxOtherExtensions different
// extensions. Without the limits, a directory of documents would be read an extra time.
const (
	maxOtherFiles      = 16
	maxOtherExtensions = 256
)

// sniffer ranks the files below a directory. Athena, Trino and Hive write Parquet files without an extension, and other
// writers use .c000, .parq or .pq, so it ranks a file of no known format by its first bytes.
type sniffer struct {
	ctx    context.Context // stored because directory.Walk takes no context
	open   dataloader.Opener
	pathOf func(name string) string
	// acceptsUnknown makes every file of no known format a data file, unless it is auxiliary, incomplete or an image.
	acceptsUnknown bool

	ranks        map[string]directory.Rank // the ranks of the files that cannot be ranked by name
	hasParquet   map[string]bool           // by extension
	numOthers    map[string]int            // by extension
	unrecognized []string                  // files that are not read, but may hold records
	err          error                     // the first read error
}

func newSniffer(ctx context.Context, open dataloader.Opener, pathOf func(name string) string) *sniffer {
	return &sniffer{
		ctx: ctx, open: open, pathOf: pathOf,
		ranks: make(map[string]directory.Rank), hasParquet: make(map[string]bool), numOthers: make(map[string]int),
	}
}

// isBare reports whether a file is visible and has no extension.
func isBare(name string) bool {
	name = path.Base(name)
	return !strings.ContainsAny(name, ".$") && !strings.HasPrefix(name, "_")
}

func (s *sniffer) rank(name string) directory.Rank {
	if known, ok := s.ranks[name]; ok {
		return known
	}
	if byName := rank(name); byName != directory.Never {
		return byName
	}
	s.ranks[name] = directory.Never
	switch {
	case s.acceptsUnknown && directory.MayBeParquet(name) && !dataloader.IsImage(name):
		s.ranks[name] = directory.Always
	case isCandidate(name) && s.isParquet(name):
		s.ranks[name] = directory.Always
	case !directory.IsAuxiliary(name):
		s.unrecognized = append(s.unrecognized, name)
	}
	return s.ranks[name]
}

// isCandidate reports whether a file is judged by its content.
func isCandidate(name string) bool {
	return isBare(name) || (directory.MayBeParquet(name) && !dataloader.IsImage(name))
}

func (s *sniffer) isParquet(name string) bool {
	extension := path.Ext(name)
	hasGivenUp := s.numOthers[extension] >= maxOtherFiles || len(s.numOthers) >= maxOtherExtensions
	if s.err != nil || (hasGivenUp && !s.hasParquet[extension]) {
		return false
	}
	isParquet, err := dataloader.IsParquet(s.ctx, s.open, s.pathOf(name))
	isInaccessible := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
	if !isInaccessible || isBare(name) || s.hasParquet[extension] { // A stray lock file or broken link is only reported.
		s.err = err
	}
	if isParquet {
		s.hasParquet[extension] = true
	} else {
		s.numOthers[extension]++
	}
	return isParquet
}

// walk is directory.Walk. hasTable reports whether one of the files is certainly a table.
func (s *sniffer) walk(root string, tree directory.Tree) (found directory.Result, hasTable bool, err error) {
	if found, err = directory.Walk(tree, s.rank); err != nil {
		return found, false, fmt.Errorf("%s: %w", root, err)
	}
	for _, name := range found.Files {
		hasTable = hasTable || s.rank(name) == directory.Always
	}
	return found, hasTable, s.err
}
