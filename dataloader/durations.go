package dataloader

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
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
