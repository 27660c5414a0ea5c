package dataloader

import (
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// trackSpellings makes a file's reader count the categorical values that have several spellings.
func (s *splitter) trackSpellings(l *tabular.Layout) {
	l.CountSpellings(func(column string) *model.Spellings { return entryOf(s.spellings, column) })
}

// entryOf returns the entry of a map, which it creates if necessary.
func entryOf[T any](entries map[string]*T, name string) *T {
	if entries[name] == nil {
		entries[name] = new(T)
	}
	return entries[name]
}

// maxVocabularyBytes limits the total size of the vocabularies in a schema, which is copied wherever the model is.
const maxVocabularyBytes = 256 << 10

// vocabulary returns the distinct values of each categorical column, for the columns whose values fit in the size
// limit.
func (s *splitter) vocabulary() map[string][]string {
	var all map[string][]string
	remaining := maxVocabularyBytes
	markers := model.NewMarkers(s.Edition, s.MissingValues)
	quantities := s.numericOrTimeColumns()
	for _, column := range slices.Sorted(maps.Keys(s.spellings)) {
		// Only after the full pass is it known whether a column is numeric, in which case placeholders are missing
		// values too.
		inNumbers := slices.Contains(quantities, column)
		values := slices.DeleteFunc(s.spellings[column].Vocabulary(), func(text string) bool { return markers.Missing(text, inNumbers) })
		size := 0
		for _, text := range values {
			size += len(text) + 3 // with quotes and a comma
		}
		if len(values) == 0 || size > remaining {
			continue
		}
		if all == nil {
			all = make(map[string][]string)
		}
		all[column], remaining = values, remaining-size
	}
	return all
}

// reportSpellings reports, for each categorical column, how many values had several spellings.
func (s *splitter) reportSpellings() {
	for _, column := range slices.Sorted(maps.Keys(s.spellings)) {
		if values, example := s.spellings[column].Several(); values > 0 && s.Merged != nil {
			s.Merged(column, values, example)
		}
	}
}

// reportText reports the current file if it contained text that is not UTF-8.
func (s *splitter) reportText() {
	if s.file != nil && s.file.Transcoder != nil && s.file.Transcoder.FirstLine > 0 && s.Foreign != nil {
		s.Foreign(s.file.Name, s.file.Transcoder.FirstLine)
	}
	// With fewer columns, the lines of an ordinary text often look like records.
	const minColumns = 3
	if s.file != nil && s.file.Joined.Records > 0 && s.Joined != nil && len(s.features)+len(s.categories)+len(s.Ignore)+1 >= minColumns {
		s.Joined(s.file.Joined.Warning(s.file.Name))
	}
	s.file = nil
}

// maxCaseCheckValues is the most distinct values for which a column is checked for values that differ only in case.
const maxCaseCheckValues = 100

// describeSpellings fills in the values that have several spellings, and those that differ only in case.
func (c *valueCounter) describeSpellings(column *Column) {
	values := slices.SortedFunc(maps.Values(c.counts), func(a, b *ValueCount) int { return strings.Compare(a.Value, b.Value) })
	var names []string
	var records []int
	for _, value := range values {
		names = append(names, value.Value)
		records = append(records, value.Records)
		if value.other == "" {
			continue
		}
		column.Merged++
		if column.Spellings == nil {
			column.Spellings = []string{value.Value, value.other}
		}
	}
	if len(names) > maxCaseCheckValues || column.Estimated {
		return
	}
	if merged, variants := mergeCase(names, records); variants != nil {
		column.InOneCase, column.InCase = merged, variants
	}
}
