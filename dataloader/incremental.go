package dataloader

import "slices"

// Covered returns, for each file, the number of leading records from which the dataset draws. That is all of them,
// unless the last records are held out. It requires File.Records.
func (d Dataset) Covered() []int {
	end := ^uint64(0)
	if s := d.Selection; s != nil && !s.Test {
		if s.From > 0 {
			end = s.From
		}
		if s.Middle > 0 && !s.Validates {
			end = s.Middle
		}
	}
	covered, first := make([]int, len(d.Files)), uint64(0)
	for i, f := range d.Files {
		covered[i] = int(min(uint64(f.Records), end-min(first, end)))
		first += uint64(f.Records)
	}
	return covered
}

// Without returns the dataset without the first skip[i] records of each file i. The other records stay in the same set
// of the split. It requires File.Records.
func (d Dataset) Without(skip []int) Dataset {
	d.Files, d.Records = slices.Clone(d.Files), 0
	first := uint64(0)
	for i := range d.Files {
		f := &d.Files[i]
		f.Skip = min(skip[i], f.Records)
		for record := f.Skip; record < f.Records; record++ {
			if d.Selection.contains(first + uint64(record)) {
				d.Records++
			}
		}
		first += uint64(f.Records)
	}
	return d
}

// HoldsOutAtRandom reports whether the split holds out records by a hash of their index.
func (d Dataset) HoldsOutAtRandom() bool {
	s := d.Selection
	return s != nil && s.From == 0 && s.Middle == 0 && s.Holdout+s.Validation > 0
}
