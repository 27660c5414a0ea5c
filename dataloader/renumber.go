package dataloader

import (
	"context"
	"fmt"
	"iter"
	"slices"
)

// Renumber takes the indexes of records in one dataset, and returns the indexes of the same records in a second dataset,
// in ascending order. It omits records that the second dataset does not select. It fails if the second dataset lacks a
// record's file, because the record could then be in any other file. It requires File.Records.
func Renumber(ctx context.Context, openFrom Opener, from Dataset, openTo Opener, to Dataset, records []int) ([]int, error) {
	from, err := from.assignedByName(ctx, openFrom)
	if err != nil {
		return nil, err
	}
	to, err = to.assignedByName(ctx, openTo)
	if err != nil {
		return nil, err
	}
	rows := make(map[fileIdentity][]int)
	for _, f := range to.Files {
		rows[identityOf(f)] = nil
	}
	wanted := slices.Compact(slices.Sorted(slices.Values(records)))
	for index, at := range from.positions() {
		if len(wanted) == 0 {
			break
		}
		if index != wanted[0] {
			continue
		}
		wanted = wanted[1:]
		file := identityOf(from.Files[at.file])
		if _, isShared := rows[file]; !isShared {
			return nil, fmt.Errorf("%s: the second dataset lacks this file, or reads other records from it; take both datasets from one split",
				baseName(file.path))
		}
		rows[file] = append(rows[file], at.row)
	}
	if len(wanted) > 0 {
		return nil, fmt.Errorf("dataset: there is no record %d, because the files have %d", wanted[0]+1, from.Records)
	}
	rowsOfFile := make([][]int, len(to.Files))
	for i, f := range to.Files {
		rowsOfFile[i] = slices.Sorted(slices.Values(rows[identityOf(f)]))
	}
	var found []int
	for index, at := range to.positions() {
		if _, isWanted := slices.BinarySearch(rowsOfFile[at.file], at.row); isWanted {
			found = append(found, index)
		}
	}
	return found, nil
}

// fileIdentity identifies a file across datasets. Files with equal identities have the same records, numbered in the same
// way.
type fileIdentity struct {
	path, digest string
	records      int
}

func identityOf(f File) fileIdentity { return fileIdentity{f.Path, f.SHA256, f.Records} }

// filePosition holds the index of a file, and the index of a record among the file's valid records.
type filePosition struct{ file, row int }

// positions iterates over the indexes and positions of the records of an assigned dataset.
func (d Dataset) positions() iter.Seq2[int, filePosition] {
	return func(yield func(int, filePosition) bool) {
		index, first := 0, uint64(0)
		for i, f := range d.Files {
			for row := f.Skip; row < f.Records; row++ {
				if !d.Selection.contains(first + uint64(row)) {
					continue
				}
				if !yield(index, filePosition{i, row}) {
					return
				}
				index++
			}
			first += uint64(f.Records)
		}
	}
}
