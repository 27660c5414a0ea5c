package model

import (
	"fmt"
	"maps"
	"slices"
)

// CheckUnits returns an error if a column of durations has another unit than in training; see Schema.Durations. A column of
// plain numbers has no unit to compare.
func CheckUnits(trained, given map[string]string) error {
	for _, column := range slices.Sorted(maps.Keys(trained)) {
		if unit, ok := given[column]; ok && unit != trained[column] {
			return fmt.Errorf("column %s: its durations are in %s, but the training data has them in %s; "+
				"write the column in that unit, as with dt.as_unit(%[3]q) in pandas", column, unit, trained[column])
		}
	}
	return nil
}
