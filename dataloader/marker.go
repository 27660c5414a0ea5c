package dataloader

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// ColumnTraits records what kinds of values a categorical column contains. If it has only numbers and times,
// placeholders such as "?" denote missing values; among words they are ordinary values.
type columnTraits struct {
	hasWords          bool
	hasCode, hasEmpty bool // The column contains model.AmbiguousMarker; it contains an empty field.
}

func (s *columnTraits) add(text string, markers *model.Markers) {
	s.hasCode, s.hasEmpty = s.hasCode || text == model.AmbiguousMarker, s.hasEmpty || text == ""
	if s.hasWords {
		return
	}
	text = strings.TrimSpace(text)
	s.hasWords = !markers.Missing(text, true) && !model.IsQuantity(text)
}

// trackTraits makes a file's reader collect the traits of its categorical columns, if the markers depend on them.
func (s *splitter) trackTraits(l *layout) {
	if markers := s.rules().missingMarkers(); !markers.HavePlaceholders() {
		return
	}
	if s.traits == nil {
		s.traits = make(map[string]*columnTraits)
	}
	l.traits = make([]*columnTraits, l.categories.NumColumns())
	for i := range l.traits {
		column := l.header[l.categories.Place(i)]
		if s.traits[column] == nil {
			s.traits[column] = new(columnTraits)
		}
		l.traits[i] = s.traits[column]
	}
}

// reportCodes reports the string columns in which NA and empty fields become the same category.
func (s *splitter) reportCodes() {
	for _, column := range slices.Sorted(maps.Keys(s.traits)) {
		if seen := s.traits[column]; seen.hasWords && seen.hasCode && seen.hasEmpty && s.Code != nil {
			s.Code(column)
		}
	}
}

// quantities returns the categorical columns that hold only numbers or times, followed by the label if it does too.
func (s *splitter) quantities() []string {
	markers := s.rules().missingMarkers()
	if !markers.HavePlaceholders() {
		return nil
	}
	var columns []string
	for column, seen := range s.traits {
		if !seen.hasWords {
			columns = append(columns, column)
		}
	}
	if slices.Sort(columns); s.labelsAreQuantities() {
		columns = append(columns, s.Label)
	}
	return columns
}

var (
	errNumericLabels = errors.New("all labels are numbers or times")
	errPlaceholder   = fmt.Errorf("%w", errUnlabeled) // a placeholder among numeric or time labels
)

// labelsAreQuantities reports whether all labels are numbers or times, apart from placeholders.
func (s *splitter) labelsAreQuantities() bool {
	markers := s.rules().missingMarkers()
	if s.Classes != nil || s.Threshold != nil || s.Predict == "number" || !markers.HavePlaceholders() {
		return false
	}
	found := false
	for class := range s.classes.byText {
		if markers.Placeholder(class) {
			continue
		}
		if found = model.IsQuantity(class); !found {
			return false
		}
	}
	return found
}

// hasPlaceholderClass reports whether a placeholder was taken for a class although the other labels are numbers or
// times.
func (s *splitter) hasPlaceholderClass() bool {
	markers := s.rules().missingMarkers()
	for class := range s.classes.byText {
		if markers.Placeholder(class) {
			return !s.numericLabels && s.labelsAreQuantities()
		}
	}
	return false
}

// Number is like ParseNumber, but also accepts currency amounts and recognizes missing-value markers.
func (l *layout) number(field string) (float32, error) {
	v, err := parseNumber(field)
	if err != nil && err != errMissing && l.markers.Missing(strings.TrimSpace(field), true) {
		return missingNumber, errMissing
	}
	if err != nil && l.rules.edition.Has(edition.Amounts) {
		if number := model.Amount(field); number != "" {
			return parseNumber(number)
		}
	}
	if wrong, ok := err.(*valueError); ok && wrong.advice != "" && l.requested == nil {
		wrong.advice += l.decimalAdvice()
	}
	return v, err
}

// DecimalAdvice returns a continuation of model.NumberAdvice that names the setting for such numbers, if the file's
// format has one.
func (l *layout) decimalAdvice() string {
	if l.transcoder == nil || !l.edition.Has(edition.SniffedFiles) { // Only CSV files and sheets have a Transcoder.
		return ""
	}
	return `, or set read: {decimal: ","} for 1.234,5 or read: {thousands: ","} for 1,234.5`
}

// MaskSentinels replaces numeric missing-value markers, such as -999, with NaN. It returns the index of the first such
// feature that is not optional, or -1.
func (l *layout) maskSentinels(numbers []float32) int {
	if !l.markers.HasNumbers() {
		return -1
	}
	for i, x := range numbers {
		if !l.markers.MissingNumber(x) {
			continue
		}
		if numbers[i] = missingNumber; !l.isAllowedMissing(i, missingNumber) {
			return i
		}
	}
	return -1
}

// SetCategory passes the field of categorical column i to the categories.
func (l *layout) setCategory(i int, field string) error {
	if l.traits != nil {
		l.traits[i].add(field, &l.markers)
	}
	return l.categories.Set(i, field)
}

// checkLabel rejects a label that denotes a missing value, unless it is one of Classes.
func (l *layout) checkLabel(text string) error {
	if l.markers.Ordinary(text) {
		return nil
	}
	reason := errUnlabeled
	switch {
	case text == "":
		return errUnlabeled
	case l.markers.Missing(text, false):
	case (l.threshold != nil || l.numericLabels) && l.markers.Placeholder(text):
		reason = errPlaceholder
	default:
		return nil
	}
	if slices.Contains(l.classes, text) {
		return nil
	}
	return fmt.Errorf("%s is read as a missing value: %w", excerpt(text), reason)
}

// ErrUnlabeled is the error for a record without a label.
var errUnlabeled error = &valueError{"the label is empty", ""}

// IsUnlabelled reports whether err means that a record has no label.
func IsUnlabelled(err error) bool { return errors.Is(err, errUnlabeled) }
