package source

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// maxOtherFiles is the number of files without an extension after which a directory is taken to have no such Parquet
// files, if none has been seen. A directory of documents would otherwise be read once more.
const maxOtherFiles = 16

// sniffer ranks the files below a directory. Athena, Trino and Hive write Parquet files without an extension, so it
// ranks such a file by its first bytes (edition.BareParquet).
type sniffer struct {
	ctx    context.Context // A directory.Walk takes none.
	open   dataloader.Opener
	pathOf func(name string) string

	ranks           map[string]directory.Rank // of the files that were opened
	parquet, others int
	err             error // the first error of reading
}

func newSniffer(ctx context.Context, open dataloader.Opener, pathOf func(name string) string) *sniffer {
	return &sniffer{ctx: ctx, open: open, pathOf: pathOf, ranks: make(map[string]directory.Rank)}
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
	if s.open == nil || !isBare(name) || rank(name) != directory.Never || s.err != nil || s.parquet == 0 && s.others >= maxOtherFiles {
		return rank(name)
	}
	isParquet, err := dataloader.IsParquet(s.ctx, s.open, s.pathOf(name))
	if s.ranks[name], s.err = directory.Never, err; isParquet {
		s.ranks[name] = directory.Always
		s.parquet++
	} else {
		s.others++
	}
	return s.ranks[name]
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
