package model

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/boost"
	"github.com/weir-ml/weir/internal/model/forest"
)

// directions has the values of Spec.Monotone.
var directions = map[string]boost.Direction{"increasing": boost.Increasing, "decreasing": boost.Decreasing}

// validateConstraints checks Monotone and Offset, as far as is possible without the data.
func (s Spec) validateConstraints() error {
	switch {
	case s.Trees == nil && len(s.Monotone) > 0:
		return errors.New("model: 'monotone' applies only to trees; add 'trees: {}', or remove it")
	case s.Offset != "" && (s.Trees == nil || s.Loss != boost.Poisson && s.Loss != boost.Tweedie):
		return errors.New("model: 'offset' applies only to trees with the poisson or tweedie loss; set 'trees' and 'loss', or remove it")
	case len(s.Monotone) > 0 && s.Loss == boost.Quantile:
		return errors.New("model: 'monotone' cannot be combined with the quantile loss; remove it, or use another loss")
	}
	for _, column := range slices.Sorted(maps.Keys(s.Monotone)) {
		if directions[s.Monotone[column]] == 0 {
			return fmt.Errorf("model: 'monotone' of column %q must be increasing or decreasing, got %q", column, s.Monotone[column])
		}
	}
	return nil
}

// TreeConstraints resolves the columns of Monotone and Offset to indices of Schema.Numeric. Either result is nil without
// its setting.
func (s Spec) TreeConstraints(schema Schema) (monotone []boost.Direction, offset *forest.Offset, err error) {
	if err := s.validateConstraints(); err != nil {
		return nil, nil, err
	}
	if s.Offset != "" {
		offset = new(forest.Offset)
		offset.Feature, err = schema.numericIndex("offset", s.Offset)
		if column, isLog := strings.CutPrefix(s.Offset, "log("); err != nil && isLog && strings.HasSuffix(column, ")") {
			offset.Log = true
			offset.Feature, err = schema.numericIndex("offset", strings.TrimSpace(column[:len(column)-1]))
		}
		if err != nil {
			return nil, nil, err
		}
	}
	if len(s.Monotone) == 0 {
		return nil, offset, nil
	}
	if len(schema.Classes) > 2 {
		return nil, nil, fmt.Errorf("model: 'monotone' needs a numeric label or two classes, but label column %q has %d classes; remove it",
			schema.Label, len(schema.Classes))
	}
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return nil, nil, err
	}
	monotone = make([]boost.Direction, len(schema.Numeric()))
	for _, column := range slices.Sorted(maps.Keys(s.Monotone)) {
		i, err := schema.numericIndex("monotone", column)
		if err != nil {
			return nil, nil, err
		}
		if offset != nil && offset.Feature == i {
			return nil, nil, fmt.Errorf("model: 'monotone' names column %q, which is the offset and always raises the prediction; remove it", column)
		}
		for _, c := range categories {
			if slices.ContainsFunc(c.Terms, func(t Term) bool { return t.Column == column }) {
				return nil, nil, fmt.Errorf("model: 'monotone' cannot hold for column %q, because category %q also reads it; remove that category", column, c)
			}
		}
		monotone[i] = directions[s.Monotone[column]]
	}
	return monotone, offset, nil
}

// numericIndex returns the index in Numeric of the column that a setting names.
func (s Schema) numericIndex(setting, column string) (int, error) {
	i := slices.IndexFunc(s.Numeric(), func(f Feature) bool { return f.Name == column })
	if i < 0 {
		return 0, fmt.Errorf("model: '%s' names column %q, which is not a numeric feature; check its spelling, and 'ignore' and 'categories' of the split step",
			setting, column)
	}
	return i, nil
}

var errExposure = errors.New("the value must be greater than 0, because the model's offset is its logarithm")

// checkOffsets returns a RecordError for the first record whose offset is the logarithm of a number that has none.
func (p *Predictor) checkOffsets(features []float32) error {
	trees := p.Bundle.Trees()
	if trees == nil {
		return nil
	}
	if o := trees.Forest().Offset; o != nil && o.Log {
		for i := o.Feature; i < len(features); i += len(p.Numeric) {
			if features[i] <= 0 {
				return &RecordError{Record: i / len(p.Numeric), Column: p.Numeric[o.Feature].Name, IsNumber: true, Err: errExposure}
			}
		}
	}
	return nil
}
