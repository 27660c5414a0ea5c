package tabular

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model"
)

// ColumnTraits records what kinds of values a categorical column contains. If it has only numbers and times,
// placeholders such as "?" denote missing values; among words they are ordinary values.
type ColumnTraits struct {
	HasWords        bool
	HasNA, HasEmpty bool // whether the column contains "NA" (model.AmbiguousMarker), and an empty field
	// HasPlaceholder is exact only without HasWords.
	HasPlaceholder bool
	// These are set only if a term reads the column as times: whether a time has an offset from UTC other than zero, and
	// whether one is a local time.
	HasOffset, HasLocalTime bool
}

// Merge adds the traits of other values.
func (t *ColumnTraits) Merge(other *ColumnTraits) {
	t.HasWords = t.HasWords || other.HasWords
	t.HasNA = t.HasNA || other.HasNA
	t.HasEmpty = t.HasEmpty || other.HasEmpty
	t.HasPlaceholder = t.HasPlaceholder || other.HasPlaceholder
	t.HasOffset = t.HasOffset || other.HasOffset
	t.HasLocalTime = t.HasLocalTime || other.HasLocalTime
}

func (t *ColumnTraits) addTime(text string, order datetime.Order) {
	if at, err := datetime.Parse(strings.TrimSpace(text), order); err == nil {
		t.HasOffset = t.HasOffset || at.HasOffset()
		t.HasLocalTime = t.HasLocalTime || !at.IsInstant()
	}
}

func (t *ColumnTraits) add(text string, markers *model.Markers) {
	t.HasNA = t.HasNA || text == model.AmbiguousMarker
	t.HasEmpty = t.HasEmpty || text == ""
	if t.HasWords {
		return
	}
	text = strings.TrimSpace(text)
	isMissing := markers.Missing(text, true)
	t.HasPlaceholder = t.HasPlaceholder || (isMissing && !markers.Missing(text, false))
	t.HasWords = !isMissing && !model.IsQuantity(text)
}

// Number is like ParseNumber, but also accepts currency amounts and booleans, and recognizes missing-value markers.
func (l *Layout) Number(field string) (float32, error) {
	v, err := ParseNumber(field)
	if err != nil && err != ErrMissing && l.Markers.Missing(strings.TrimSpace(field), true) {
		return MissingNumber, ErrMissing
	}
	if err != nil && l.Rules.Edition.Has(encoding.BooleanNumbers) {
		if number := model.BooleanAsInteger(field); number != field {
			return ParseNumber(number)
		}
	}
	if err != nil && l.Rules.Edition.Has(encoding.Amounts) {
		if number := model.Amount(field); number != "" {
			return ParseNumber(number)
		}
	}
	if invalid, ok := err.(*ValueError); ok && invalid.Advice != "" && l.Requested == nil {
		invalid.Advice += l.DecimalAdvice()
	}
	return v, err
}

// DecimalAdvice returns a suffix for model.NumberAdvice that suggests the decimal and thousands separator settings. It
// returns "" if these settings are not available for the file.
func (l *Layout) DecimalAdvice() string {
	if l.Transcoder == nil || !l.Edition.Has(encoding.SniffedFiles) { // Only CSV files and sheets have a Transcoder.
		return ""
	}
	return `, or set read: {decimal: ","} for 1.234,5 or read: {thousands: ","} for 1,234.5`
}

// MaskSentinels replaces numeric missing-value markers, such as -999, with NaN. It returns the index of the first such
// feature that is not optional, or -1.
func (l *Layout) MaskSentinels(numbers []float32) int {
	if !l.Markers.HasNumbers() {
		return -1
	}
	for i, x := range numbers {
		if !l.Markers.MissingNumber(x) {
			continue
		}
		numbers[i] = MissingNumber
		if !l.IsAllowedMissing(i, MissingNumber) {
			return i
		}
	}
	return -1
}

// SetCategory passes the field of categorical column i to the categories.
func (l *Layout) SetCategory(i int, field string) error {
	l.addTraits(i, field)
	return l.Categories.Set(i, field)
}

func (l *Layout) addTraits(i int, field string) {
	if l.Traits != nil {
		l.Traits[i].add(field, &l.Markers)
		if term := l.timeTerms[i]; term != nil {
			l.Traits[i].addTime(field, term.Order)
		}
	}
}

// NoteOffset records that the times of categorical column i are in a zone other than UTC, although their text has no offset.
func (l *Layout) NoteOffset(i int) {
	if l.Traits != nil && l.timeTerms[i] != nil {
		l.Traits[i].HasOffset = true
	}
}

// checkLabel rejects a label that denotes a missing value, unless it is one of Classes.
func (l *Layout) checkLabel(text string) error {
	if l.Markers.Ordinary(text) {
		return nil
	}
	reason := ErrUnlabeled
	switch {
	case text == "":
		return ErrUnlabeled
	case l.Markers.Missing(text, false):
	case (l.Threshold != nil || l.NumericLabels) && l.Markers.Placeholder(text):
		reason = ErrPlaceholder
	default:
		return nil
	}
	if slices.Contains(l.Classes, text) {
		return nil
	}
	return fmt.Errorf("%s is read as a missing value: %w", Excerpt(text), reason)
}

// ErrUnlabeled is the error for a record without a label.
var ErrUnlabeled error = &ValueError{"the label is empty", ""}

// ErrPlaceholder wraps ErrUnlabeled. It reports a placeholder, such as "?", among labels that are numbers or times.
var ErrPlaceholder = fmt.Errorf("%w", ErrUnlabeled)
