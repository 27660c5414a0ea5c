// Package expression implements the two expression languages of a workflow: references such as ${steps.train.model}
// within strings, and the conditions of "when".
//
// The replicated state machine evaluates both, so results and error messages must not change between releases. Start
// with References and EvaluateCondition.
package expression

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Reference is an occurrence of "${inputs.NAME}", "${steps.STEP.OUTPUT}" or "${each.NAME}" in a string.
type Reference struct {
	// Start and End are byte offsets that enclose the whole reference, braces included.
	Start, End int
	// Path holds the names between the dots.
	Path []string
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
var runValues = append([]string{"failure.step", "failure.reason", "run.number", "run.id"}, timetable.References()...)

// maxPath bounds the names in a reference to deeply nested steps.
const maxPath = 24

func (r Reference) String() string { return "${" + strings.Join(r.Path, ".") + "}" }

// maxReferences bounds the references in one string.
const maxReferences = 100

// referenceError is a malformed reference with the byte offsets that enclose it.
type referenceError struct {
	Start, End int
	message    string
}

func (e *referenceError) Error() string { return e.message }

// References returns the references in s, from left to right. "$${" is the escape for a literal "${".
func References(s string) ([]Reference, *referenceError) {
	const syntaxHint = "a reference is ${inputs.NAME} or ${steps.STEP.OUTPUT}; write $${ for a plain ${"
	var found []Reference
	for i := 0; i < len(s); i++ {
		switch {
		case strings.HasPrefix(s[i:], "$${"):
			i += len("$${") - 1
		case strings.HasPrefix(s[i:], "${"):
			length := strings.IndexByte(s[i:], '}')
			if length < 0 {
				return nil, &referenceError{i, i + 2, `"${" without "}": ` + syntaxHint}
			}
			r := Reference{Start: i, End: i + length + 1, Path: strings.Split(strings.TrimSpace(s[i+2:i+length]), ".")}
			switch _, err := timetable.ParseShift(strings.Join(r.Path, ".")); {
			case err == nil: // The amount of a time shift stays in the path's last name, so the value is captured and looked up like any other.
			case !errors.Is(err, timetable.ErrNoShift):
				return nil, &referenceError{r.Start, r.End, syntax.Shorten(s[r.Start:r.End]) + ": " + err.Error()}
			case r.Path[0] == "run" && !isReferencePath(r.Path):
				known := strings.Join(runValues[slices.Index(runValues, "run.number"):], ", ")
				return nil, &referenceError{r.Start, r.End, syntax.Shorten(s[r.Start:r.End]) + " refers to nothing; use one of " + known}
			case !isReferencePath(r.Path):
				return nil, &referenceError{r.Start, r.End, syntax.Shorten(s[r.Start:r.End]) + " refers to nothing: " + syntaxHint}
			}
			if len(found) == maxReferences {
				return nil, &referenceError{r.Start, r.End, fmt.Sprintf("more than %d references in one string", maxReferences)}
			}
			found = append(found, r)
			i = r.End - 1
		}
	}
	return found, nil
}

// Escape protects s from expansion, so that Unescape and Expand return the original string.
func Escape(s string) string { return strings.ReplaceAll(s, "${", "$${") }

// Unescape is the inverse of Escape.
func Unescape(s string) string { return strings.ReplaceAll(s, "$${", "${") }

// Expand replaces the references in s. A string that is exactly one reference becomes its value, of any type. Within
// other text, a string is inserted as it is, and any other value as JSON.
func Expand(s string, lookup func(Reference) (any, error)) (any, error) {
	found, malformed := References(s)
	if malformed != nil {
		return nil, malformed
	}
	if len(found) == 1 && found[0].Start == 0 && found[0].End == len(s) {
		return lookup(found[0])
	}
	var text strings.Builder
	end := 0
	for _, r := range found {
		value, err := lookup(r)
		if err != nil {
			return nil, err
		}
		text.WriteString(Unescape(s[end:r.Start]))
		text.WriteString(textOf(value))
		end = r.End
	}
	text.WriteString(Unescape(s[end:]))
	return text.String(), nil
}

// textOf formats a JSON value for insertion into a string.
func textOf(value any) string {
	if s, ok := value.(string); ok {
		return s
	}
	return syntax.EncodeJSON(value)
}

// ExpandAll replaces the references in every string of a decoded JSON value. It modifies lists and mappings in place.
func ExpandAll(value any, lookup func(Reference) (any, error)) (any, error) {
	var err error
	switch value := value.(type) {
	case string:
		return Expand(value, lookup)
	case []any:
		for i := range value {
			if value[i], err = ExpandAll(value[i], lookup); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			if value[name], err = ExpandAll(value[name], lookup); err != nil {
				return nil, err
			}
		}
	}
	return value, nil
}
