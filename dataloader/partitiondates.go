package dataloader

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// The date of a partition says when records were written. Each later day lies outside the range that a model has learned, and
// a prediction request has no such column, so it is not a feature by default (E14).

// findPartitionDates returns the partition columns of the files that hold a date or a part of one, unless 'missing' names them.
func (s *splitter) findPartitionDates(files []File) (names []string) {
	if !s.Edition.Has(edition.NamedPartitionDates) {
		return nil
	}
	values := make(map[string][]string)
	for _, f := range files {
		for _, c := range f.options().Constants {
			if c.Value != "" { // A column that only other files store has no value.
				values[c.Name] = append(values[c.Name], c.Value)
			}
		}
	}
	var parts []string
	var hasYear, hasMonth bool
	for name, all := range values {
		switch part := strings.ToLower(name); {
		case !slices.ContainsFunc(all, func(value string) bool { return !isDate(value) }):
			names = append(names, name)
		case part == "year" || part == "month" || part == "day" || part == "hour":
			parts, hasYear, hasMonth = append(parts, name), hasYear || part == "year", hasMonth || part == "month"
		}
	}
	if (hasYear && hasMonth) || names != nil { // as in year=2026/month=03/day=01, or dt=2026-03-01/hour=05
		names = append(names, parts...)
	}
	return slices.DeleteFunc(names, func(name string) bool { return s.Missing[name] != "" })
}

// isDate reports whether a partition's value is like 2026-03-01, with or without a time, or like 20260301 or 2026030105.
func isDate(value string) bool {
	if _, err := time.Parse(time.DateOnly, value[:min(len(value), len(time.DateOnly))]); err == nil {
		return true
	}
	for _, layout := range []string{"20060102", "2006010215"} {
		if at, err := time.Parse(layout, value); err == nil && len(value) == len(layout) {
			return at.Year() >= 1970 && at.Year() < 2100 // Other numbers of this length are more likely IDs.
		}
	}
	return false
}

// dropPartitionDates removes from the features the columns that findPartitionDates returned, and records them.
func (s *splitter) dropPartitionDates(l *tabular.Layout) {
	s.features = slices.DeleteFunc(s.features, func(name string) bool {
		drop := slices.Contains(s.partitionDates, name) && slices.ContainsFunc(l.Constants, func(c Constant) bool { return c.Name == name })
		if drop {
			s.unusedDates = append(s.unusedDates, name)
		}
		return drop
	})
}

// dropRowIndex is dropPartitionDates for the index that pandas writes. It reveals the label of a sorted table, and no request has it.
func (s *splitter) dropRowIndex() {
	i := slices.IndexFunc(s.features, func(name string) bool { return name == "" || name == "Unnamed: 0" || name == "__index_level_0__" })
	hasOthers := len(s.features)+len(s.categories)+len(s.raw) > 1
	if i >= 0 && hasOthers && s.Missing[s.features[i]] == "" && s.Edition.Has(edition.UnusedRowIndex) {
		s.unusedDates = append(s.unusedDates, s.features[i])
		s.features = slices.Delete(s.features, i, i+1)
	}
}

// WithDatesOf returns the dataset with those of its UnusedDates that are features of an earlier model.
func (d Dataset) WithDatesOf(earlier model.Schema) Dataset {
	for _, f := range earlier.Features {
		if slices.Contains(d.UnusedDates, f.Name) {
			f.Constant = false // The split has not examined the column.
			d.Schema.Features = append(slices.Clip(d.Schema.Features), f)
		}
	}
	return d
}
