package expression

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// NonFiniteError is the error of a condition that uses NaN or an infinity as a number. JSON holds these as strings.
type NonFiniteError struct {
	error
	// Advice names the value and the fix. The Error method reports only the mismatch of types, because logs before format
	// 8 store that text.
	Advice string
}

// blameNonFinite returns a NonFiniteError if the condition could be evaluated with numbers in the place of the strings
// "NaN", "Infinity" and "-Infinity", and otherwise err. It changes env.
func blameNonFinite(err error, source string, env map[string]any) error {
	var found []string
	var convert func(path string, value any) any
	convert = func(path string, value any) any {
		switch value := value.(type) {
		case map[string]any:
			for _, name := range slices.Sorted(maps.Keys(value)) {
				selector := "." + name
				if strings.ContainsAny(name, "-. /") {
					selector = "[" + strconv.Quote(name) + "]"
				}
				value[name] = convert(path+selector, value[name])
			}
		case []any:
			for i := range value {
				value[i] = convert(fmt.Sprintf("%s[%d]", path, i), value[i])
			}
		case string:
			if value == "NaN" || value == "Infinity" || value == "-Infinity" {
				found = append(found, path[1:]+" is "+value)
				number, _ := strconv.ParseFloat(value, 64) // ParseFloat accepts all three strings.
				return number
			}
		}
		return value
	}
	convert("", env)
	if len(found) == 0 {
		return err
	}
	if _, stillFails := evaluateIn(source, env); stillFails != nil {
		return err
	}
	first, _, _ := strings.Cut(found[0], " is ")
	return &NonFiniteError{err, fmt.Sprintf("%s; fix the step that computes it, or write float(%s) to compare it anyway",
		strings.Join(found[:min(len(found), 3)], " and "), first)}
}
