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
type imputation struct {
	allowed bool // The value may be missing.
	isMean  bool
	number  float32
}

func parseImputation(text string) (r imputation, err error) {
	switch text {
	case missingFails:
		return imputation{}, nil
	case missingMean:
		return imputation{allowed: true, isMean: true}, nil
	}
	r.allowed = true
	if r.number, err = parseNumber(text); err != nil {
		return imputation{}, fmt.Errorf("%s must be 'fail', 'mean' or a number", excerpt(text))
	}
	return r, nil
}

// CheckMissing validates a value for Description.Missing. It returns the first invalid column and its error.
func CheckMissing(missing map[string]string) (column string, err error) {
	for _, column := range slices.Sorted(maps.Keys(missing)) {
		if _, err := parseImputation(missing[column]); err != nil {
			return column, err
		}
	}
	return "", nil
}

// planImputation determines the imputation of every feature.
func (s *splitter) planImputation(l *layout) error {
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
	s.imputations, s.optional = make([]imputation, len(s.features)), make([]bool, len(s.features))
	for i, name := range s.features {
		text, named := s.Missing[name]
		if !named {
			text = s.Missing[AllColumns]
		}
		if text != "" {
			s.imputations[i], _ = parseImputation(text) // validated above
		}
		s.optional[i] = s.imputations[i].allowed
	}
	return nil
}

// finishImputation fills in the means. It also scales the moments of features with missing values to those of a
// complete column with the same mean and deviation. It fails if a feature needs a mean but has no values.
func (s *splitter) finishImputation() error {
	for i, r := range s.imputations {
		m := &s.columns[i]
		present := s.trainRecords - m.missing
		if r.isMean && present == 0 {
			return fmt.Errorf("column %q is missing in all %d training records, so it has no mean; add it to 'ignore', or set a fill value for it in 'missing'", s.features[i], s.trainRecords)
		}
		if r.isMean {
			s.imputations[i].number = float32(m.mean)
		}
		if m.missing > 0 && present > 0 {
			m.squares = float64(m.squares/float64(present)) * float64(s.trainRecords)
		}
	}
	return nil
}

// addFeatures appends a column's feature, and its missing indicator if any, to the schema.
func (s *splitter) addFeatures(schema *model.Schema, column int) {
	f := s.feature(s.features[column], column)
	if r := s.imputations[column]; r.allowed {
		f.Missing = &r.number
	}
	schema.Features = append(schema.Features, f)
	if s.MissingIndicator && s.columns[column].missing > 0 {
		schema.Features = append(schema.Features, model.Feature{Name: f.Name, Scale: 1, Indicator: true})
	}
}
