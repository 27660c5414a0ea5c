package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
)

// MaxLabeledFiles limits a directory of files for training. A dataloader.Dataset lists every file, and each task of a
// job holds that list in memory.
const MaxLabeledFiles = 100_000

// ListAll is like List, but a directory without a table contributes all its files that are not hidden.
func ListAll(ctx context.Context, name string) (Listing, error) {
	return New(nil, nil).access.list(ctx, name, allFiles)
}

// selection determines which files a directory contributes to a listing.
type selection int

const (
	tableFiles       selection = iota // see directory.Walk
	allFiles                          // tableFiles if any is certainly a table, and otherwise all that are not hidden
	statedFiles                       // tableFiles if any is certainly a table, and otherwise also the files of unknown formats
	streamFiles                       // see directory.Every
	wholeDirectories                  // all that are not hidden
)

func hasTable(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return rank(name) == directory.Always })
}

// isClutter reports whether a relative path is hidden, or is a file that an operating system leaves in directories.
func isClutter(name string) bool {
	return slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool {
		return strings.HasPrefix(part, ".") || slices.Contains([]string{"__macosx", "@eadir", "thumbs.db", "desktop.ini"}, strings.ToLower(part))
	})
}

// isOtherImage reports whether a file is a photograph in a format that dataloader.IsImage does not accept.
func isOtherImage(name string) bool {
	return slices.Contains([]string{".heic", ".heif", ".avif", ".jfif", ".jp2", ".jxl"}, strings.ToLower(path.Ext(name)))
}

// Records returns the files of a directory that holds one record per file, or no files if the name refers to a table or
// to anything but one directory. If the directory has images, they are the records. Otherwise all its files are.
//
// If label is not empty, each record has a column of that name, whose value is the subdirectory that contains the file.
func (f *Files) Records(ctx context.Context, name, label string) (t Table, err error) {
	paths := pathsOf(Select(name, f.submitted))
	if len(paths) == 0 {
		listing, err := f.list(ctx, name, allFiles)
		if err != nil && !errors.Is(err, errNoData) {
			return t, err
		}
		paths = listing.Paths
	}
	files, dirs, contents := groupByDirectory(name, paths)
	if len(files) > 0 || len(dirs) != 1 {
		return t, nil
	}
	members := contents[dirs[0]]
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(members)), isClutter)
	hasImages := slices.ContainsFunc(names, func(name string) bool {
		return dataloader.IsImage(name) && (label == "" || strings.Contains(name, "/"))
	})
	f.access.expect(paths)
	found, isTable, err := newSniffer(ctx, f.Open, members.pathOf).walk(dirs[0], members.tree())
	if err != nil || isTable || (len(found.Files) > 0 && !hasImages) {
		return t, nil // Table reports the error.
	}
	var skipped []string
	classes := make(map[string]bool)
	for _, name := range names {
		class, _, inClass := strings.Cut(name, "/")
		if (hasImages && !dataloader.IsImage(name)) || (label != "" && !inClass) {
			skipped = append(skipped, name)
			continue
		}
		if label != "" && len(t.Files) == MaxLabeledFiles {
			return Table{}, fmt.Errorf("%s has more than %d files, the limit for one dataset; use a subset, or train in a command step",
				lastSegment(dirs[0]), MaxLabeledFiles)
		}
		t.Files = append(t.Files, f.describe(members[name], dataloader.AsRecord(hasImages, label, class)))
		classes[strings.ToLower(class)] = true
	}
	if i := slices.IndexFunc(skipped, isOtherImage); i >= 0 && len(t.Files) > 0 && (label == "" || strings.Contains(skipped[i], "/")) {
		return Table{}, fmt.Errorf("%s: %s is an image in an unsupported format; convert such files to JPEG or PNG, or move them out of the directory",
			lastSegment(dirs[0]), skipped[i])
	}
	isSubset := func(name string) bool { return classes[name] }
	if label != "" && classes["train"] && slices.ContainsFunc(testNames, isSubset) {
		t.Notes = append(t.Notes, fmt.Sprintf("%s: the subdirectory train is read as a class; if it holds the training set, "+
			"pass it as 'data', and the test set's directory as 'test'", lastSegment(dirs[0])))
	}
	switch {
	case len(skipped) == 0:
	case len(t.Files) == 0:
		return t, fmt.Errorf("%w, or each class must have a subdirectory, as in cat/%s", noDataError(lastSegment(dirs[0])), path.Base(skipped[0]))
	default:
		t.Notes = append(t.Notes, fmt.Sprintf("%s: skipped %s; files outside a class's subdirectory, and other files among images, are not records",
			lastSegment(dirs[0]), abbreviate(skipped)))
	}
	if label != "" {
		records := slices.DeleteFunc(names, func(name string) bool { return hasImages && !dataloader.IsImage(name) })
		if err := checkNotSplit(lastSegment(dirs[0]), records); err != nil {
			return Table{}, err
		}
	}
	isClass := func(name string) bool {
		return !slices.Contains(trainingNames, name) && !slices.Contains(testNames, name)
	}
	if label != "" && len(classes) > 1 && classes["train"] && !slices.ContainsFunc(slices.Collect(maps.Keys(classes)), isClass) {
		return Table{}, fmt.Errorf("%s: its subdirectories are the sets of a split, but would be read as classes; give each class a subdirectory "+
			"in them, and pass train as 'data' and another set as 'test'", lastSegment(dirs[0]))
	}
	return t, nil
}
