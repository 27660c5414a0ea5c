package trainspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/model/forest"
)

// directions has the values of model.Spec.Monotone.
var directions = map[string]boost.Direction{"increasing": boost.Increasing, "decreasing": boost.Decreasing}

// treeConstraints resolves the columns of Monotone and Offset to indices of Schema.Numeric. Either result is nil without
// its setting.
func treeConstraints(s model.Spec, schema model.Schema) (monotone []boost.Direction, offset *forest.Offset, err error) {
	if s.Offset != "" {
		offset = new(forest.Offset)
		offset.Feature, err = numericIndex(schema, "offset", s.Offset)
		if column, isLog := strings.CutPrefix(s.Offset, "log("); err != nil && isLog && strings.HasSuffix(column, ")") {
			offset.Log = true
			offset.Feature, err = numericIndex(schema, "offset", strings.TrimSpace(column[:len(column)-1]))
		}
		if err != nil {
			return nil, nil, err
		}
	}
	if len(s.Monotone) == 0 {
		return nil, offset, nil
	}
	if len(schema.Classes) > 2 {
		return nil, nil, fmt.Errorf("model: 'monotone' needs a numeric label or two classes, but label column %q has %d classes; "+
			"set 'predict: number' in the split step, or remove 'monotone'",
			schema.Label, len(schema.Classes))
	}
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return nil, nil, err
	}
	monotone = make([]boost.Direction, len(schema.Numeric()))
	for _, column := range slices.Sorted(maps.Keys(s.Monotone)) {
		i, err := numericIndex(schema, "monotone", column)
		if err != nil {
			return nil, nil, err
		}
		if offset != nil && offset.Feature == i {
			return nil, nil, fmt.Errorf("model: 'monotone' names column %q, which is the offset and always raises the prediction; remove it", column)
		}
		for _, c := range categories {
			if slices.ContainsFunc(c.Terms, func(t model.Term) bool { return t.Column == column }) {
				return nil, nil, fmt.Errorf("model: 'monotone' cannot hold for column %q, because category %q also reads it; remove that category", column, c)
			}
		}
		monotone[i] = directions[s.Monotone[column]]
		if monotone[i] == 0 {
			return nil, nil, fmt.Errorf("model: 'monotone' of column %q must be increasing or decreasing, got %q", column, s.Monotone[column])
		}
	}
	return monotone, offset, nil
}

// numericIndex returns the index in Schema.Numeric of the column that a setting names.
func numericIndex(s model.Schema, setting, column string) (int, error) {
	i := slices.IndexFunc(s.Numeric(), func(f model.Feature) bool { return f.Name == column })
	if i < 0 {
		return 0, fmt.Errorf("model: '%s' names column %q, which is not a numeric feature; check its spelling, and 'ignore' and 'categories' of the split step",
			setting, column)
	}
	return i, nil
}
