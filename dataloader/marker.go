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
type sighting struct {
	words       bool
	code, empty bool // The column contains model.AmbiguousMarker; it contains an empty field.
}

func (s *sighting) add(text string, markers *model.Markers) {
	s.code, s.empty = s.code || text == model.AmbiguousMarker, s.empty || text == ""
	if s.words {
		return
	}
	text = strings.TrimSpace(text)
	s.words = !markers.Missing(text, true) && !model.IsQuantity(text)
}

// trackTraits makes a file's reader collect the traits of its categorical columns, if the markers depend on them.
func (s *survey) watch(l *layout) {
	if markers := s.rules().markers(); !markers.HavePlaceholders() {
		return
	}
	if s.sightings == nil {
		s.sightings = make(map[string]*sighting)
	}
	l.sightings = make([]*sighting, l.categories.NumColumns())
	for i := range l.sightings {
		column := l.header[l.categories.Place(i)]
		if s.sightings[column] == nil {
			s.sightings[column] = new(sighting)
		}
		l.sightings[i] = s.sightings[column]
	}
}

// reportCodes reports the string columns in which NA and empty fields become the same category.
func (s *survey) tellCodes() {
	for _, column := range slices.Sorted(maps.Keys(s.sightings)) {
		if seen := s.sightings[column]; seen.words && seen.code && seen.empty && s.Code != nil {
			s.Code(column)
		}
	}
}

// quantities returns the categorical columns that hold only numbers or times, followed by the label if it does too.
func (s *survey) quantities() []string {
	markers := s.rules().markers()
	if !markers.HavePlaceholders() {
		return nil
	}
	var columns []string
	for column, seen := range s.sightings {
		if !seen.words {
			columns = append(columns, column)
		}
	}
	if slices.Sort(columns); s.labelsAreQuantities() {
		columns = append(columns, s.Label)
	}
	return columns
}

var (
	errCountedLabels = errors.New("all labels are numbers or times")
	errPlaceholder   = fmt.Errorf("%w", errUnlabelled) // a placeholder among numeric or time labels
)

// labelsAreQuantities reports whether all labels are numbers or times, apart from placeholders.
func (s *survey) labelsAreQuantities() bool {
	markers := s.rules().markers()
	if s.Classes != nil || s.Threshold != nil || s.Predict == "number" || !markers.HavePlaceholders() {
		return false
	}
	found := false
	for class := range s.classes.numbers {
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
func (s *survey) mistakesLabels() bool {
	markers := s.rules().markers()
	for class := range s.classes.numbers {
		if markers.Placeholder(class) {
			return !s.countsLabels && s.labelsAreQuantities()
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
	if wrong, ok := err.(*valueError); ok && wrong.advice != "" && l.asked == nil {
		wrong.advice += l.decimalAdvice()
	}
	return v, err
}

// DecimalAdvice returns a continuation of model.NumberAdvice that names the setting for such numbers, if the file's
// format has one.
func (l *layout) decimalAdvice() string {
	if l.foreign == nil || !l.edition.Has(edition.SniffedFiles) { // Only CSV files and sheets have a Transcoder.
		return ""
	}
	return `, or set read: {decimal: ","} for 1.234,5 or read: {thousands: ","} for 1,234.5`
}

// MaskSentinels replaces numeric missing-value markers, such as -999, with NaN. It returns the index of the first such
// feature that is not optional, or -1.
func (l *layout) missNumbers(numbers []float32) int {
	if !l.markers.HasNumbers() {
		return -1
	}
	for i, x := range numbers {
		if !l.markers.MissingNumber(x) {
			continue
		}
		if numbers[i] = missingNumber; !l.isMissing(i, missingNumber) {
			return i
		}
	}
	return -1
}

// SetCategory passes the field of categorical column i to the categories.
func (l *layout) set(i int, field string) error {
	if l.sightings != nil {
		l.sightings[i].add(field, &l.markers)
	}
	return l.categories.Set(i, field)
}

// checkLabel rejects a label that denotes a missing value, unless it is one of Classes.
func (l *layout) checkLabel(text string) error {
	if l.markers.Ordinary(text) {
		return nil
	}
	reason := errUnlabelled
	switch {
	case text == "":
		return errUnlabelled
	case l.markers.Missing(text, false):
	case (l.threshold != nil || l.countsLabels) && l.markers.Placeholder(text):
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
var errUnlabelled error = &valueError{"the label is empty", ""}

// IsUnlabelled reports whether err means that a record has no label.
func IsUnlabelled(err error) bool { return errors.Is(err, errUnlabelled) }
