package dataloader

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// MinDistinctNumbers is the fewest distinct numbers for which a label is considered numeric rather than a set of class
// names.
const MinDistinctNumbers = 20

// HoldsNumbers reports whether a label looks like a regression target, given its number of distinct values and whether
// all are integers. A label looks like a class if it has few distinct values, or integers that mostly repeat.
func HoldsNumbers(distinct, records int, allIntegers bool) bool {
	const manyRecords = 1000 // Beyond this, more records do not imply more classes.
	return distinct >= MinDistinctNumbers && (!allIntegers || distinct >= min(records, manyRecords)/3)
}

// validateClasses validates Classes.
func (d Description) validateClasses() error {
	switch {
	case d.Classes == nil:
		return nil
	case d.Predict == "number" || d.Threshold != nil:
		return errors.New("'classes' cannot be combined with 'threshold' or 'predict: number'; remove one of them")
	case len(d.Classes) < 2 || len(d.Classes) > maxClasses:
		return fmt.Errorf("'classes' must have between 2 and %d values, got %d", maxClasses, len(d.Classes))
	}
	for i, class := range d.Classes {
		if class == "" || class != strings.TrimSpace(class) || slices.Contains(d.Classes[:i], class) {
			return fmt.Errorf("classes: %q is empty, has leading or trailing spaces, or is listed twice", class)
		}
	}
	if _, merged := classNames(d.Edition, slices.Clone(d.Classes)); len(merged) > 0 {
		return fmt.Errorf("classes: %q and %q are the same value; remove one of them", merged[0][0], merged[0][1])
	}
	return nil
}

// classify returns the index of a label in Classes if that is set. Otherwise it numbers each spelling in order of
// appearance: spellings can only be merged into classes after all records have been read and the invalid ones skipped.
func (s *splitter) classify(class string) (int32, error) {
	if index, found := s.classes.find(class); found {
		return index, nil
	}
	if s.Classes != nil {
		return 0, errUnlistedClass(class, s.Classes)
	}
	if len(s.seen) == s.maxSpellings() {
		return 0, &tabular.ClassError{Err: errManyClasses}
	}
	if !s.classes.mergesSpellings() && !utf8.ValidString(class) { // The schema could not store the name.
		return 0, &tabular.ClassError{Err: fmt.Errorf("the label %s is not valid UTF-8; save the file as UTF-8", tabular.Excerpt(class))}
	}
	return s.addClass(class), nil
}

func errUnlistedClass(class string, classes []string) error {
	const maxListed = 8
	listed := strings.Join(classes[:min(len(classes), maxListed)], ", ")
	return &tabular.ValueError{Text: fmt.Sprintf("%s is not one of the classes %s", tabular.Excerpt(class), listed)}
}

var errManyClasses = fmt.Errorf("the label has more than %d distinct values; "+
	"check that it is the right column; if the label is numeric, set 'predict: number' or 'threshold'", maxClasses)

// maxSpellings returns the limit on distinct label strings.
func (s *splitter) maxSpellings() int {
	if s.classes.mergesSpellings() {
		return maxSpellings
	}
	return maxClasses
}

func (s *splitter) addClass(class string) int32 {
	number := int32(len(s.seen))
	s.classes.byName[strings.Clone(class)], s.seen = number, append(s.seen, false)
	s.perClass = append(s.perClass, 0)
	s.classWeights = append(s.classWeights, 0)
	return number
}

// collectClasses returns the classes of all valid records, in the order of the model's outputs.
func (s *splitter) collectClasses() []string {
	var values []string
	if s.Classes != nil {
		for i, class := range s.Classes {
			if s.seen[i] {
				values = append(values, class)
			}
		}
		return values
	}
	for text, number := range s.classes.byName {
		if s.seen[number] {
			values = append(values, text)
		}
	}
	names, merged := classNames(s.Edition, values)
	if len(merged) > 0 && s.Merged != nil {
		s.Merged(s.Label, len(merged), merged[0])
	}
	return names
}

// classRecords returns the number of training records in each class.
func (s *splitter) classRecords() []int { return sumByClass(s, s.perClass) }

// sumByClass adds up the values of each class's spellings, in a fixed order.
func sumByClass[T int | float64](s *splitter, bySpelling []T) []T {
	if s.Classes != nil {
		return bySpelling
	}
	sums, classes := make([]T, len(s.classNames)), newClassIndex(s.Edition, s.classNames)
	for _, text := range slices.Sorted(maps.Keys(s.classes.byName)) {
		if class, found := classes.find(text); found {
			sums[class] += bySpelling[s.classes.byName[text]]
		}
	}
	return sums
}

// checkClasses rejects labels that are unlikely to be meant as classes, unless Predict or Classes is set.
func (s *splitter) checkClasses() error {
	if len(s.classNames) > maxClasses {
		return fmt.Errorf("column %q: %w", s.Label, errManyClasses)
	}
	if s.Predict != "" || s.Classes != nil {
		return nil
	}
	if merged, variants := mergeCase(s.classNames, s.classRecords()); len(variants) > 0 && s.classes.mergesSpellings() {
		const maxListed = 20
		var list []string
		for _, class := range merged[:min(len(merged), maxListed)] {
			list = append(list, class.Value)
		}
		if len(merged) > maxListed {
			list = append(list, "…")
		}
		return fmt.Errorf("column %q has classes that differ only in case: %s; to merge them, set 'classes: [%s]'; to keep them separate, set 'predict: class'",
			s.Label, strings.Join(variants, ", "), strings.Join(list, ", "))
	}
	whole := true
	for _, class := range s.classNames {
		x, err := strconv.ParseFloat(class, 64)
		if err != nil {
			return nil
		}
		whole = whole && x == math.Trunc(x)
	}
	if !HoldsNumbers(len(s.classNames), s.records, whole) {
		return nil
	}
	return fmt.Errorf("column %q has %d distinct numbers; "+
		"set 'predict: number' for regression, 'threshold' for binary classification, or 'predict: class' if the numbers are class names",
		s.Label, len(s.classNames))
}
