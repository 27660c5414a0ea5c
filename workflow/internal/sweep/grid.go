// Package sweep generates the values of a loop: all combinations of a grid, or a seeded random sample.
//
// The replicated state machine calls it, so its results must be identical on every machine and in every release. Start
// with Values.
package sweep

import (
	"encoding/json"
	"fmt"
	"maps"
	"strconv"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// MaxRuns bounds the child runs of a step that keeps a slot for each in the replicated state. See Items for more.
const MaxRuns = 1000

// dimension is a variable of a grid with its values.
type dimension struct {
	Name   string `json:"name"`
	Values any    `json:"values"`
}

var integerRangePattern = lazyregexp.New(`^\s*(-?[0-9]{1,18})\s*\.\.\s*(-?[0-9]{1,18})\s*$`)

// EnumerateValues returns the values of a list or of an integer range such as 1..10.
func EnumerateValues(values any) ([]any, error) {
	switch values := values.(type) {
	case []any:
		if len(values) > MaxRuns {
			return nil, fmt.Errorf("%d values; each may have %d", len(values), MaxRuns)
		}
		return values, nil
	case string:
		bounds := integerRangePattern().FindStringSubmatch(values)
		if bounds == nil {
			break
		}
		first, _ := strconv.ParseInt(bounds[1], 10, 64) // 18 digits always fit.
		last, _ := strconv.ParseInt(bounds[2], 10, 64)
		if last < first {
			return nil, fmt.Errorf("%s ends before it begins", values)
		}
		if last-first >= MaxRuns {
			return nil, fmt.Errorf("%s has %d values; each may have %d", values, last-first+1, MaxRuns)
		}
		var numbers []any
		for n := first; n <= last; n++ {
			numbers = append(numbers, json.Number(strconv.FormatInt(n, 10)))
		}
		return numbers, nil
	}
	if text, ok := values.(string); ok {
		if _, interval, _ := ParseInterval(text); interval {
			return nil, fmt.Errorf("%s has no end of values: write search: {draws: 20} beside each to take some at random", text)
		}
	}
	return nil, fmt.Errorf("each takes a list of values or a range such as 1..10, got %s", syntax.Shorten(syntax.EncodeJSON(values)))
}

// Values returns the loop value of each child run as JSON: all combinations if samples is 0, and otherwise that many
// random ones, determined by the seed and the name of the step.
func Values(each json.RawMessage, samples int, seed uint64, step string) ([]string, error) {
	decoded, err := syntax.DecodeJSON(string(each))
	if err != nil {
		return nil, fmt.Errorf("each is not JSON: %w", err)
	}
	var values []any
	if samples > 0 {
		values, err = sample(decoded, samples, seed, step)
	} else {
		values, err = combinations(decoded)
	}
	encoded := make([]string, len(values))
	for i := range values {
		encoded[i] = syntax.EncodeJSON(values[i])
	}
	return encoded, err
}

// combinations returns all values of a loop. For a grid, that is the Cartesian product, in which the last variable
// changes fastest.
func combinations(each any) ([]any, error) {
	dimensions := DimensionsOf(each)
	if dimensions == nil {
		return EnumerateValues(each)
	}
	found := []any{map[string]any{}}
	for _, d := range dimensions {
		values, err := EnumerateValues(d.Values)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d.Name, err)
		}
		if count := len(found) * len(values); count > MaxRuns {
			return nil, fmt.Errorf("%d combinations or more; each may have %d", count, MaxRuns)
		}
		var next []any
		for _, partial := range found {
			for _, value := range values {
				combination := map[string]any{d.Name: value}
				maps.Copy(combination, partial.(map[string]any))
				next = append(next, combination)
			}
		}
		found = next
	}
	return found, nil
}

// DimensionsOf returns the variables of a grid, or nil if the "each" value is a plain list or range.
func DimensionsOf(each any) []dimension {
	object, ok := each.(map[string]any)
	if !ok {
		return nil
	}
	list, _ := object["names"].([]any)
	dimensions := make([]dimension, 0, len(list))
	for _, item := range list {
		if d, ok := item.(map[string]any); ok {
			name, _ := d["name"].(string)
			dimensions = append(dimensions, dimension{name, d["values"]})
		}
	}
	return dimensions
}
