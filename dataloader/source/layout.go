package source

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// This file recognizes directories of files whose layout makes Weir read something other than what the user intends.

// The usual names of the directories that hold the sets of a split. Test sets are in the order of preference.
var (
	trainingNames = []string{"train", "training"}
	testNames     = []string{"val", "valid", "validation", "dev", "eval", "test", "testing"}
)

// checkNotSplit rejects a directory whose subdirectories are the sets of a split, each with its own classes. names are
// the relative paths of its files. A class may still be called train, as in a dataset of vehicles.
func checkNotSplit(dir string, names []string) error {
	isNested := make(map[string]bool) // by subdirectory
	spelling := make(map[string]string)
	for _, name := range names {
		if top, rest, ok := strings.Cut(name, "/"); ok {
			isNested[top], spelling[strings.ToLower(top)] = isNested[top] || strings.Contains(rest, "/"), top
		}
	}
	find := func(candidates []string, nested bool) string {
		for _, name := range candidates {
			if top, ok := spelling[name]; ok && isNested[top] == nested {
				return top
			}
		}
		return ""
	}
	train, test := find(trainingNames, true), find(testNames, true)
	if train == "" || (test == "" && find(testNames, false) == "" && len(isNested) > 1) {
		return nil
	}
	fix := fmt.Sprintf("'data: %s/%s'", dir, train)
	if test != "" {
		fix += fmt.Sprintf(" and 'test: %s/%s'", dir, test)
	}
	return fmt.Errorf("%s: the subdirectory %s looks like a training set, but would be read as one class; set %s, or rename it if it is a class",
		dir, train, fix)
}

// findImage returns the path of an image in one of the directories or a few levels below, or "".
func findImage(tree directory.Tree, dirs ...string) string {
	return findFile(tree, func(file string) bool { return isVisibleImage(path.Base(file)) }, dirs...)
}

// findFile is findImage for any kind of file. The directories are not part of the table and may be huge, so it looks at few
// of them and ignores errors.
func findFile(tree directory.Tree, matches func(file string) bool, queue ...string) string {
	const maxDirectories = 32
	queue = slices.Clone(queue)
	for i := 0; i < min(len(queue), maxDirectories); i++ {
		files, dirs, _ := tree.List(path.Clean(queue[i]))
		for _, name := range files {
			if file := path.Join(queue[i], name); matches(file) {
				return file
			}
		}
		for _, dir := range dirs[:min(len(dirs), maxDirectories/4)] {
			if !directory.Hidden(dir) {
				queue = append(queue, path.Join(queue[i], dir))
			}
		}
	}
	return ""
}

func isVisibleImage(name string) bool { return dataloader.IsImage(name) && !isClutter(name) }

// hiddenImages returns a warning if a directory is read as a table although it has subdirectories of images.
func hiddenImages(root string, tree directory.Tree, found directory.Result) string {
	dirs := slices.DeleteFunc(slices.Clone(found.Skipped), func(name string) bool { return !strings.HasSuffix(name, "/") })
	image := findImage(tree, dirs...)
	if image == "" {
		return ""
	}
	return fmt.Sprintf("%s is read as the table %s, so images such as %s are skipped; to read the images, move the table out of the directory",
		root, abbreviate(found.Files), image)
}

// ExplainTable adds a line to an error from reading name as a table, if name is a directory that also has images.
// Otherwise, or if the directory cannot be listed on this machine, it returns the error unchanged.
func (f *Files) ExplainTable(ctx context.Context, name string, err error) error {
	if listing, listErr := f.list(ctx, name, allFiles); listErr == nil && listing.hiddenImages != "" {
		return fmt.Errorf("%w\n%s", err, listing.hiddenImages)
	}
	return err
}

// noTableError is noDataError for a directory that may have an image.
func noTableError(name, image string) error {
	if image == "" {
		return noDataError(name)
	}
	return fmt.Errorf("directory %s %w, only images such as %s; to train a PyTorch module on them, pass the directory to a split step "+
		"or to weir.train, as in docs/guides/text-and-images.md", name, errNoData, image)
}
