package model

import (
	"errors"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/internal/edition"
)

// Markers are the texts that stand for a missing value; an empty one always does. There is one list for files, requests and commands. The
// zero value has none.
type Markers struct {
	usual bool // those of MarksMissing and MarksNumber
	more  bool // see edition.MoreMarkers
	// given replace the usual ones, as PlainValue has them, and numbers are those of them that are numbers.
	given   []string
	numbers []float32
}

// Markers returns the markers of the data that a schema describes.
func (s Schema) Markers() Markers { return NewMarkers(s.Edition, s.MissingValues) }

// NewMarkers returns the markers of an edition, or those that are given, unless they are nil.
func NewMarkers(e edition.Edition, given []string) Markers {
	if given == nil {
		return Markers{usual: e.Has(edition.MissingMarkers), more: e.Has(edition.MoreMarkers)}
	}
	m := Markers{given: make([]string, len(given))}
	for i, marker := range given {
		m.given[i] = PlainValue(marker)
		if x, err := strconv.ParseFloat(m.given[i], 32); err == nil {
			m.numbers = append(m.numbers, float32(x))
		}
	}
	return m
}

// AmbiguousMarker is the usual marker that is also a common code, as for Namibia and North America.
const AmbiguousMarker = "NA"

// Usual markers.
var (
	// missingTexts stand for a missing value anywhere.
	missingTexts = []string{"NA", "N/A", "#N/A", "<NA>", "NaN", "nan", "null", "NULL"}
	// placeholders do so where all others are numbers or times. Elsewhere they may be values.
	placeholders = []string{"None", "?", "-", "."}

	moreMissingTexts = append(slices.Clip(missingTexts), "n/a", "#NA", "#N/A N/A", "-NaN", "-nan", `\N`)
	morePlaceholders = append(slices.Clip(placeholders), "na", "N/a", "n.a.", "N.A.", "none", "Null", "--", "–", "—",
		"#DIV/0!", "#VALUE!", "#REF!", "#NAME?", "#NUM!", "#NULL!", "#SPILL!", "#CALC!") // the error values of Excel
)

// usualLists returns the markers for any column, and those for columns of numbers or times.
func (m *Markers) usualLists() (anywhere, inNumbers []string) {
	if m.more {
		return moreMissingTexts, morePlaceholders
	}
	return missingTexts, placeholders
}

// beginsMarker has the first bytes of all usual markers. Few values begin so, and this is asked for every field.
var beginsMarker = func() (first [256]bool) {
	for _, marker := range slices.Concat(moreMissingTexts, morePlaceholders) {
		first[marker[0]] = true
	}
	return first
}()

// Ordinary reports whether the first byte of a text tells that it stands for no missing value, neither to Missing nor to Placeholder.
func (m *Markers) Ordinary(text string) bool { return m.usual && text != "" && !beginsMarker[text[0]] }

// Missing reports whether a text without spaces around it stands for a missing value. inNumbers says that all other values of the column
// are numbers or times.
func (m *Markers) Missing(text string, inNumbers bool) bool {
	switch {
	case text == "":
		return true
	case m.Ordinary(text):
		return false
	case m.usual:
		anywhere, amongNumbers := m.usualLists()
		return slices.Contains(anywhere, text) || inNumbers && slices.Contains(amongNumbers, text)
	}
	return len(m.given) > 0 && slices.Contains(m.given, plainValue(text))
}

// HavePlaceholders reports whether some texts are missing values only among numbers and times.
func (m *Markers) HavePlaceholders() bool { return m.usual }

// Placeholder reports whether a text is a missing value only among numbers and times.
func (m *Markers) Placeholder(text string) bool {
	_, inNumbers := m.usualLists()
	return m.usual && !m.Ordinary(text) && slices.Contains(inNumbers, text)
}

// InNumbers returns the texts that stand for a missing value in a column of numbers.
func (m *Markers) InNumbers() []string {
	if m.usual {
		return slices.Concat(m.usualLists())
	}
	return m.given
}

// HasNumbers reports whether some markers are numbers, such as -999.
func (m *Markers) HasNumbers() bool { return len(m.numbers) > 0 }

// Numbers returns the markers that are numbers.
func (m *Markers) Numbers() []float32 { return m.numbers }

// MissingNumber reports whether a number stands for a missing value.
func (m *Markers) MissingNumber(x float32) bool { return slices.Contains(m.numbers, x) }

// IsQuantity reports whether a text is a number or a time.
func IsQuantity(text string) bool {
	if text == "" || text[0] > '9' { // Words are neither, also if they are Infinity.
		return false
	}
	digits := 0
	for digits < len(text) && text[digits] >= '0' && text[digits] <= '9' {
		digits++
	}
	if digits == len(text) {
		return true
	}
	if _, err := parseFinite(text); err == nil {
		return true
	}
	_, err := datetime.Parse(text, datetime.Plain)
	ambiguous := (*datetime.OrderError)(nil)
	return err == nil || errors.As(err, &ambiguous)
}
