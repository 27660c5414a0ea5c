package dataloader

import (
	"context"
	"slices"
)

// Segment is a run of consecutive files of a Source, which can be read without the others.
type Segment struct {
	// First is the index in the dataset of the segment's first record, and Records their number. Both are 0 for a Source
	// that has no dataset.
	First, Records int

	files   []File
	dataset *Dataset // with its records assigned
	offset  uint64   // the number of records in the earlier files, before any selection
}

// Segments divides the files into segments of at least minBytes, unless there is only one. It leaves out the segments
// from which a dataset selects no record.
func (s Source) Segments(ctx context.Context, open Opener, minBytes int64) ([]Segment, error) {
	whole := Segment{files: s.Files}
	if s.dataset != nil {
		d, err := s.dataset.assigned(ctx, open)
		if err != nil {
			return nil, err
		}
		whole.dataset, whole.Records = &d, d.Records
	}
	groups := groupFiles(s.Files, minBytes)
	if len(groups) == 1 {
		return []Segment{whole}, nil
	}
	segments := make([]Segment, len(groups))
	records, index := 0, uint64(0)
	for i, files := range groups {
		segments[i] = Segment{First: records, files: files, dataset: whole.dataset, offset: index}
		if whole.dataset == nil {
			continue
		}
		for _, f := range files {
			for record := f.Skip; record < f.Records; record++ {
				if whole.dataset.Selection.contains(index + uint64(record)) {
					records++
				}
			}
			index += uint64(f.Records)
		}
		segments[i].Records = records - segments[i].First
	}
	switch {
	case whole.dataset == nil:
		return segments, nil
	case records != whole.Records || records == 0: // The dataset does not list the records of each file.
		return []Segment{whole}, nil
	}
	return slices.DeleteFunc(segments, func(g Segment) bool { return g.Records == 0 }), nil
}

// groupFiles divides files into consecutive groups of at least minBytes, or else returns one group.
func groupFiles(files []File, minBytes int64) (groups [][]File) {
	var remaining, bytes int64
	for _, f := range files {
		remaining += f.Bytes
	}
	first := 0
	for i, f := range files {
		bytes, remaining = bytes+f.Bytes, remaining-f.Bytes
		if bytes >= minBytes && remaining >= minBytes {
			groups = append(groups, files[first:i+1])
			first, bytes = i+1, 0
		}
	}
	return append(groups, files[first:])
}

// Only returns a Source whose Read visits the records of one of its segments. Needs keeps the indexes of the whole dataset.
func (s Source) Only(g Segment) Source {
	s.Files, s.segment = g.files, &g
	return s
}

// Only is like Source.Only, for a segment of the Source that the copy was planned with.
func (c *Copy) Only(g Segment) *Copy {
	part := *c
	part.source = c.source.Only(g)
	return &part
}

// selected returns the segment that a Source of a dataset reads.
func (s Source) selected(ctx context.Context, open Opener) (Segment, error) {
	if s.segment != nil {
		return *s.segment, nil
	}
	d, err := s.dataset.assigned(ctx, open)
	return Segment{Records: d.Records, files: s.Files, dataset: &d}, err
}
