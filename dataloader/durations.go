package dataloader

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// durationsOf returns the types of the columns that have durations, which Parquet stores as plain integers.
func durationsOf(reader tabular.Reader) map[string]*datatype.Type {
	r, ok := reader.(*parquet.Reader)
	if !ok {
		return nil
	}
	types := make(map[string]*datatype.Type)
	for column, name := range r.Header {
		t, _ := r.Type(column) // A column without a valid type has no known unit.
		if t != nil && t.DurationUnits() != nil {
			types[name] = t
		}
	}
	return types
}

// commonUnits returns the finest unit of each duration column whose type differs between the files.
func commonUnits(samples []fileSample) map[string]int {
	first := make(map[string]string)
	finest := make(map[string]int)
	differs := make(map[string]bool)
	for _, s := range samples {
		for name, t := range s.durations {
			first[name] = cmp.Or(first[name], t.String())
			differs[name] = differs[name] || first[name] != t.String()
			finest[name] = max(finest[name], slices.Max(t.DurationUnits()))
		}
	}
	maps.DeleteFunc(finest, func(name string, _ int) bool { return !differs[name] })
	return finest
}

// unifyDurations makes all files return the durations of a column in the same unit.
func unifyDurations(samples []fileSample) {
	common := commonUnits(samples)
	for i := range samples {
		s := &samples[i]
		converted := make(map[string]int)
		for _, name := range slices.Sorted(maps.Keys(s.durations)) {
			if units := s.durations[name].DurationUnits(); slices.Min(units) < common[name] {
				converted[name] = common[name]
				s.log.add("%s: the durations in column %q are converted from %s to %s, the unit of other files",
					s.name, name, describeUnits(units), datatype.Unit(common[name]))
			}
		}
		if len(converted) > 0 {
			s.options.DurationUnits = converted
		}
	}
}

func describeUnits(units []int) string {
	symbols := make([]string, len(units))
	for i, decimals := range units {
		symbols[i] = datatype.Unit(decimals)
	}
	return strings.Join(slices.Compact(symbols), " and ")
}

// durationUnits returns the unit of each of the columns that has durations. Preparing a table has made it the same in all files.
func (s Source) durationUnits(ctx context.Context, open Opener, columns []string) (map[string]string, error) {
	if len(s.Files) == 0 {
		return nil, nil
	}
	if format, _ := s.Files[0].format(); format != formatParquet { // The file's reader reports the error.
		return nil, nil
	}
	f := s.Files[0]
	in, err := openInput(ctx, open, f, s.rules())
	if err != nil {
		return nil, err
	}
	defer in.close()
	r, err := in.newReader()
	if r == nil {
		return nil, err
	}
	var units map[string]string
	for name, t := range durationsOf(r) {
		if !slices.Contains(columns, name) {
			continue
		}
		if units == nil {
			units = make(map[string]string)
		}
		units[name] = datatype.Unit(max(t.DurationUnits()[0], f.options().DurationUnits[name]))
	}
	return units, nil
}

// RequireUnits returns an error if one of the columns has durations in another unit than trained; see model.Schema.Durations.
func (s Source) RequireUnits(ctx context.Context, open Opener, columns []string, trained map[string]string) error {
	if len(trained) == 0 {
		return nil
	}
	units, err := s.durationUnits(ctx, open, columns)
	if err != nil {
		return err
	}
	return model.CheckUnits(trained, units)
}

// findUnits sets s.durations, and checks that separate test files have the same units.
func (s *splitter) findUnits(ctx context.Context, open Opener, files, testFiles []File) (err error) {
	if !s.Edition.Has(edition.RecordedUnits) {
		return nil
	}
	columns := slices.Concat(s.features, model.Columns(s.categories), s.Labels, []string{s.Label})
	if s.durations, err = (Source{Files: files, Edition: s.Edition}).durationUnits(ctx, open, columns); err != nil {
		return err
	}
	if err := (Source{Files: testFiles, Edition: s.Edition}).RequireUnits(ctx, open, columns, s.durations); err != nil {
		return fmt.Errorf("test: %w", err)
	}
	return nil
}
