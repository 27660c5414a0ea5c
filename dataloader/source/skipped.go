package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// This file reports the files and partitions of a directory that are left out of its table.

func (l *lister) warnf(format string, args ...any) {
	l.Warnings = append(l.Warnings, fmt.Sprintf(format, args...))
}

// reportSkipped warns about the files and subdirectories that were skipped because others took precedence.
func (l *lister) reportSkipped(root string, tree directory.Tree, found directory.Result) {
	skipped := slices.Clone(found.Skipped)
	if warning := hiddenImages(root, tree, found); warning != "" {
		l.hiddenImages = warning
		l.Warnings = append(l.Warnings, warning)
		skipped = slices.DeleteFunc(skipped, func(name string) bool { return strings.HasSuffix(name, "/") && findImage(tree, name) != "" })
	}
	if len(skipped) > 0 {
		l.warnf("%s: skipped %s; to read those files, specify them with a glob pattern", root, abbreviate(skipped))
	}
}

// reportUnrecognized warns about files in unsupported formats, and names the partitions that contain only such files.
func (l *lister) reportUnrecognized(root string, selected, unrecognized []string) {
	if len(selected) == 0 || len(unrecognized) == 0 {
		return
	}
	lost := enclosingPartitions(unrecognized)
	for partition := range enclosingPartitions(selected) {
		delete(lost, partition)
	}
	var consequence string
	if len(lost) > 0 {
		consequence = ", so nothing is read from " + abbreviate(slices.Sorted(maps.Keys(lost)))
	}
	l.warnf("%s: skipped %s (not recognized as data)%s; if such files hold records, rename or convert them to a supported format, "+
		"or select them with a glob pattern and set read: {format: FORMAT}",
		root, abbreviate(unrecognized), consequence)
}

// enclosingPartitions returns the set of the key=value directories in relative paths, each with a trailing slash.
func enclosingPartitions(files []string) map[string]bool {
	partitions := make(map[string]bool)
	for _, file := range files {
		for dir := path.Dir(file); dir != path.Dir(dir); dir = path.Dir(dir) {
			if directory.IsPartition(path.Base(dir)) {
				partitions[dir+"/"] = true
			}
		}
	}
	return partitions
}

// committed returns the files that the commit logs below root select. If the logs yield no table, it sets Unsupported and
// returns the logs and all files. A command can still use these files, and a step that reads them as a table gets the
// same error.
func (l *lister) committed(ctx context.Context, root string, tree directory.Tree, pathOf func(string) string, files []string) ([]string, error) {
	open := func(name string) (io.ReadCloser, error) { return l.open(ctx, pathOf(name)) }
	commits, err := directory.ApplyCommits(tree, open, files)
	switch {
	case errors.As(err, new(*directory.LogError)):
		l.Unsupported = fmt.Errorf("%s: %w", root, err)
		return directory.Visible(tree, ".")
	case err != nil:
		return nil, fmt.Errorf("%s: %w", root, err)
	case len(commits.Files) == 0 && len(files) > 0:
		l.Unsupported = fmt.Errorf("%s: no data file is committed (found %s); wait for the writer to commit, or specify the files with a glob pattern",
			root, abbreviate(files))
		return directory.Visible(tree, ".")
	}
	if len(commits.Excluded) > 0 {
		l.warnf("%s: skipped %s, which the writer has not committed or has removed", root, abbreviate(commits.Excluded))
	}
	if len(commits.Missing) > 0 {
		l.warnf("%s: %s lists files that are missing or skipped: %s; restore them unless they were deleted on purpose",
			root, directory.SparkSink.Dir, abbreviate(commits.Missing))
	}
	return commits.Files, nil
}

// reportAmbiguous warns of the objects that groupByDirectory has left out.
func (l *lister) reportAmbiguous(name string, paths []string) {
	depth := len(segments(name))
	var skipped []string
	for _, file := range paths {
		dir, relative := splitAt(file, depth)
		if relative != "" && l.listed[dir][relative] != file {
			skipped = append(skipped, file)
		}
	}
	if len(skipped) > 0 {
		l.warnf("%s: skipped %s, because another key differs only in repeated slashes; rename one of them", name, abbreviate(skipped))
	}
}
