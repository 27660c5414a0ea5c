package workflow

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// missingValueError means that a referenced value was never produced. The step that reads it is skipped instead of
// failed.
type missingValueError struct{ message string }

func (m *missingValueError) Error() string { return m.message }

// lookup returns the JSON value of a reference.
func (o *planner) lookup(path []string) (string, error) {
	name := strings.Join(path, ".")
	if value, ok := o.run.Around[name]; ok {
		return value, nil
	}
	switch path[0] {
	case "inputs":
		if value, ok := o.run.Inputs[path[1]]; ok {
			return value, nil
		}
		return "", fmt.Errorf("the run has no input %q", path[1])
	case "failure", "run":
		return o.runValue(name), nil
	case "steps":
	default:
		return "", fmt.Errorf("the run has no value %s", name)
	}
	i := o.index(path[1])
	if i < 0 {
		_, err := findStep(o.run, path[1])
		return "", err
	}
	step := o.run.Steps[i]
	output := strings.Join(path[2:], ".")
	isReason := output == reasonOutput && hasFlowRule(o.run)
	if isReason && o.handler != nil {
		if value, ok := o.reasonOf(i); ok {
			return value, nil
		}
	}
	if StepEnded(o.states[i]) && o.states[i] != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return "", &missingValueError{fmt.Sprintf("step %s made no %s: it %s", step.Name, output, endPhrases[o.states[i]])}
	}
	if step.Children != nil {
		return childOutput(step, output)
	}
	if value, ok := step.Outputs[output]; ok {
		return value, nil
	}
	err := fmt.Errorf("step %s has no output %q; it has %s", step.Name, output, commaList(sortedKeys(step.Outputs)))
	if isReason && o.resolvingOutputs && o.run.Parent != "" { // The output may exist only because a failure handler of the parent reads the reason.
		return "", &missingValueError{err.Error()}
	}
	return "", err
}

// pathLength returns how many leading names of path identify a value. The outputs of child runs have several names.
func (o *planner) pathLength(path []string) int {
	for n := range path {
		if _, ok := o.run.Around[strings.Join(path[:n+1], ".")]; ok {
			return n + 1
		}
	}
	if path[0] != "steps" || len(path) < 4 {
		return len(path)
	}
	if i := o.index(path[1]); i >= 0 && o.run.Steps[i].Children != nil {
		for n := 3; n < len(path); n++ {
			if hasOutput(o.run.Steps[i].Children, strings.Join(path[2:n], ".")) {
				return n
			}
		}
		return len(path)
	}
	return 3
}

// endPhrases complete a message about a step that produced no outputs.
var endPhrases = map[weirv1.StepState]string{
	weirv1.StepState_STEP_STATE_FAILED:    "failed",
	weirv1.StepState_STEP_STATE_SKIPPED:   "was skipped",
	weirv1.StepState_STEP_STATE_CANCELLED: "was cancelled",
}

// decodingLookup adapts a function that returns JSON for use with expand.
func decodingLookup(read func(path []string) (string, error)) func(reference) (any, error) {
	return func(r reference) (any, error) {
		encoded, err := read(r.path)
		if err != nil {
			return nil, err
		}
		value, err := decodeJSON(encoded)
		if err != nil {
			return nil, fmt.Errorf("%s is not JSON: %w", r, err)
		}
		return value, nil
	}
}

// resolveConfig returns the settings of a step with every reference replaced by its value. Commands accept lists and
// mappings as JSON only if run.Packs is set; runs of earlier log formats must keep failing there.
func resolveConfig(run *weirv1.Run, step *weirv1.Step, read func(path []string) (string, error)) (string, error) {
	config, err := decodeJSON(step.Config)
	if err != nil {
		return "", fmt.Errorf("settings are not JSON: %w", err)
	}
	resolved, err := expandAll(config, decodingLookup(read))
	if err != nil {
		return "", err
	}
	return checkResolved(run, step.Operator, resolved)
}

// checkResolved validates settings after their references were resolved. Compile cannot do that, because the outputs of
// commands have no declared types.
func checkResolved(run *weirv1.Run, op string, config any) (string, error) {
	known := OperatorNamed(op)
	if known == nil {
		return encodeJSON(config), nil
	}
	var problem error
	check := checker{recheck: true, encodeCollections: run.Packs, encodeNull: hasFlowRule(run), report: func(_ span, format string, args ...any) {
		if problem == nil {
			problem = fmt.Errorf(format, args...)
		}
	}}
	checked, _ := check.check(known.Settings, nodeOf(config, span{}), location{})
	if problem != nil {
		return "", problem
	}
	return encodeJSON(checked), nil
}

// decodeJSON decodes one JSON value. Numbers become json.Number, so that 64-bit integers keep all their digits.
func decodeJSON(encoded string) (any, error) {
	decoder := json.NewDecoder(strings.NewReader(encoded))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	if _, err := decoder.Token(); err != io.EOF {
		return nil, errors.New("more than one value")
	}
	return value, nil
}

// encodeJSON encodes a value that consists of JSON types, with sorted keys. It panics on any other value.
func encodeJSON(value any) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // Users read the settings, and they are never embedded in HTML unescaped.
	if err := encoder.Encode(value); err != nil {
		panic(fmt.Sprintf("workflow: %T is no JSON value: %v", value, err))
	}
	return strings.TrimSuffix(text.String(), "\n")
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// commaList joins names for a message.
func commaList(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

func stateName(state weirv1.StepState) string {
	return strings.ToLower(strings.TrimPrefix(state.String(), "STEP_STATE_"))
}

func runStateName(state weirv1.RunState) string {
	return strings.ToLower(strings.TrimPrefix(state.String(), "RUN_STATE_"))
}
