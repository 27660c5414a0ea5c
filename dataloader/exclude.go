package dataloader

import (
	"context"
	"errors"
)

// Excluding returns the dataset without the records that isExcluded marks by their indexes in d. Its description has a bit for
// each record of the files, so it is meant for use within a step.
func (d Dataset) Excluding(ctx context.Context, open Opener, isExcluded []bool) (Dataset, error) {
	if len(isExcluded) != d.Records {
		return d, errRecordCount(len(isExcluded), d.Records)
	}
	numbers, err := d.recordNumbers(ctx, open)
	if err != nil {
		return d, err
	}
	var selection Selection
	if d.Selection != nil {
		selection = *d.Selection
	}
	excluded := make([]byte, (max(d.fileRecords(), d.Records)+7)/8)
	copy(excluded, selection.Excluded)
	for index, record := range numbers {
		if isExcluded[index] {
			excluded[record/8] |= 1 << (record % 8)
			d.Records--
		}
	}
	selection.Excluded = excluded
	d.Selection = &selection
	return d, nil
}

// recordNumbers returns, for each record of the dataset, its index across all files.
func (d Dataset) recordNumbers(ctx context.Context, open Opener) ([]int, error) {
	numbers := make([]int, 0, d.Records)
	if d.fileRecords() == 0 { // A table does not count the records of each file.
		if d.Selection != nil {
			return nil, errors.New("dataset: its files have no record counts; run the split step again")
		}
		for record := range d.Records {
			numbers = append(numbers, record)
		}
		return numbers, nil
	}
	d, err := d.assigned(ctx, open)
	if err != nil {
		return nil, err
	}
	first := 0
	for _, f := range d.Files {
		for record := first + f.Skip; record < first+f.Records; record++ {
			if d.Selection.contains(uint64(record)) {
				numbers = append(numbers, record)
			}
		}
		first += f.Records
	}
	if len(numbers) != d.Records {
		return nil, errRecordCount(len(numbers), d.Records)
	}
	return numbers, nil
}

func (s *Selection) isExcluded(record uint64) bool {
	return record/8 < uint64(len(s.Excluded)) && s.Excluded[record/8]>>(record%8)&1 != 0
}
