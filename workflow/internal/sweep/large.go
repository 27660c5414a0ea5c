package sweep

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/loops"
)

// rangeOf returns the first value and the length of an integer range such as 1..10. The length is 0 for anything else.
func rangeOf(values any) (first, length int64) {
	text, _ := values.(string)
	bounds := integerRangePattern().FindStringSubmatch(text)
	if bounds == nil {
		return 0, 0
	}
	first, _ = strconv.ParseInt(bounds[1], 10, 64) // 18 digits always fit.
	last, _ := strconv.ParseInt(bounds[2], 10, 64)
	return first, max(last-first+1, 0)
}

// Len returns the length of a list or an integer range, and 0 for anything else.
func Len(values any) int64 {
	if list, ok := values.([]any); ok {
		return int64(len(list))
	}
	_, length := rangeOf(values)
	return length
}

// At returns the value at an index of a list or an integer range.
func At(values any, index int64) any {
	if list, ok := values.([]any); ok {
		return list[index]
	}
	first, _ := rangeOf(values)
	return json.Number(strconv.FormatInt(first+index, 10))
}

// variablesOf returns the variables of a grid, or a single unnamed one for a list or range.
func variablesOf(each any) []dimension {
	if dimensions := DimensionsOf(each); len(dimensions) > 0 {
		return dimensions
	}
	return []dimension{{Values: each}}
}

func isStored(values any) bool {
	members, _ := values.(map[string]any)
	return members["$object"] != nil
}

// IsLarge reports whether a loop has more than MaxRuns values, or takes them from the blob store.
func IsLarge(each any) bool {
	count := int64(1)
	for _, d := range variablesOf(each) {
		if isStored(d.Values) {
			return true
		}
		count = min(count*min(Len(d.Values), MaxRuns+1), MaxRuns+1)
	}
	return count > MaxRuns
}

// Items enumerates the values of a large loop in the order of Values, without holding all combinations.
type Items struct {
	variables []axis
	count     int
}

// axis is a loop variable: either a list, or the integers [first, first+length).
type axis struct {
	name          string
	list          []json.RawMessage
	first, length int64
}

// NewItems parses the values of a loop. load returns the JSON of a value in the blob store, given its reference.
func NewItems(each json.RawMessage, load func(reference string) ([]byte, error)) (*Items, error) {
	var grid struct {
		Names []struct {
			Name   string          `json:"name"`
			Values json.RawMessage `json:"values"`
		} `json:"names"`
	}
	items := &Items{count: 1}
	if !bytes.HasPrefix(each, []byte("{")) || json.Unmarshal(each, &grid) != nil || len(grid.Names) == 0 {
		return items, items.add("", each, load)
	}
	for _, d := range grid.Names {
		if err := items.add(d.Name, d.Values, load); err != nil {
			return nil, fmt.Errorf("%s: %w", d.Name, err)
		}
	}
	return items, nil
}

// add appends a variable. Lists stay encoded, which takes a fraction of the memory of decoded values.
func (items *Items) add(name string, values []byte, load func(string) ([]byte, error)) (err error) {
	if bytes.HasPrefix(values, []byte("{")) && isStored(syntax.DecodeOrNil(string(values))) {
		if values, err = load(string(values)); err != nil {
			return err
		}
	}
	v := axis{name: name}
	if decoder := json.NewDecoder(bytes.NewReader(values)); opensList(decoder) {
		for ; decoder.More() && v.length <= loops.MaxItems; v.length++ {
			var item json.RawMessage
			if err := decoder.Decode(&item); err != nil {
				return fmt.Errorf("each is not JSON: %w", err)
			}
			v.list = append(v.list, item)
		}
	} else if v.first, v.length = rangeOf(syntax.DecodeOrNil(string(values))); v.length == 0 {
		return fmt.Errorf("each: expected a list of values or a range such as 1..10, got %s", syntax.Shorten(string(values)))
	}
	if v.length > loops.MaxItems || v.length*int64(items.count) > loops.MaxItems {
		return fmt.Errorf("each: more than %d values, which is the limit for a loop; give each item a batch of values", loops.MaxItems)
	}
	items.variables = append(items.variables, v)
	items.count = items.count * int(v.length)
	return nil
}

func opensList(decoder *json.Decoder) bool {
	token, _ := decoder.Token() // The caller reports anything but a list.
	return token == json.Delim('[')
}

// Len returns the number of values.
func (items *Items) Len() int { return items.count }

// IsGrid reports whether the values are the combinations of named variables.
func (items *Items) IsGrid() bool { return items.variables[0].name != "" }

// At returns the value at an index, as JSON.
func (items *Items) At(index int) string {
	combination := make(map[string]any, len(items.variables))
	rest := int64(index)
	for i := len(items.variables) - 1; i >= 0; i-- { // The last variable changes fastest.
		v := items.variables[i]
		if v.list != nil {
			combination[v.name] = syntax.DecodeOrNil(string(v.list[rest%v.length]))
		} else {
			combination[v.name] = v.first + rest%v.length
		}
		rest /= v.length
	}
	if !items.IsGrid() {
		return syntax.EncodeJSON(combination[""])
	}
	return syntax.EncodeJSON(combination)
}
