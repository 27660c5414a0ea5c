package dataloader

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// needsOffsets reports whether the split must find the time columns that have offsets from UTC.
func (s *splitter) needsOffsets() bool {
	readsTimes := func(c model.Category) bool { return slices.ContainsFunc(c.Terms, model.Term.TakesTimes) }
	return s.Edition.Has(edition.RequiredOffsets) && s.Zone == "" && slices.ContainsFunc(s.categories, readsTimes)
}

// instants returns model.Schema.Instants.
func (s *splitter) instants() (columns []string) {
	if !s.needsOffsets() {
		return nil
	}
	for _, column := range slices.Sorted(maps.Keys(s.traits)) {
		if s.traits[column].HasOffset {
			columns = append(columns, column)
		}
	}
	return columns
}

// checkOffsets rejects a column in which the same time of day would be one hour with an offset, and another without it.
func (s *splitter) checkOffsets() error {
	for _, column := range s.instants() {
		if s.traits[column].HasLocalTime {
			return fmt.Errorf("column %s: some times have an offset from UTC and others have none, so their hours are not comparable; "+
				"set 'zone' to the time zone of those without one, such as Europe/Berlin or UTC", column)
		}
	}
	return nil
}

// rejectsLocalTimes reports whether a file has a local time in a column for which the category needs offsets.
func rejectsLocalTimes(c model.Category, index *fileIndex) bool {
	return slices.ContainsFunc(c.Terms, func(t model.Term) bool {
		traits := index.Traits[t.Column]
		return t.NeedsOffset() && (traits == nil || traits.HasLocalTime)
	})
}
