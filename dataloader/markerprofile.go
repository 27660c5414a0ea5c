package dataloader

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

const (
	maxMarkerBytes = 16
	// minMarkerRecords distinguishes a marker from a typing error.
	minMarkerRecords = 3
	// maxColumnMarkers distinguishes a numeric column with markers from a column of mixed codes.
	maxColumnMarkers = 3
)

// wordCounter counts the strings of a column that could be missing-value markers: short ones without digits. Strings
// with digits, such as <5 and 3+, specify a quantity. The zero value counts nothing.
type wordCounter struct {
	counts     map[string]*int
	limit      int
	overflowed bool // There are more than limit words, so counts is incomplete.
}

// add counts a value that is not a number, or the elements of a list.
func (w *wordCounter) add(text string) {
	if w.counts == nil || w.overflowed {
		return
	}
	for word := range strings.SplitSeq(text, tabular.ListSeparator) {
		word = strings.TrimSpace(word)
		if word == "" || len(word) > maxMarkerBytes {
			continue
		}
		switch count := w.counts[word]; {
		case count != nil:
			*count++
		case strings.ContainsAny(word, "0123456789"):
		case len(w.counts) == w.limit:
			w.overflowed = true
		default:
			w.counts[strings.Clone(word)] = new(1)
		}
	}
}

// recurring returns the sorted words that recur and have no meaning as numbers, and the number of their records.
func (w *wordCounter) recurring() (words []string, records int) {
	for word, count := range w.counts {
		_, err := strconv.ParseFloat(word, 64) // It accepts inf.
		isNumber := err == nil || model.BooleanAsInteger(word) != word
		if *count >= minMarkerRecords && !isNumber && utf8.ValidString(word) {
			words = append(words, word)
			records += *count
		}
	}
	slices.Sort(words)
	return words, records
}

// markerProfile describes the strings of a column that are, or could be, missing-value markers.
type markerProfile struct {
	words        wordCounter
	placeholders map[string]int
	// markers are the strings that recur among the column's numbers. unmarked describes the column with those strings
	// read as missing values.
	markers  []string
	unmarked *Column
}

// describeMarkers must be called before describe, which may count the placeholders as values.
func (c *columnProfiler) describeMarkers(records int) markerProfile {
	m := markerProfile{words: c.shortWords, placeholders: c.placeholderCounts}
	markers, numMarked := c.shortWords.recurring()
	if len(markers) == 0 || len(markers) > maxColumnMarkers || c.lists.numBars > 0 {
		return m
	}
	rest := *c
	rest.numPresent -= numMarked
	if numMarked >= c.numNumbers || rest.numPresent-c.numNumbers > rest.numPresent/valuesPerMismatch {
		return m
	}
	column := rest.describe(records)
	column.Distinct -= len(markers)
	column.Frequent = slices.DeleteFunc(column.Frequent, func(v ValueCount) bool { return slices.Contains(markers, v.Value) })
	isCodes := numMarked > c.numPresent/valuesPerMismatch && column.Distinct < MinDistinctNumbers // such as 1, 2 and X
	if column.Numbers != nil && !isCodes {
		m.markers, m.unmarked = markers, &column
	}
	return m
}

// RecurringMarkers returns the strings, other than the default markers, that recur among the numbers of a column, such as
// T for a trace of rain. It also returns the column's statistics with those strings read as missing values.
func (p *Profile) RecurringMarkers(c Column) (markers []string, unmarked Column) {
	m := p.markerProfiles[c.Name]
	if m.unmarked == nil {
		return nil, c
	}
	unmarked = *m.unmarked
	unmarked.Without = c.Without
	unmarked.Foreign = c.Foreign
	unmarked.Appended = c.Appended
	unmarked.Index, unmarked.Categorical = c.Index, c.Categorical
	return m.markers, unmarked
}

// MayContain reports whether a column has a recurring marker, or a placeholder such as ?, as a value or as an element of
// a list. For a recurring marker, it also returns true if the column has too many distinct words to tell.
func (p *Profile) MayContain(c Column, marker string) bool {
	m := p.markerProfiles[c.Name]
	if m.placeholders[marker] > 0 || m.words.counts[marker] != nil {
		return true
	}
	defaults := Source{}.Markers()
	return m.words.overflowed && !defaults.Placeholder(marker)
}
