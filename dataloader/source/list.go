package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/delta"
	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

// Listing is the result of resolving a name.
type Listing struct {
	// Paths are the files that a run records. For a Delta Lake table they include the current segment of its log.
	Paths []string
	// Warnings report files that are skipped or may not be read as intended.
	Warnings []string
	// Unsupported is set if the files cannot be read as a table. A command can still use them.
	Unsupported error
	// Incomplete is set if the table would lack records of the directory, or have deleted ones. Before edition.CompleteTables it
	// is only a warning.
	Incomplete error

	unlogged     []string // Paths before applyEnclosingLog, if that has changed them
	hidden       []string // see ListWhole
	hiddenImages string   // the warning about images that are skipped in favor of a table, if any
	image        string   // an image in a directory without data files, if any
}

// lister expands directories on disk, in a bucket or in the blob store.
type lister struct {
	Listing
	open  dataloader.Opener
	tree  func(root string) (directory.Tree, error)
	which selection
	// listed has the files of each directory, if they come from a flat list.
	listed map[string]pathMap
}

// pathsBelow returns a function that turns a path relative to root into the full path.
func (l *lister) pathsBelow(root string) func(name string) string {
	return func(name string) string {
		if listed, ok := l.listed[root][name]; ok && bucket.IsURL(root) { // Its key may have repeated slashes.
			return listed
		}
		return join(root, name)
	}
}

func rank(name string) directory.Rank { return directory.Rank(dataloader.RankOf(name)) }

// addDirectory adds the data files below root.
func (l *lister) addDirectory(ctx context.Context, root string, tree directory.Tree) error {
	if l.which == wholeDirectories {
		return l.addWhole(root, tree)
	}
	format, err := directory.FormatOf(tree, ".")
	if err != nil {
		return err
	}
	var names []string
	pathOf := l.pathsBelow(root)
	switch {
	case format == nil && l.which == streamFiles:
		names, err = committedSoFar(root, tree, func(name string) (io.ReadCloser, error) { return l.open(ctx, pathOf(name)) })
	case format == nil:
		names, err = l.walk(ctx, root, tree, pathOf)
	case *format == directory.Delta:
		names, err = l.deltaFiles(ctx, root, tree)
	default:
		l.Unsupported = unsupportedError(root, format)
	}
	isUnsupportedTable := format != nil && l.Unsupported != nil
	if err == nil && isUnsupportedTable {
		names, err = directory.All(tree, ".")
	}
	for _, name := range names {
		l.Paths = append(l.Paths, pathOf(name))
	}
	return err
}

func unsupportedError(root string, format *directory.Format) error {
	var recipe string
	if *format == directory.Iceberg {
		recipe = ", as in docs/guides/recipes.md"
	}
	return fmt.Errorf("%s is an %s table, which Weir does not support; its data files include deleted records, so export the table as Parquet%s",
		root, format.Name, recipe)
}

func unappliedLog(root string, format *directory.Format) string {
	return fmt.Sprintf("%s: the files belong to a table in the %s format and are read without its log, so deleted records may be included", root, format.Name)
}

func (l *lister) walk(ctx context.Context, root string, tree directory.Tree, pathOf func(name string) string) ([]string, error) {
	s := newSniffer(ctx, l.open, pathOf)
	found, hasTable, err := s.walk(root, tree)
	if err == nil && l.which == statedFiles && !hasTable { // Only then has a run recorded the other files; see allFiles.
		s = newSniffer(ctx, l.open, pathOf)
		s.acceptsUnknown = true
		found, _, err = s.walk(root, tree)
	}
	if err != nil {
		return nil, err
	}
	if l.which == allFiles && !hasTable {
		return directory.Visible(tree, ".")
	}
	if len(found.Files) == 0 {
		l.image = findImage(tree, ".")
	}
	if lost := lostData(s, tree, found); len(lost) > 0 {
		l.failf("%s: the table would lack %s, because only %s would be read; move or convert the files so that they are alike and at the same depth, "+
			"or select the files to read with a glob pattern", root, abbreviate(lost), abbreviate(found.Files))
	} else {
		l.reportSkipped(root, tree, found)
		l.reportUnrecognized(root, found.Files, s.unrecognized)
	}
	if len(found.Merged) > 1 {
		l.Warnings = append(l.Warnings, fmt.Sprintf("%s: the subdirectories %s are read as one table; to read only one, specify its path",
			root, abbreviate(found.Merged)))
	}
	return l.committed(ctx, root, tree, pathOf, found.Files)
}

// abbreviate joins the first few names and counts the rest.
func abbreviate(names []string) string {
	const maxListed = 3
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}

// deltaFiles returns the log segment and the live data files of a Delta Lake table.
func (l *lister) deltaFiles(ctx context.Context, root string, tree directory.Tree) (names []string, err error) {
	files, segment, err := readDelta(ctx, l.open, root, tree, l.pathsBelow(root))
	if _, ok := errors.AsType[*delta.UnsupportedError](err); ok {
		l.Unsupported = err
		return nil, nil
	}
	logAndData := segment
	for _, f := range files {
		logAndData = append(logAndData, f.Path)
	}
	return logAndData, err
}

