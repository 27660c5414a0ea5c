package dataloader

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/model"
)

// AllColumns is the key in Description.Missing that applies to all columns that are not listed.
const AllColumns = "*"

// Values of Description.Missing other than a number.
const (
	missingFails = "fail"
	missingMean  = "mean"
)

// imputation specifies how a feature's missing values are filled in.
type replacement struct {
	allowed bool // The value may be missing.
	isMean  bool
	number  float32
}

func parseReplacement(text string) (r replacement, err error) {
	switch text {
	case missingFails:
		return replacement{}, nil
	case missingMean:
		return replacement{allowed: true, isMean: true}, nil
	}
	r.allowed = true
	if r.number, err = parseNumber(text); err != nil {
		return replacement{}, fmt.Errorf("%s must be 'fail', 'mean' or a number", excerpt(text))
	}
	return r, nil
}

// CheckMissing validates a value for Description.Missing. It returns the first invalid column and its error.
func CheckMissing(missing map[string]string) (column string, err error) {
	for _, column := range slices.Sorted(maps.Keys(missing)) {
		if _, err := parseReplacement(missing[column]); err != nil {
			return column, err
		}
	}
	return "", nil
}

// planImputation determines the imputation of every feature.
func (s *survey) replace(l *layout) error {
	if column, err := CheckMissing(s.Missing); err != nil {
		return fmt.Errorf("missing: column %s: %w", column, err)
	}
	for _, column := range slices.Sorted(maps.Keys(s.Missing)) {
		switch {
		case column == AllColumns || slices.Contains(s.features, column):
		case slices.Contains(model.Columns(s.categories), column):
			return fmt.Errorf("missing: column %q is categorical, so a missing value is already a separate category; remove it from 'missing'", column)
		default:
			return fmt.Errorf("missing: %s has no numeric feature %q%s", l.name, column, suggest(column, s.features))
		}
	}
	s.replacements, s.optional = make([]replacement, len(s.features)), make([]bool, len(s.features))
	for i, name := range s.features {
		text, named := s.Missing[name]
		if !named {
			text = s.Missing[AllColumns]
		}
		if text != "" {
			s.replacements[i], _ = parseReplacement(text) // validated above
		}
		s.optional[i] = s.replacements[i].allowed
	}
	return nil
}

// finishImputation fills in the means. It also scales the moments of features with missing values to those of a
// complete column with the same mean and deviation. It fails if a feature needs a mean but has no values.
func (s *survey) settle() error {
	for i, r := range s.replacements {
		m := &s.columns[i]
		present := s.trained - m.missing
		if r.isMean && present == 0 {
			return fmt.Errorf("column %q is missing in all %d training records, so it has no mean; add it to 'ignore', or set a fill value for it in 'missing'", s.features[i], s.trained)
		}
		if r.isMean {
			s.replacements[i].number = float32(m.mean)
		}
		if m.missing > 0 && present > 0 {
			m.squares = float64(m.squares/float64(present)) * float64(s.trained)
		}
	}
	return nil
}

// addFeatures appends a column's feature, and its missing indicator if any, to the schema.
func (s *survey) addFeatures(schema *model.Schema, column int) {
	f := s.feature(s.features[column], column)
	if r := s.replacements[column]; r.allowed {
		f.Missing = &r.number
	}
	schema.Features = append(schema.Features, f)
	if s.MissingIndicator && s.columns[column].missing > 0 {
		schema.Features = append(schema.Features, model.Feature{Name: f.Name, Scale: 1, Indicator: true})
	}
}
