package workflow

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// OperatorWorkflow is the operator of a step that consists of child runs. It is not in the registry, because a spec
// writes "steps", "each" or the name of a workflow instead.
const OperatorWorkflow = "workflow"

// maxEach bounds the child runs of one step, because the parent keeps a slot for each in the replicated state.
const maxEach = 1000

// childSettings is the Config of a step that consists of child runs.
type childSettings struct {
	// With holds the inputs of a workflow file.
	With map[string]json.RawMessage `json:"with,omitempty"`
	// Around holds the values that an inline body captures from enclosing scopes, by reference, such as
	// "steps.split.train".
	Around map[string]json.RawMessage `json:"around,omitempty"`
	// Each is a list of values, or the variables of a grid with their values in source order.
	Each json.RawMessage `json:"each,omitempty"`
	// Draws is the number of combinations that a random search samples; 0 for all.
	Draws int `json:"draws,omitempty"`
}

// dimension is a variable of a grid with its values.
type dimension struct {
	Name   string `json:"name"`
	Values any    `json:"values"`
}

var wholeRange = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\s*(-?[0-9]{1,18})\s*\.\.\s*(-?[0-9]{1,18})\s*$`)
})

// enumerateValues returns the values of a list or of an integer range such as 1..10.
func enumerateValues(values any) ([]any, error) {
	switch values := values.(type) {
	case []any:
		if len(values) > maxEach {
			return nil, fmt.Errorf("%d values; each may have %d", len(values), maxEach)
		}
		return values, nil
	case string:
		ends := wholeRange().FindStringSubmatch(values)
		if ends == nil {
			break
		}
		first, _ := strconv.ParseInt(ends[1], 10, 64) // 18 digits always fit.
		last, _ := strconv.ParseInt(ends[2], 10, 64)
		if last < first {
			return nil, fmt.Errorf("%s ends before it begins", values)
		}
		if last-first >= maxEach {
			return nil, fmt.Errorf("%s has %d values; each may have %d", values, last-first+1, maxEach)
		}
		var numbers []any
		for n := first; n <= last; n++ {
			numbers = append(numbers, json.Number(strconv.FormatInt(n, 10)))
		}
		return numbers, nil
	}
	if text, ok := values.(string); ok {
		if _, interval, _ := parseInterval(text); interval {
			return nil, fmt.Errorf("%s has no end of values: write search: {draws: 20} beside each to take some at random", text)
		}
	}
	return nil, fmt.Errorf("each takes a list of values or a range such as 1..10, got %s", shorten(encodeJSON(values)))
}

// combinations returns the loop value of each child run as JSON. For a grid, that is the Cartesian product, in which
// the last variable changes fastest.
func combinations(each json.RawMessage) ([]string, error) {
	value, err := decodeJSON(string(each))
	if err != nil {
		return nil, fmt.Errorf("each is not JSON: %w", err)
	}
	dimensions := dimensionsOf(value)
	if dimensions == nil {
		values, err := enumerateValues(value)
		encoded := make([]string, len(values))
		for i := range values {
			encoded[i] = encodeJSON(values[i])
		}
		return encoded, err
	}
	found := []map[string]any{{}}
	for _, d := range dimensions {
		values, err := enumerateValues(d.Values)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d.Name, err)
		}
		if count := len(found) * len(values); count > maxEach {
			return nil, fmt.Errorf("%d combinations or more; each may have %d", count, maxEach)
		}
		var next []map[string]any
		for _, before := range found {
			for _, value := range values {
				combination := map[string]any{d.Name: value}
				for name := range before {
					combination[name] = before[name]
				}
				next = append(next, combination)
			}
		}
		found = next
	}
	encoded := make([]string, len(found))
	for i := range found {
		encoded[i] = encodeJSON(found[i])
	}
	return encoded, nil
}

// sampleValues returns the loop values of a random search as JSON.
func sampleValues(b childSettings, seed uint64, step string) ([]string, error) {
	each, err := decodeJSON(string(b.Each))
	if err != nil {
		return nil, fmt.Errorf("each is not JSON: %w", err)
	}
	combinations, err := sample(each, b.Draws, seed, step)
	encoded := make([]string, len(combinations))
	for i := range combinations {
		encoded[i] = encodeJSON(combinations[i])
	}
	return encoded, err
}

// dimensionsOf returns the variables of a grid, or nil if each is a plain list or range.
func dimensionsOf(each any) []dimension {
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

// childSlots returns a slot for each child run that a step will start. If an earlier attempt had the same settings, its
// runs are kept: those that succeeded are reused, and the others are retried.
func childSlots(step *weirv1.Step, config string, seed uint64) ([]*weirv1.Child, error) {
	children := step.Children
	var b childSettings
	if err := json.Unmarshal([]byte(config), &b); err != nil {
		return nil, fmt.Errorf("settings are not JSON: %w", err)
	}
	values := []string{""}
	if children.Loop {
		var err error
		if b.Draws > 0 {
			values, err = sampleValues(b, seed, step.Name)
		} else {
			values, err = combinations(b.Each)
		}
		if err != nil {
			return nil, err
		}
	}
	same, round := children.Config == digest(config) && len(children.List) == len(values), Round(children)
	list := make([]*weirv1.Child, len(values))
	for i, value := range values {
		list[i] = &weirv1.Child{State: weirv1.RunState_RUN_STATE_PENDING, Each: value}
		if !same {
			continue
		}
		switch before := children.List[i]; {
		case before.State == weirv1.RunState_RUN_STATE_SUCCEEDED || before.Round < round:
			list[i] = before
		default:
			list[i].RunId, list[i].Number, list[i].Round = before.RunId, before.Number, before.Round
		}
	}
	return list, nil
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// Report copies the state of a child run, and its outputs or failure, to its slot in the parent step.
func Report(step *weirv1.Step, row *weirv1.Child, run *weirv1.Run) {
	if row.State, row.Reason = run.State, ""; row.Round == 0 || RunEnded(run.State) {
		row.Outputs = nil // While a later round runs, the outputs of the previous round remain visible.
	}
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
		row.Outputs = make(map[string]string)
		for _, name := range step.Children.Wanted {
			if value, ok := run.Outputs[name]; ok {
				row.Outputs[name] = value
			}
		}
	} else if run.Failure != nil {
		if row.Reason = run.Failure.Message; run.Failure.Step != "" {
			row.Reason = fmt.Sprintf("step %s: %s", run.Failure.Step, run.Failure.Message)
		}
	}
}

// childrenOutcome reports whether all child runs of a step have ended and, if the step must fail, why. A step that
// selects the best run tolerates failures of the others.
func childrenOutcome(children *weirv1.Children) (ended bool, problem string) {
	var failed []*weirv1.Child
	for _, child := range children.List {
		if !RunEnded(child.State) {
			return false, ""
		}
		if child.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			failed = append(failed, child)
		}
	}
	if children.Best != "" {
		switch {
		case BestChild(children) >= 0:
			return true, ""
		case len(failed) == 0:
			return true, fmt.Sprintf("no run has a number as its %s", children.Score)
		}
	}
	if len(failed) == 0 {
		return true, ""
	}
	problem = describeChild(failed[0])
	if len(children.List) > 1 {
		problem = fmt.Sprintf("%d of %d runs did not succeed, the first: %s", len(failed), len(children.List), problem)
	}
	return true, problem
}

// describeChild describes how an unsuccessful child run ended.
func describeChild(child *weirv1.Child) string {
	name := "a run"
	if child.Number > 0 {
		name = fmt.Sprintf("run %d", child.Number)
	}
	if child.State == weirv1.RunState_RUN_STATE_CANCELLED {
		return name + " was cancelled"
	}
	return name + " failed: " + child.Reason
}

// BestChild returns the index of the best child run, or -1 if there is none. The first one wins a tie. With halving,
// only runs of the latest round are considered.
func BestChild(children *weirv1.Children) int {
	best, highest, round := -1, 0.0, Round(children)
	for i, child := range children.GetList() {
		if score, ok := childScore(children, child); ok && child.Round == round && (best < 0 || score > highest) {
			best, highest = i, score
		}
	}
	return best
}

// childScore returns the score of a child run, negated if necessary so that higher is better, and whether the run can
// be selected.
func childScore(children *weirv1.Children, child *weirv1.Child) (float64, bool) {
	score, err := strconv.ParseFloat(child.Outputs[children.Score], 64)
	if err != nil || score != score || child.State != weirv1.RunState_RUN_STATE_SUCCEEDED || children.Best == "" {
		return 0, false
	}
	if children.Best == lowest {
		score = -score
	}
	return score, true
}

// The values of Children.best.
const (
	highest = "highest"
	lowest  = "lowest"
)

// childOutput returns an output of a step that consists of child runs: that of its only run, that of the best run, or a
// list with one item per run.
func childOutput(step *weirv1.Step, output string) (string, error) {
	children := step.Children
	if !children.Loop {
		return outputOf(step, children.List[0], output)
	}
	rest, ofBest := strings.CutPrefix(output, "best.")
	if !ofBest {
		values := make([]string, len(children.List))
		for i, child := range children.List {
			values[i] = cmp.Or(child.Outputs[output], "null")
		}
		return "[" + strings.Join(values, ",") + "]", nil
	}
	best := BestChild(children)
	if best < 0 {
		return "", fmt.Errorf("step %s has no best run", step.Name)
	}
	child := children.List[best]
	name, isEach := strings.CutPrefix(rest, "each")
	if !isEach || name != "" && name[0] != '.' {
		return outputOf(step, child, rest)
	}
	if name == "" {
		return child.Each, nil
	}
	var values map[string]json.RawMessage
	if err := json.Unmarshal([]byte(child.Each), &values); err != nil || values[name[1:]] == nil {
		return "", fmt.Errorf("each of step %s has no %q", step.Name, name[1:])
	}
	return string(values[name[1:]]), nil
}

func outputOf(step *weirv1.Step, child *weirv1.Child, output string) (string, error) {
	if value, ok := child.Outputs[output]; ok {
		return value, nil
	}
	return "", &missingValueError{fmt.Sprintf("run %d of step %s made no %s", child.Number, step.Name, output)}
}

// hasOutput reports whether an output of the child runs is referenced, and therefore recorded.
func hasOutput(children *weirv1.Children, output string) bool {
	return slices.Contains(children.Wanted, strings.TrimPrefix(output, "best."))
}

// addUsedOutput records that an output of the child runs is referenced.
func addUsedOutput(children *weirv1.Children, output string) {
	if output = strings.TrimPrefix(output, "best."); !slices.Contains(children.Wanted, output) {
		children.Wanted = append(children.Wanted, output)
		slices.Sort(children.Wanted)
	}
}
