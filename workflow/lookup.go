package workflow

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/sweep"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// missingValueError means that a referenced value was never produced. The step that reads it is skipped instead of
// failed.
type missingValueError struct{ message string }

func (m *missingValueError) Error() string { return m.message }

// lookup returns the JSON value of a reference.
func (p *planner) lookup(path []string) (string, error) {
	name := strings.Join(path, ".")
	if value, ok := p.captured(path); ok {
		return value, nil
	}
	switch path[0] {
	case "inputs":
		if value, ok := p.run.Inputs[path[1]]; ok {
			return value, nil
		}
		return "", fmt.Errorf("the run has no input %q", path[1])
	case "failure", "run":
		if value, ok, err := timeValue(p.run, name); ok {
			return value, err
		}
		return p.runValue(name), nil
	case "steps":
	default:
		return "", fmt.Errorf("the run has no value %s", name)
	}
	i := p.index(path[1])
	if i < 0 {
		_, err := findStep(p.run, path[1])
		return "", err
	}
	step := p.run.Steps[i]
	output := strings.Join(path[2:], ".")
	isReason := output == reasonOutput && hasFlowRule(p.run)
	if isReason && p.handler != nil {
		if value, ok := p.reasonOf(i); ok {
			return value, nil
		}
	}
	if StepEnded(p.states[i]) && p.states[i] != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return "", &missingValueError{fmt.Sprintf("step %s made no %s: it %s", step.Name, output, endPhrases[p.states[i]])}
	}
	if step.Children != nil {
		return childOutput(step, output)
	}
	if value, ok := stepValue(step, output); ok {
		return value, nil
	}
	err := fmt.Errorf("step %s has no output %q; it has %s", step.Name, output, operator.CommaList(valueNames(step)))
	if isReason && p.resolvingOutputs && p.run.Parent != "" { // The output may exist only because a failure handler of the parent reads the reason.
		return "", &missingValueError{err.Error()}
	}
	if p.resolvingOutputs && isFoldMetric(p.run, step) {
		return "", &missingValueError{err.Error()}
	}
	return "", err
}

// captured returns a value that a child run has received from its parent. A workflow file has its own inputs and steps,
// which may have the same names as those from which the parent computed its inputs.
func (p *planner) captured(path []string) (value string, ok bool) {
	isFile := !strings.Contains(p.run.Body, "#")
	if isFile && hasLoopScopes(p.run) && (path[0] == "inputs" || path[0] == "steps") {
		return "", false
	}
	value, ok = p.run.Around[strings.Join(path, ".")]
	return value, ok
}

