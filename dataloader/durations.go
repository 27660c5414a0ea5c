package dataloader

import (
	"maps"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// durationsOf returns the unit, as decimals of a second, of each column of durations. Parquet stores them as plain integers.
func durationsOf(reader tabular.Reader) map[string]int {
	r, ok := reader.(*parquet.Reader)
	if !ok {
		return nil
	}
	units := make(map[string]int)
	for column, name := range r.Header {
		t, _ := r.Type(column) // A column without a valid type has no known unit.
		if t != nil && t.Kind == datatype.Duration {
			units[name] = t.Decimals
		}
	}
	return units
}

// unifyDurations makes all files return a column of durations in the finest of their units.
func unifyDurations(samples []fileSample) {
	finest := make(map[string]int)
	for _, s := range samples {
		for name, decimals := range s.durations {
			finest[name] = max(finest[name], decimals)
		}
	}
	for i := range samples {
		s := &samples[i]
		scales := make(map[string]int)
		for _, name := range slices.Sorted(maps.Keys(s.durations)) {
			if decimals := s.durations[name]; decimals < finest[name] {
				scales[name] = finest[name] - decimals
				s.log.add("%s: the durations in column %q are converted from %s to %s, the unit of other files",
					s.name, name, datatype.Unit(decimals), datatype.Unit(finest[name]))
			}
		}
		if len(scales) > 0 {
			s.options.Scales = scales
		}
	}
}
