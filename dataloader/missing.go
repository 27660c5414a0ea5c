package dataloader

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// AllColumns is the key in Description.Missing that applies to all columns that are not listed.
const AllColumns = "*"

// Values of Description.Missing other than a number.
const (
	missingFails = "fail"
	missingMean  = "mean"
	missingKeep  = "keep"
)

// imputation specifies how a feature's missing values are filled in.
type imputation struct {
	allowed bool // The value may be missing.
	isMean  bool
	isKept  bool // The value stays NaN.
	number  float32
}

func parseImputation(text string) (r imputation, err error) {
	switch text {
	case missingFails:
		return imputation{}, nil
	case missingMean:
		return imputation{allowed: true, isMean: true}, nil
	case missingKeep:
		return imputation{allowed: true, isKept: true}, nil
	}
	r.allowed = true
	if r.number, err = tabular.ParseNumber(text); err != nil {
		return imputation{}, fmt.Errorf("%s must be 'fail', 'mean', 'keep' or a number", tabular.Excerpt(text))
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
func (s *splitter) planImputation(l *tabular.Layout) error {
	if column, err := CheckMissing(s.Missing); err != nil {
		return fmt.Errorf("missing: column %s: %w", column, err)
	}
	for _, column := range slices.Sorted(maps.Keys(s.Missing)) {
		switch {
		case column == AllColumns || slices.Contains(s.features, column):
		case slices.Contains(model.Columns(s.categories), column):
			return fmt.Errorf("missing: column %q is categorical, so a missing value is already a separate category; remove it from 'missing'", column)
		default:
			return fmt.Errorf("missing: %s has no numeric feature %q%s", l.Name, column, tabular.Suggest(column, s.features))
		}
	}
	s.imputations = make([]imputation, len(s.features))
	s.optional = make([]bool, len(s.features))
	for i, name := range s.features {
		text, isSet := s.Missing[name]
		if !isSet {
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
		numPresent := s.trainRecords - m.missing
		if r.isMean && numPresent == 0 {
			return fmt.Errorf("column %q is missing in all %d training records, so it has no mean; add it to 'ignore', or set a fill value for it in 'missing'",
				s.features[i], s.trainRecords)
		}
		if r.isMean {
			s.imputations[i].number = float32(m.mean)
		}
		if m.missing > 0 && numPresent > 0 {
			m.sumSquares = float64(m.sumSquares/float64(numPresent)) * float64(s.trainRecords)
		}
	}
	return nil
}

// addFeatures appends a column's feature, and its missing indicator if any, to the schema.
func (s *splitter) addFeatures(schema *model.Schema, column int) {
	f := s.feature(s.features[column], column)
	if r := s.imputations[column]; r.isKept {
		f.KeepMissing = true
	} else if r.allowed {
		f.Missing = &r.number
	}
	f.Constant = s.isConstant(f, s.columns[column])
	schema.Features = append(schema.Features, f)
	if s.MissingIndicator && s.columns[column].missing > 0 {
		schema.Features = append(schema.Features, model.Feature{Name: f.Name, Scale: 1, Indicator: true})
	}
}

// isConstant returns model.Feature.Constant for a feature whose values have the moments m.
func (s *splitter) isConstant(f model.Feature, m moments) bool {
	imputesOffset := m.missing == 0 || (f.Missing != nil && *f.Missing == f.Offset)
	return s.Edition.Has(edition.DeferredScales) && s.Normalize != "none" && m.sumSquares == 0 && imputesOffset
}

// trackTraits makes a file's reader collect the traits of its categorical columns, if the markers or the schema
// depend on them.
func (s *splitter) trackTraits(l *tabular.Layout) {
	if markers := s.rules().MissingMarkers(); !markers.HavePlaceholders() && !s.needsOffsets() {
		return
	}
	if s.traits == nil {
		s.traits = make(map[string]*tabular.ColumnTraits)
	}
	l.Traits = make([]*tabular.ColumnTraits, l.Categories.NumColumns())
	for i := range l.Traits {
		column := l.Header[l.Categories.Place(i)]
		if s.traits[column] == nil {
			s.traits[column] = new(tabular.ColumnTraits)
		}
		l.Traits[i] = s.traits[column]
	}
}

// reportAmbiguousNA calls s.Code for each string column that contains both "NA" and empty fields. Both count as
// missing, although "NA" may be a real value there, such as the country code of Namibia.
func (s *splitter) reportAmbiguousNA() {
	if markers := s.rules().MissingMarkers(); !markers.HavePlaceholders() { // The user has listed the markers.
		return
	}
	for _, column := range slices.Sorted(maps.Keys(s.traits)) {
		if seen := s.traits[column]; seen.HasWords && seen.HasNA && seen.HasEmpty && s.Code != nil {
			s.Code(column)
		}
	}
}

// numericOrTimeColumns returns the categorical columns that hold only numbers or times, followed by the label if it
// does too.
func (s *splitter) numericOrTimeColumns() []string {
	markers := s.rules().MissingMarkers()
	if !markers.HavePlaceholders() {
		return nil
	}
	var columns []string
	for column, seen := range s.traits {
		if !seen.HasWords {
			columns = append(columns, column)
		}
	}
	slices.Sort(columns)
	if s.labelsAreNumericOrTime() {
		columns = append(columns, s.Label)
	}
	return columns
}

// errNumericLabels makes Divide repeat the split with placeholders as missing labels.
var errNumericLabels = errors.New("all labels are numbers or times")

// labelsAreNumericOrTime reports whether all labels are numbers or times, apart from placeholders.
func (s *splitter) labelsAreNumericOrTime() bool {
	markers := s.rules().MissingMarkers()
	if s.Classes != nil || s.Threshold != nil || s.Predict == "number" || !markers.HavePlaceholders() {
		return false
	}
	found := false
	for class := range s.classes.byName {
		if markers.Placeholder(class) {
			continue
		}
		found = model.IsQuantity(class)
		if !found {
			return false
		}
	}
	return found
}

// hasPlaceholderClass reports whether a placeholder was taken for a class although the other labels are numbers or
// times.
func (s *splitter) hasPlaceholderClass() bool {
	markers := s.rules().MissingMarkers()
	for class := range s.classes.byName {
		if markers.Placeholder(class) {
			return !s.numericLabels && s.labelsAreNumericOrTime()
		}
	}
	return false
}

// IsUnlabelled reports whether err means that a record has no label.
func IsUnlabelled(err error) bool { return errors.Is(err, tabular.ErrUnlabeled) }
