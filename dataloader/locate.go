package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Location is where a record is in the files of a dataset.
type Location struct {
	// File is the suffix of the path that distinguishes the file from the dataset's other files.
	File string
	// Line is the 1-based line on which the record begins, or 0 if the whole file is one record. If IsRow is set, the
	// format has no lines, and Line counts records instead.
	Line  int64
	IsRow bool
}

// Locate returns the locations of the records with the given indexes. It reads only the files that hold them, and fails
// if one has changed.
func Locate(ctx context.Context, open Opener, d Dataset, records []int) (map[int]Location, error) {
	d, err := d.assignedByName(ctx, open)
	if err != nil {
		return nil, err
	}
	wanted := slices.Compact(slices.Sorted(slices.Values(records)))
	found := make(map[int]Location)
	index, selected := uint64(0), 0 // the next record's index in the files and in the dataset
	for _, f := range d.Files {
		if len(wanted) == 0 {
			break
		}
		skipTo, count := index+uint64(f.Skip), 0
		for i := skipTo; i < index+uint64(f.Records); i++ {
			if d.Selection.contains(i) {
				count++
			}
		}
		if isCounted := f.Records > 0 || f.IsRecord(); isCounted && selected+count <= wanted[0] {
			index, selected = index+uint64(f.Records), selected+count
			continue
		}
		name := d.distinctName(f)
		visit := func(locate func() Location) {
			index++
			if index <= skipTo || !d.Selection.contains(index-1) {
				return
			}
			selected++
			if len(wanted) > 0 && wanted[0] == selected-1 {
				at := locate()
				at.File = name
				found[wanted[0]], wanted = at, wanted[1:]
			}
		}
		if f.IsRecord() {
			visit(func() Location { return Location{} })
		} else if err := d.eachLocation(ctx, open, f, visit); err != nil {
			return nil, err
		}
	}
	if len(wanted) > 0 {
		return nil, fmt.Errorf("dataset: there is no record %d, because the files have %d", wanted[0]+1, selected)
	}
	return found, nil
}

// assignedByName is like assigned, but does not read the content of files that are one record each.
func (d Dataset) assignedByName(ctx context.Context, open Opener) (Dataset, error) {
	return d.assigned(ctx, func(ctx context.Context, name string) (Input, error) {
		if len(d.Files) > 0 && d.Files[0].IsRecord() {
			empty, _ := withoutContent(open, File{Bytes: 1, Options: d.Files[0].Options})
			return empty(ctx, name)
		}
		return open(ctx, name)
	})
}

// linePosition matches the position with which the readers of line-based formats begin an error.
var linePosition = regexp.MustCompile(`^:(\d+):`)

// eachLocation calls visit for each valid record of a file.
func (d Dataset) eachLocation(ctx context.Context, open Opener, f File, visit func(locate func() Location)) error {
	invalid, err := d.invalidRecords(ctx, open, f)
	if err != nil {
		return err
	}
	in, err := openInput(ctx, open, f, d.rules())
	if err != nil {
		return err
	}
	defer in.close()
	r, failure := in.newReader()
	if r != nil && len(r.Columns().Header) > 0 {
		r.Columns().Projection = []int{0}
	}
	row := int64(0)
	locate := func() Location {
		position := strings.TrimPrefix(r.WrapError(0, io.EOF).Error(), baseName(f.Path))
		if match := linePosition.FindStringSubmatch(position[max(strings.IndexByte(position, ':'), 0):]); match != nil {
			if line, err := strconv.ParseInt(match[1], 10, 64); err == nil {
				return Location{Line: line}
			}
		}
		return Location{Line: row, IsRow: true}
	}
	for r != nil && failure == nil {
		_, err := r.ReadStrings()
		if errors.Is(err, io.EOF) {
			break
		}
		row++
		if len(invalid) > 0 && invalid[0] == row-1 {
			invalid = invalid[1:]
		} else {
			failure = cmp.Or(err, ctx.Err())
			if failure == nil {
				visit(locate)
			}
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	_, err = in.verify(f)
	return cmp.Or(err, failure)
}

// distinctName returns a file's path without the directories that all files of the dataset share.
func (d Dataset) distinctName(f File) string {
	clean := func(f File) string {
		name := shownPath(f.Path)
		if strings.Contains(name, "://") {
			name, _, _ = strings.Cut(name, "?") // The query may hold a signature.
		}
		return name
	}
	name := clean(f)
	shared, _ := path.Split(name)
	for _, other := range []File{d.Files[0], d.Files[len(d.Files)-1]} { // The files are sorted.
		for !strings.HasPrefix(clean(other), shared) {
			shared, _ = path.Split(strings.TrimSuffix(shared, "/"))
		}
	}
	return name[len(shared):]
}
