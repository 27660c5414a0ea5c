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

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// This file reports the files and partitions of a directory that are left out of its table.

func (l *lister) warnf(format string, args ...any) {
	l.Warnings = append(l.Warnings, fmt.Sprintf(format, args...))
}

// failf sets Incomplete, unless it is set.
func (l *lister) failf(format string, args ...any) {
	if l.Incomplete == nil {
		l.Incomplete = fmt.Errorf(format, args...)
	}
}

// lostData returns the skipped files that evidently hold records of a table: a table in a subdirectory, a file that is
// numbered like the ones that are read, a file in a format for records only, or the only content of a partition. Other
// files are more likely metadata, and a file with the name of one that is read is a copy in another format.
func lostData(s *sniffer, tree directory.Tree, found directory.Result) (lost []string) {
	if len(found.Files) == 0 {
		return nil
	}
	stems, series := make(map[string]bool), make(map[string]bool)
	for _, file := range found.Files {
		stems[stemOf(file)], series[seriesOf(file)] = true, true
	}
	partitions := enclosingPartitions(found.Files)
	below := newSniffer(s.ctx, s.open, s.pathOf) // Its findings and errors are not those of the table.
	isTable := func(file string) bool {
		fileRank := below.rank(file)
		return fileRank == directory.Always || (fileRank == directory.Fallback && path.Ext(file) == path.Ext(found.Files[0]))
	}
	for _, name := range slices.Concat(found.Skipped, s.unrecognized) {
		dir := path.Dir(name)
		switch {
		case strings.HasSuffix(name, "/") && slices.Contains(testNames, strings.ToLower(path.Base(name))): // It is held out on purpose.
		case strings.HasSuffix(name, "/"):
			if file := findFile(tree, isTable, name); file != "" {
				lost = append(lost, file)
			}
		case !directory.MayBeParquet(name) || dataloader.IsImage(name) || stems[stemOf(name)] || path.Ext(name) == ".log":
		case series[seriesOf(name)] && seriesOf(name) != path.Base(stemOf(name)),
			directory.IsForeignTable(name),
			directory.IsPartition(path.Base(dir)) && !partitions[dir+"/"]:
			lost = append(lost, name)
		}
	}
	return lost
}

// stemOf returns a path without the extensions of its file.
func stemOf(file string) string {
	dir, name := path.Split(file)
	stem, _, _ := strings.Cut(name, ".")
	return dir + stem
}

var digits = lazyregexp.New(`\d+`)

// seriesOf returns what the names of numbered files have in common, such as day-# for day-1.csv and day-22.json.
func seriesOf(file string) string { return digits().ReplaceAllString(path.Base(stemOf(file)), "#") }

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
		l.Unsupported = fmt.Errorf("%s: no data file is committed (found %s); wait for the writer to commit", root, abbreviate(files))
		return directory.Visible(tree, ".")
	}
	if len(commits.Excluded) > 0 {
		l.warnf("%s: skipped %s, which the writer has not committed or has removed", root, abbreviate(commits.Excluded))
	}
	if len(commits.Missing) > 0 {
		l.failf("%s: %s lists files that are missing or skipped: %s; restore them or, if they were deleted on purpose, select the others with a glob pattern",
			root, directory.SparkSink.Dir, abbreviate(commits.Missing))
	}
	return commits.Files, nil
}

// reportAmbiguous reports the objects that groupByDirectory has left out.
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
		l.failf("%s: %s cannot be read, because another key differs only in repeated slashes; rename one of them", name, abbreviate(skipped))
	}
}

// applyEnclosingLog removes from Paths the files that the log of the table at root has removed or not committed. log has the
// files of format.Dir. It reports false, and changes nothing, if the user has named one file or the log cannot be applied.
func (l *lister) applyEnclosingLog(ctx context.Context, name, root string, format directory.Format, log []string) bool {
	isStream := l.which == streamFiles
	selectsFiles := format == directory.SparkSink || format == directory.Databricks
	if (isStream && !selectsFiles) || slices.Equal(segments(name), segments(l.Paths[0])) {
		return false
	}
	var names []string
	for _, file := range l.Paths {
		below := Relative(root, file)
		isInside := len(below)+len(segments(root)) == len(segments(file))
		if !isInside || (format == directory.Databricks && len(below) > 1) { // The file has another log.
			return false
		}
		names = append(names, strings.Join(below, "/"))
	}
	all := slices.Clone(names)
	for _, file := range log {
		all = append(all, path.Join(format.Dir, file))
	}
	isCurrent, ok := l.currentFiles(ctx, root, format, directory.NewPaths(slices.Compact(slices.Sorted(slices.Values(all)))), names)
	if !ok && isStream { // It would train on uncommitted files, and has no warnings.
		l.Unsupported = fmt.Errorf("%s: the %s log cannot be read, so the committed files are unknown; restore the log", root, format.Name)
		return true
	}
	if !ok {
		return false
	}
	var current, excluded []string
	for i, file := range l.Paths {
		if isCurrent[names[i]] {
			current = append(current, file)
		} else {
			excluded = append(excluded, names[i])
		}
	}
	switch {
	case isStream:
		l.Paths = current
	case len(current) == 0:
		l.failf("%s: the %s log has removed or not committed all selected files (%s); select files of the current version",
			root, format.Name, abbreviate(excluded))
	case len(excluded) > 0:
		l.unlogged, l.Paths = l.Paths, current
		l.warnf("%s: skipped %s, which the writer has not committed or has removed", root, abbreviate(excluded))
	}
	return true
}

// currentFiles returns a set that has those of the files that belong to the latest version of a table. ok is false if the log
// is unsupported or cannot be read.
func (l *lister) currentFiles(ctx context.Context, root string, format directory.Format, tree directory.Tree, files []string) (_ map[string]bool, ok bool) {
	isCurrent := make(map[string]bool)
	pathOf := l.pathsBelow(root)
	switch format {
	case directory.Delta:
		live, _, err := readDelta(ctx, l.open, root, tree, pathOf)
		for _, f := range live {
			isCurrent[f.Path] = true
		}
		return isCurrent, err == nil
	case directory.SparkSink, directory.Databricks:
		commits, err := directory.ApplyCommits(tree, func(name string) (io.ReadCloser, error) { return l.open(ctx, pathOf(name)) }, files)
		for _, file := range commits.Files {
			isCurrent[file] = true
		}
		return isCurrent, err == nil
	}
	return nil, false
}
