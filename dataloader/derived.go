package dataloader

import (
	"context"
	"io"
	"slices"
)

// WithFeatures returns a table with the same labels, weights and groups, whose only inputs are the given features. It
// is valid as long as t is.
func (t *Table) WithFeatures(features []float32) *Table {
	derived := *t
	derived.features, derived.width = features, len(features)/max(t.records, 1)
	derived.numCategories = 0
	derived.categories = nil
	derived.bagOffsets = nil
	derived.keys = nil
	derived.numRaw, derived.prefetcher, derived.listWeights = 0, nil, nil
	return &derived
}

// Excluding returns a view of the table in which the marked records have weight 0, and the number of marked records whose
// weight was not already 0. The view is valid as long as t is.
func (t *Table) Excluding(isExcluded []bool) (view *Table, excluded int) {
	view = new(*t)
	view.weights = slices.Clone(t.weights)
	if t.weights == nil {
		view.weights = slices.Repeat([]float32{1}, t.records)
	}
	for r, weight := range view.weights {
		if isExcluded[r] && weight != 0 {
			view.weights[r] = 0
			excluded++
		}
	}
	return view, excluded
}

// WriteTable writes the dataset's records with their original columns and values, in the format of a file name; see
// CheckWritable. A file that is one record is represented by its path. The same dataset always yields the same bytes.
func (d Dataset) WriteTable(ctx context.Context, open Opener, name string, w io.Writer) error {
	source := d.Source()
	source.JSON = d.Schema.JSONNames()
	return source.writeTable(ctx, open, name, w)
}

func (s Source) writeTable(ctx context.Context, open Opener, name string, w io.Writer) error {
	names, err := s.Names(ctx, open)
	if err != nil {
		return err
	}
	if s.Files[0].IsRecord() {
		names = names[1:]
	}
	columns, err := s.PlanCopy(ctx, open, names, name)
	if err != nil {
		return err
	}
	encoder, err := NewEncoder(name, columns.Fields, s.Markers())
	if err != nil {
		return err
	}
	write := func(content []byte, err error) error {
		if err == nil {
			_, err = w.Write(content)
		}
		return err
	}
	if err := columns.Read(ctx, open, nil, func(record []string, _ *Place) error {
		if err := encoder.Add(record); err != nil || !encoder.IsFull() {
			return err
		}
		return write(encoder.Section())
	}); err != nil {
		return err
	}
	if err := write(encoder.Section()); err != nil {
		return err
	}
	return write(encoder.End())
}