// pathLength returns how many leading names of path identify a value. The outputs of child runs have several names.
func (p *planner) pathLength(path []string) int {
	if path[0] == "each" && len(path) > 1 && hasLoopScopes(p.run) {
		if _, ok := p.captured(path[:2]); ok {
			return 2 // It may belong to another loop than "each" does.
		}
	}
	for n := range path {
		if _, ok := p.captured(path[:n+1]); ok {
			return n + 1
		}
	}
	if path[0] != "steps" || len(path) < 4 {
		return len(path)
	}
	if i := p.index(path[1]); i >= 0 && p.run.Steps[i].Children != nil {
		for n := 3; n < len(path); n++ {
			if hasOutput(p.run.Steps[i].Children, strings.Join(path[2:n], ".")) {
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
func decodingLookup(read func(path []string) (string, error)) func(expression.Reference) (any, error) {
	return func(r expression.Reference) (any, error) {
		encoded, err := read(r.Path)
		if err != nil {
			return nil, err
		}
		value, err := syntax.DecodeJSON(encoded)
		if err != nil {
			return nil, fmt.Errorf("%s is not JSON: %w", r, err)
		}
		return value, nil
	}
}

// resolveConfig returns the settings of a step with every reference replaced by its value. Commands accept lists and
// mappings as JSON only if run.Packs is set; runs of earlier log formats must keep failing there.
func resolveConfig(run *weirv1.Run, step *weirv1.Step, read func(path []string) (string, error)) (string, error) {
	config, err := syntax.DecodeJSON(step.Config)
	if err != nil {
		return "", fmt.Errorf("settings are not JSON: %w", err)
	}
	if step.NeedsApproval && hasFlowRule(run) { // An approval's only numbers are in its message, which users read.
		read = rounding(read)
	}
	resolved, err := expression.ExpandAll(config, decodingLookup(read))
	if err != nil {
		return "", err
	}
	return checkResolved(run, step.Operator, resolved)
}

// rounding returns a function that reads fractions with four significant digits, but keeps all digits before the point.
func rounding(read func(path []string) (string, error)) func(path []string) (string, error) {
	return func(path []string) (string, error) {
		encoded, err := read(path)
		x, notNumber := strconv.ParseFloat(encoded, 64)
		if err != nil || notNumber != nil || !strings.Contains(encoded, ".") {
			return encoded, err
		}
		if math.Abs(x) >= 1000 {
			return strconv.FormatFloat(x, 'f', 0, 64), nil
		}
		return strconv.FormatFloat(x, 'g', 4, 64), nil
	}
}

// lateChoicesFormat is the log format of rules.LateChoices.
const lateChoicesFormat = 7

// checkResolved validates settings after their references were resolved. Compile cannot do that, because the outputs of
// commands have no declared types.
func checkResolved(run *weirv1.Run, op string, config any) (string, error) {
	known := OperatorNamed(op)
	if known == nil {
		return syntax.EncodeJSON(config), nil
	}
	var problem error
	report := func(_ syntax.Span, format string, args ...any) {
		if problem == nil {
			problem = fmt.Errorf(format, args...)
		}
	}
	check := operator.Checker{Recheck: true, EncodeCollections: run.Packs, EncodeNull: hasFlowRule(run), Report: report}
	check.LateChoices = run.GetLogFormat() >= lateChoicesFormat
	checked, _ := check.Check(known.Settings, syntax.NodeOf(config, syntax.Span{}), operator.Location{})
	if problem != nil {
		return "", problem
	}
	return syntax.EncodeJSON(checked), nil
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func stateName(state weirv1.StepState) string {
	return strings.ToLower(strings.TrimPrefix(state.String(), "STEP_STATE_"))
}

func runStateName(state weirv1.RunState) string {
	return strings.ToLower(strings.TrimPrefix(state.String(), "RUN_STATE_"))
}

// Files and large outputs are kept in the blob store. The replicated state holds only a small reference to them (see
// package cas), which this package passes on without resolving it.

// LookedAt returns, sorted, the names that appear in the conditions, loops and processless steps of a run. Outputs
// with these names must be stored inline in the replicated state, because transitions cannot read the blob store.
func LookedAt(run *weirv1.Run) []string {
	var names []string
	for _, step := range run.Steps {
		names = append(names, conditionWords(step.When)...)
		if step.Children == nil && !TraitsOf(step.Operator).Processless() {
			continue
		}
		found, _ := expression.References(step.Config) // Compile has checked them.
		for _, r := range found {
			names = append(names, r.Path...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// conditionWords splits a condition into possible names. It may return more than the names of outputs, which is
// harmless.
func conditionWords(condition string) []string {
	return strings.FieldsFunc(condition, func(r rune) bool { return strings.ContainsRune(" \t\n.,()[]<>=!\"'`+*/%&|?:", r) })
}

// LookedAtThrough returns the names of the step outputs from which a child run derives those of its results that are
// named in byParent, the result of LookedAt for its parent.
func LookedAtThrough(child *weirv1.Run, byParent []string) (names []string) {
	for _, result := range sortedKeys(child.Results) {
		if slices.Contains(byParent, result[strings.LastIndexByte(result, '.')+1:]) {
			found, _ := expression.References(child.Results[result]) // Compile has checked it.
			for _, r := range found {
				names = append(names, r.Path[len(r.Path)-1])
			}
		}
	}
	return names
}

// MaxInlineBytes bounds the outputs of a step that conditions and loops can read, because they are stored in the
// replicated state.
const MaxInlineBytes = 1 << 20

// IsStored reports whether a JSON value, or a part of it, is a reference to a value in the blob store.
func IsStored(value string) bool { return strings.Contains(value, `{"$object":`) }

func errTooLarge(path string) error {
	return fmt.Errorf("%s: the value is too large for a loop or condition (the limit is %d MiB per step); "+
		"output a smaller value for it", path, MaxInlineBytes>>20)
}

// inlineValues is the environment of a condition. It rejects values in the blob store, since the condition would
// otherwise compare the reference instead of the value.
type inlineValues struct{ *planner }

func (v inlineValues) PathLength(path []string) int { return v.pathLength(path) }

func (v inlineValues) Lookup(path []string) (string, error) {
	value, err := v.lookup(path)
	if err == nil && hasFlowRule(v.run) && IsStored(value) {
		return "", errTooLarge(strings.Join(path, "."))
	}
	return value, err
}

// checkLoopValues rejects a loop over a mapping that a step has output, or over a list that is in the blob store.
// Individual items may be stored there.
func checkLoopValues(run *weirv1.Run, config string) error {
	var settings childSettings
	if json.Unmarshal([]byte(config), &settings) != nil {
		return nil // childSlots reports the error.
	}
	each := syntax.DecodeOrNil(string(settings.Each))
	lists := []any{each}
	for _, d := range sweep.DimensionsOf(each) {
		lists = append(lists, d.Values)
	}
	for _, list := range lists {
		if members, ok := list.(map[string]any); ok && members["$object"] != nil {
			return errTooLarge("each")
		}
	}
	if _, isMapping := each.(map[string]any); isMapping && len(sweep.DimensionsOf(each)) == 0 && hasLoopScopes(run) {
		return fmt.Errorf("each: got the mapping %s; output a list, or one list for each variable of a grid", syntax.Shorten(string(settings.Each)))
	}
	return nil
}
