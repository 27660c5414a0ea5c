package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/internal/edition"
)

// Table lists the data files that one or more names refer to, ready to be read.
type Table struct {
	Files []dataloader.File
	// Header names the columns if the files have no header line.
	Header []string
	// Notes report what was skipped or inferred.
	Notes []string

	edition edition.Edition
}

// addFindings adds the warnings of a listing to the notes, and returns its reason why the files cannot be read.
func (t *Table) addFindings(l Listing) error {
	t.Notes = append(t.Notes, l.Warnings...)
	if l.Incomplete != nil && !t.edition.Has(edition.CompleteTables) {
		t.Notes = append(t.Notes, l.Incomplete.Error())
		return l.Unsupported
	}
	return cmp.Or(l.Unsupported, l.Incomplete)
}

// Table returns the data files that the names refer to, by the rules of an edition. The files that the run recorded at
// submission take precedence: a file or a Delta Lake commit that appeared later is not read, and a deleted file is
// reported by name.
//
// Multiple names are treated as a shell's expansion of a glob, so key=value directories below their common directory
// are partitions.
func (f *Files) Table(ctx context.Context, e edition.Edition, p dataloader.Preparation, names ...string) (Table, error) {
	if p.Format != "" {
		return f.table(ctx, e, statedFiles, p, names)
	}
	t, err := f.table(ctx, e, tableFiles, p, names)
	if errors.Is(err, errNoData) && p.Trained != nil {
		return f.table(ctx, e, statedFiles, p, names)
	}
	return t, err
}

func (f *Files) table(ctx context.Context, e edition.Edition, which selection, p dataloader.Preparation, names []string) (t Table, err error) {
	t.Header, t.edition = p.Header, e
	for _, name := range names {
		first, archive := len(t.Files), f.recallArchive(ctx, p.Blocks, name)
		err := f.addFiles(ctx, &t, name, which)
		if err == nil && archive != nil {
			err = archive.identify(ctx, t.Files[first:])
		}
		if err != nil {
			return Table{}, err
		}
		if len(t.Files) == first && len(Select(name, f.submitted)) > 0 {
			paths, image := pathsOf(Select(name, f.submitted)), ""
			if i := slices.IndexFunc(paths, dataloader.IsImage); i >= 0 {
				image = lastSegment(paths[i])
			}
			return Table{}, noTableError(name, image)
		}
		if len(t.Files) == first {
			return Table{}, fmt.Errorf("%s: no such file", name)
		}
	}
	root := names[0]
	if len(names) > 1 {
		root = CommonDirectory(names)
	}
	for _, file := range t.Files {
		if file.Options != nil && file.Options.Schema != nil {
			file.Options.OnlySchema = true
		}
	}
	addPartitions(root, t.Files)
	f.expect(t.Files)
	var notes []string
	p.Edition = max(e, edition.First)
	t.Files, t.Header, notes, err = p.PrepareWithHeader(ctx, f.Open, t.Files)
	t.Notes = append(t.Notes, notes...)
	return t, err
}

const upgradeAdvice = "this run uses an earlier edition; upgrade all nodes and submit it again"

func (f *Files) addFiles(ctx context.Context, t *Table, name string, which selection) error {
	var paths []string
	seen := make(map[string]bool) // Two inputs may include the same file.
	for _, file := range Select(name, f.submitted) {
		if path := file.GetPath(); !seen[path] {
			seen[path], paths = true, append(paths, path)
		}
	}
	isListed := len(paths) == 0
	if isListed {
		listing, err := f.list(ctx, name, which)
		if listing.unlogged != nil && !t.edition.Has(edition.CompleteTables) {
			listing.Paths = listing.unlogged
			listing.Warnings = []string{fmt.Sprintf("%s: the table is read without its log, because %s", name, upgradeAdvice)}
		}
		if err := cmp.Or(err, t.addFindings(listing)); err != nil {
			return err
		}
		paths = listing.Paths
	}
	f.access.expect(paths)
	files, dirs, dirContents := groupByDirectory(name, paths)
	for _, path := range files {
		t.Files = append(t.Files, f.describe(path, nil))
	}
	for _, dir := range dirs {
		if directory.Hidden(lastSegment(dir)) && !slices.Equal(segments(dir), segments(name)) {
			continue // A glob skips it, but the run may have recorded it for a command.
		}
		if err := f.addDirectory(ctx, t, dir, dirContents[dir], which, isListed); err != nil {
			return err
		}
	}
	return nil
}

// addDirectory repeats the selection of lister.addDirectory on the files that it listed.
func (f *Files) addDirectory(ctx context.Context, t *Table, dir string, paths pathMap, which selection, isListed bool) error {
	tree := paths.tree()
	format, err := directory.FormatOf(tree, ".")
	switch {
	case err != nil:
		return err
	case format == nil:
		l := lister{open: f.Open, which: which}
		names, err := l.walk(ctx, dir, tree, paths.pathOf)
		for _, name := range names {
			t.Files = append(t.Files, f.describe(paths[name], nil))
		}
		if isListed {
			return cmp.Or(err, l.Unsupported)
		}
		return cmp.Or(err, t.addFindings(l.Listing)) // A client may have recorded more files than are read.
	case *format != directory.Delta:
		return unsupportedError(dir, format)
	}
	files, _, err := readDelta(ctx, f.Open, dir, tree, paths.pathOf)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("%s: the latest version of the Delta Lake table has no records", dir)
	}
	for _, file := range files {
		path, found := paths[file.Path]
		if !found {
			return fmt.Errorf("%s: the Delta Lake log lists %s, which does not exist; copy the whole table", dir, file.Path)
		}
		t.Files = append(t.Files, f.describe(path, file.Options))
	}
	return nil
}

func (f *Files) describe(path string, options *dataloader.FileOptions) dataloader.File {
	return dataloader.File{Path: path, SHA256: f.known[path].GetSha256(), Bytes: int64(f.known[path].GetBytes()), Options: options}
}

// partitionsOf returns the key=value directories of a file below root, outermost first.
func partitionsOf(root, file string) (pairs [][2]string) {
	relative := Relative(root, file)
	for _, name := range relative[:max(len(relative)-1, 0)] {
		if directory.IsPartition(name) {
			key, value := directory.Partition(name)
			pairs = append(pairs, [2]string{key, value})
		}
	}
	return pairs
}

// addPartitions gives every file a constant for each key of the table's key=value directories. The type of a key is
// inferred from all its values.
func addPartitions(root string, files []dataloader.File) {
	var keys []string
	values := make(map[string][]string) // by key, one value per file
	for i, file := range files {
		if file.Options != nil { // Delta Lake has its partition values in the log.
			continue
		}
		for _, pair := range partitionsOf(root, file.Path) {
			if values[pair[0]] == nil {
				keys = append(keys, pair[0])
				values[pair[0]] = make([]string, len(files))
			}
			values[pair[0]][i] = pair[1]
		}
	}
	for _, key := range keys {
		field := dataloader.FieldOf(key, values[key])
		isNoDate := func(value string) bool { _, err := time.Parse(time.DateOnly, value); return err != nil && value != "" }
		if !slices.ContainsFunc(values[key], isNoDate) {
			field.Storage = dataloader.StoreDate
		}
		for i := range files {
			if files[i].Options == nil {
				files[i].Options = new(dataloader.FileOptions)
			}
			files[i].Options.Constants = append(files[i].Options.Constants, dataloader.Constant{Field: field, Value: values[key][i]})
		}
	}
}
