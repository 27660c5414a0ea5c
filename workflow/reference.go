package workflow

import (
	"fmt"
	"slices"
	"strings"
)

// reference is an occurrence of "${inputs.NAME}", "${steps.STEP.OUTPUT}" or "${each.NAME}" in a string.
type reference struct {
	// start and end are byte offsets that enclose the whole reference, braces included.
	start, end int
	// path holds the names between the dots.
	path []string
}

// isReferencePath reports whether path has the form of a reference: inputs.NAME, steps.STEP.OUTPUT (with more names for
// nested steps), each, each.NAME, or one of runValues.
func isReferencePath(path []string) bool {
	switch path[0] {
	case "inputs":
		return len(path) == 2
	case "steps":
		return len(path) >= 3 && len(path) <= maxPath
	case "each":
		return len(path) <= 2
	}
	return slices.Contains(runValues, strings.Join(path, "."))
}

// runValues are the references to the run itself.
var runValues = []string{"failure.step", "failure.reason", "run.number", "run.id"}

// maxPath bounds the names in a reference to deeply nested steps.
const maxPath = 24

func (r reference) String() string { return "${" + strings.Join(r.path, ".") + "}" }

// maxReferences bounds the references in one string.
const maxReferences = 100

// referenceError is a malformed reference with the byte offsets that enclose it.
type referenceError struct {
	start, end int
	message    string
}

func (e *referenceError) Error() string { return e.message }

// references returns the references in s, from left to right. "$${" is the escape for a literal "${".
func references(s string) ([]reference, *referenceError) {
	const form = "a reference is ${inputs.NAME} or ${steps.STEP.OUTPUT}; write $${ for a plain ${"
	var found []reference
	for i := 0; i < len(s); i++ {
		switch {
		case strings.HasPrefix(s[i:], "$${"):
			i += len("$${") - 1
		case strings.HasPrefix(s[i:], "${"):
			length := strings.IndexByte(s[i:], '}')
			if length < 0 {
				return nil, &referenceError{i, i + 2, `"${" without "}": ` + form}
			}
			r := reference{start: i, end: i + length + 1, path: strings.Split(strings.TrimSpace(s[i+2:i+length]), ".")}
			if !isReferencePath(r.path) {
				return nil, &referenceError{r.start, r.end, shorten(s[r.start:r.end]) + " refers to nothing: " + form}
			}
			if len(found) == maxReferences {
				return nil, &referenceError{r.start, r.end, fmt.Sprintf("more than %d references in one string", maxReferences)}
			}
			found = append(found, r)
			i = r.end - 1
		}
	}
	return found, nil
}

// escape protects s from expansion, so that unescape and expand return the original string.
func escape(s string) string { return strings.ReplaceAll(s, "${", "$${") }

// unescape is the inverse of escape.
func unescape(s string) string { return strings.ReplaceAll(s, "$${", "${") }

// expand replaces the references in s. A string that is exactly one reference becomes its value, of any type. Within
// other text, a string is inserted as it is, and any other value as JSON.
func expand(s string, lookup func(reference) (any, error)) (any, error) {
	found, malformed := references(s)
	if malformed != nil {
		return nil, malformed
	}
	if len(found) == 1 && found[0].start == 0 && found[0].end == len(s) {
		return lookup(found[0])
	}
	var text strings.Builder
	end := 0
	for _, r := range found {
		value, err := lookup(r)
		if err != nil {
			return nil, err
		}
		text.WriteString(unescape(s[end:r.start]))
		text.WriteString(textOf(value))
		end = r.end
	}
	text.WriteString(unescape(s[end:]))
	return text.String(), nil
}

// textOf formats a JSON value for insertion into a string.
func textOf(value any) string {
	if s, ok := value.(string); ok {
		return s
	}
	return encodeJSON(value)
}

// expandAll replaces the references in every string of a decoded JSON value. It modifies lists and mappings in place.
func expandAll(value any, lookup func(reference) (any, error)) (any, error) {
	var err error
	switch value := value.(type) {
	case string:
		return expand(value, lookup)
	case []any:
		for i := range value {
			if value[i], err = expandAll(value[i], lookup); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for _, name := range sortedKeys(value) {
			if value[name], err = expandAll(value[name], lookup); err != nil {
				return nil, err
			}
		}
	}
	return value, nil
}
