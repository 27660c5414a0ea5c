package model

import (
	"errors"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/text/canonical"
	"github.com/weir-ml/weir/internal/text/datetime"
)

// Markers are the strings that denote a missing value, in addition to the empty string. Files, requests and commands
// use the same list. The zero value has no markers.
type Markers struct {
	useDefaults bool // use the default markers
	extended    bool // see encoding.MoreMarkers
	// custom replaces the default markers and is in PlainValue form. numbers holds its numeric entries.
	custom  []string
	numbers []float32
}

// Markers returns the markers of the data that a schema describes.
func (s Schema) Markers() Markers { return NewMarkers(s.Edition, s.MissingValues) }

// NewMarkers returns the custom markers, or the edition's defaults if custom is nil.
func NewMarkers(e edition.Edition, custom []string) Markers {
	if custom == nil {
		return Markers{useDefaults: e.Has(encoding.MissingMarkers), extended: e.Has(encoding.MoreMarkers)}
	}
	m := Markers{custom: make([]string, len(custom))}
	for i, marker := range custom {
		m.custom[i] = PlainValue(marker)
		if x, err := strconv.ParseFloat(m.custom[i], 32); err == nil {
			m.numbers = append(m.numbers, float32(x))
		}
	}
	return m
}

// AmbiguousMarker is the default marker that is also a common code, as for Namibia and North America.
const AmbiguousMarker = "NA"

// Default markers.
var (
	// defaultMarkers denote a missing value in any column.
	defaultMarkers = []string{"NA", "N/A", "#N/A", "<NA>", "NaN", "nan", "null", "NULL"}
	// placeholders denote a missing value only in a column of numbers or times.
	placeholders = []string{"None", "?", "-", "."}

	moreMarkers      = append(slices.Clip(defaultMarkers), "n/a", "#NA", "#N/A N/A", "-NaN", "-nan", `\N`)
	morePlaceholders = append(slices.Clip(placeholders), "na", "N/a", "n.a.", "N.A.", "none", "Null", "--", "–", "—",
		"#DIV/0!", "#VALUE!", "#REF!", "#NAME?", "#NUM!", "#NULL!", "#SPILL!", "#CALC!") // the error values of Excel
)

// defaultLists returns the markers for any column, and the additional ones for columns of numbers or times.
func (m *Markers) defaultLists() (general, numericOnly []string) {
	if m.extended {
		return moreMarkers, morePlaceholders
	}
	return defaultMarkers, placeholders
}

// isMarkerFirstByte is the set of first bytes of all default markers. It is a fast filter, since every field is
// checked.
var isMarkerFirstByte = func() (first [256]bool) {
	for _, marker := range slices.Concat(moreMarkers, morePlaceholders) {
		first[marker[0]] = true
	}
	return first
}()

// Ordinary reports whether the first byte of text rules out both Missing and Placeholder.
func (m *Markers) Ordinary(text string) bool {
	return m.useDefaults && text != "" && !isMarkerFirstByte[text[0]]
}

// Missing reports whether a trimmed string denotes a missing value. inNumbers reports that all other values of the
// column are numbers or times.
func (m *Markers) Missing(text string, inNumbers bool) bool {
	switch {
	case text == "":
		return true
	case m.Ordinary(text):
		return false
	case m.useDefaults:
		anywhere, amongNumbers := m.defaultLists()
		return slices.Contains(anywhere, text) || (inNumbers && slices.Contains(amongNumbers, text))
	}
	return len(m.custom) > 0 && slices.Contains(m.custom, canonical.Value(text))
}

// HavePlaceholders reports whether some strings are missing values only in columns of numbers or times.
func (m *Markers) HavePlaceholders() bool { return m.useDefaults }

// Placeholder reports whether text is a missing value only in columns of numbers or times.
func (m *Markers) Placeholder(text string) bool {
	_, inNumbers := m.defaultLists()
	return m.useDefaults && !m.Ordinary(text) && slices.Contains(inNumbers, text)
}

// InNumbers returns the strings that denote a missing value in a numeric column.
func (m *Markers) InNumbers() []string {
	if m.useDefaults {
		return slices.Concat(m.defaultLists())
	}
	return m.custom
}

// HasNumbers reports whether some markers are numbers, such as -999.
func (m *Markers) HasNumbers() bool { return len(m.numbers) > 0 }

// Numbers returns the markers that are numbers.
func (m *Markers) Numbers() []float32 { return m.numbers }

// MissingNumber reports whether x denotes a missing value.
func (m *Markers) MissingNumber(x float32) bool { return slices.Contains(m.numbers, x) }

// IsQuantity reports whether text is a number or a time.
func IsQuantity(text string) bool {
	if text == "" || text[0] > '9' { // Reject words, including "Infinity".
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
	return err == nil || errors.As(err, new(*datetime.OrderError))
}