// readDelta replays the log of the table at root. The returned paths are relative to root.
func readDelta(ctx context.Context, open dataloader.Opener, root string, tree directory.Tree, pathOf func(string) string) (
	files []dataloader.File, segment []string, err error,
) {
	names, _, err := tree.List(directory.Delta.Dir)
	if err == nil {
		names, err = delta.Segment(names)
	}
	log := make(map[string]string, len(names))
	for _, name := range names {
		segment = append(segment, path.Join(directory.Delta.Dir, name))
		log[name] = pathOf(segment[len(segment)-1])
	}
	if err == nil {
		files, err = dataloader.DeltaFiles(ctx, open, log)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", root, err)
	}
	return files, segment, nil
}

// checkEnclosing detects whether the listed files belong to a table with a transaction log whose root is dir or an
// ancestor. Files that the user named explicitly, and partitions of a Delta Lake table or a Spark sink, are read by the
// log if that is possible, and otherwise with a warning. Other directories are marked as unsupported.
func (l *lister) checkEnclosing(ctx context.Context, name, dir string, isExplicit bool) {
	if len(l.Paths) == 0 || l.Unsupported != nil {
		return
	}
	formats := l.possibleFormats(isExplicit)
	for {
		for _, format := range formats {
			tree, err := l.tree(join(dir, format.Dir))
			if err != nil { // The user may lack access outside the path that they specified.
				continue
			}
			files, _, err := tree.List(".")
			if err != nil || !format.Matches(files) {
				continue
			}
			switch {
			case l.applyEnclosingLog(ctx, name, dir, format, files):
			case isExplicit || format == directory.Delta || format == directory.SparkSink:
				l.Warnings = append(l.Warnings, unappliedLog(dir, &format))
			default:
				l.Unsupported = unsupportedError(dir, &format)
			}
			return
		}
		if !isInsideTable(lastSegment(dir)) {
			return
		}
		above, ok := parent(dir)
		if !ok {
			return
		}
		dir = above
	}
}

// possibleFormats returns the formats whose data files are named like the listed ones. Looking for each costs a request.
func (l *lister) possibleFormats(isExplicit bool) (formats []directory.Format) {
	name := strings.ToLower(lastSegment(l.Paths[0]))
	if strings.HasSuffix(name, ".parquet") {
		formats = append(formats, directory.Formats...)
	}
	if isSparkFile(name) {
		formats = append(formats, directory.SparkSink)
	}
	if isExplicit && strings.Contains(name, "-tid-") { // A directory has its own markers, which are applied.
		formats = append(formats, directory.Databricks)
	}
	return formats
}

// isInsideTable reports whether a directory has a name that table formats use below their root.
func isInsideTable(name string) bool {
	isNumberOrDate := name != "" && strings.Trim(name, "0123456789-") == ""
	return directory.IsPartition(name) || name == "data" || isNumberOrDate
}

// addMatches adds the files that a name matched, and expands the directories that it matched.
func (l *lister) addMatches(ctx context.Context, name string, files, dirs []string, treeOf func(dir string) (directory.Tree, error)) error {
	l.Paths = files
	isLiteral := len(dirs) == 1 && slices.Equal(segments(dirs[0]), segments(name))
	for _, dir := range dirs {
		if !isLiteral && directory.Hidden(lastSegment(dir)) {
			continue
		}
		tree, err := treeOf(dir)
		if err == nil {
			err = l.addDirectory(ctx, dir, tree)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case l.which == wholeDirectories: // The remaining checks are for tables.
	case len(dirs) > 0 && len(l.Paths) == 0:
		return noTableError(name, l.image)
	case len(files) > 0:
		if dir, ok := parent(files[0]); ok {
			l.checkEnclosing(ctx, name, dir, true)
		}
	case len(dirs) > 0 && isInsideTable(lastSegment(dirs[len(dirs)-1])):
		if dir, ok := parent(dirs[len(dirs)-1]); ok {
			l.checkEnclosing(ctx, name, dir, false)
		}
	}
	return nil
}

var errNoData = errors.New("contains no data files")

func noDataError(name string) error {
	return fmt.Errorf("directory %s %w; file names must end in %s, unless you state a format, as in read: {format: tsv}", name, errNoData, dataloader.Endings())
}

// addPaths is addMatches for a flat list of the files that a name matches or contains.
func (l *lister) addPaths(ctx context.Context, name string, paths []string) error {
	files, dirs, dirContents := groupByDirectory(name, paths)
	l.listed = dirContents
	l.reportAmbiguous(name, paths)
	return l.addMatches(ctx, name, files, dirs, func(dir string) (directory.Tree, error) { return dirContents[dir].tree(), nil })
}

// Skipped returns a subdirectory that would be skipped when reading a directory with these relative file paths, or "".
func Skipped(paths []string) string {
	found, _ := directory.Walk(directory.NewPaths(paths), rank) // A table with a log is not walked.
	if !hasTable(found.Files) && slices.ContainsFunc(paths, dataloader.IsImage) {
		return "" // Each image is a record; see Files.Records.
	}
	if i := slices.IndexFunc(found.Skipped, func(path string) bool { return strings.HasSuffix(path, "/") }); i >= 0 {
		return found.Skipped[i]
	}
	return ""
}
