package source

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// ListWhole is like List, but applies no rules for tables: a directory contributes all its files that are not hidden.
// hidden has the hidden files and directories, except those that tools leave behind, such as .DS_Store.
func ListWhole(ctx context.Context, name string) (paths, hidden []string, err error) {
	listing, err := New(nil, nil).access.list(ctx, name, wholeDirectories)
	return listing.Paths, listing.hidden, err
}

// toolFiles match the hidden names that hold no data. The Python module weir._client.folders has the same list.
var toolFiles = []string{".DS_Store", "._*", ".*.crc", ".git*", ".keep", ".ipynb_checkpoints"}

func isHiddenData(name string) bool {
	return strings.HasPrefix(name, ".") && !slices.ContainsFunc(toolFiles, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // The patterns are constants.
		return matches
	})
}

// addWhole adds the visible files below root, and notes the hidden ones.
func (l *lister) addWhole(root string, tree directory.Tree) error {
	pathOf := l.pathsBelow(root)
	names, hidden, err := directory.SplitHidden(tree, ".")
	for _, name := range names {
		l.Paths = append(l.Paths, pathOf(name))
	}
	for _, name := range hidden {
		if isHiddenData(path.Base(name)) {
			l.hidden = append(l.hidden, pathOf(name))
		}
	}
	return err
}
