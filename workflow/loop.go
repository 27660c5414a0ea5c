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

// A step that consists of runs has the operator OperatorWorkflow. Its settings are those of body; the table of operators does not
// list it, since a spec writes steps, each or the name of a workflow instead.

// OperatorWorkflow is the operator of steps that consist of runs.
const OperatorWorkflow = "workflow"

// maxEach bounds the runs of one step. The run that started them keeps a row for each.
const maxEach = 1000

// body has the settings of a step that consists of runs.
type body struct {
	// With gives values to the inputs of a workflow that stands in another file.
	With map[string]json.RawMessage `json:"with,omitempty"`
	// Around are the values that a workflow in place reads from outside, by what it writes: "steps.split.train".
	Around map[string]json.RawMessage `json:"around,omitempty"`
	// Each is a list of plain values, or the names and values of a loop in the order of the file.
	Each json.RawMessage `json:"each,omitempty"`
	// Draws is how many combinations a search takes; 0 for all.
	Draws int `json:"draws,omitempty"`
}

// dimension is one name of a loop with its values.
type dimension struct {
	Name   string `json:"name"`
	Values any    `json:"values"`
}

var wholeRange = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\s*(-?[0-9]{1,18})\s*\.\.\s*(-?[0-9]{1,18})\s*$`)
})

// listed returns the values of a list or a range.
func listed(values any) ([]any, error) {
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
		first, _ := strconv.ParseInt(ends[1], 10, 64) // 18 digits always fit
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
	return nil, fmt.Errorf("each takes a list of values or a range such as 1..10, got %s", shorten(encode(values)))
}

// combinations returns the values of a loop, one for each run: every combination of named values, the last name changing
// fastest.
func combinations(each json.RawMessage) ([]string, error) {
	value, err := decode(string(each))
	if err != nil {
		return nil, fmt.Errorf("each is not JSON: %w", err)
	}
	dimensions := named(value)
	if dimensions == nil {
		values, err := listed(value)
		encoded := make([]string, len(values))
		for i := range values {
			encoded[i] = encode(values[i])
		}
		return encoded, err
	}
	found := []map[string]any{{}}
	for _, d := range dimensions {
		values, err := listed(d.Values)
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
		encoded[i] = encode(found[i])
	}
	return encoded, nil
}

// drawn returns the values of a search.
func drawn(b body, seed uint64, step string) ([]string, error) {
	each, err := decode(string(b.Each))
	if err != nil {
		return nil, fmt.Errorf("each is not JSON: %w", err)
	}
	combinations, err := draw(each, b.Draws, seed, step)
	encoded := make([]string, len(combinations))
	for i := range combinations {
		encoded[i] = encode(combinations[i])
	}
	return encoded, err
}

// named returns the dimensions of a loop with names, or nil for one of plain values.
func named(each any) []dimension {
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

// places returns a row for each run that a step will start. Runs of an earlier try with the same settings stay: those that have
// succeeded as they are, and the others go on.
func places(step *weirv1.Step, config string, seed uint64) ([]*weirv1.Child, error) {
	children := step.Children
	var b body
	if err := json.Unmarshal([]byte(config), &b); err != nil {
		return nil, fmt.Errorf("settings are not JSON: %w", err)
	}
	values := []string{""}
	if children.Loop {
		var err error
		if b.Draws > 0 {
			values, err = drawn(b, seed, step.Name)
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

// Report notes in its row how a run is that a step has started.
func Report(step *weirv1.Step, row *weirv1.Child, run *weirv1.Run) {
	if row.State, row.Reason = run.State, ""; row.Round == 0 || RunEnded(run.State) {
		row.Outputs = nil // Else those of the round before tell how it did.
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

// judgeChildren says whether the runs of a step have ended, and what is wrong with how they did. Where one is chosen, the others
// may have failed.
func judgeChildren(children *weirv1.Children) (ended bool, problem string) {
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

// describeChild says how a run ended.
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

// BestChild returns the index of the run that a step has chosen, or −1: of equal ones the first. Of runs that train in rounds it is one of the
// last round that has begun.
func BestChild(children *weirv1.Children) int {
	best, highest, round := -1, 0.0, Round(children)
	for i, child := range children.GetList() {
		if score, ok := childScore(children, child); ok && child.Round == round && (best < 0 || score > highest) {
			best, highest = i, score
		}
	}
	return best
}

// childScore returns how good a run is that has succeeded, more being better. It is false for one that cannot be chosen.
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

// What a loop may choose by.
const (
	highestOf = "highest"
	lowest    = "lowest"
)

// childOutput returns an output of a step that consists of runs: that of its only one, of the best, or the list of all.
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
	return "", &missingValue{fmt.Sprintf("run %d of step %s made no %s", child.Number, step.Name, output)}
}

// hasOutput reports whether a step that consists of runs gives something of this name.
func hasOutput(children *weirv1.Children, output string) bool {
	return slices.Contains(children.Wanted, strings.TrimPrefix(output, "best."))
}

// addWanted notes an output that others refer to.
func addWanted(children *weirv1.Children, output string) {
	if output = strings.TrimPrefix(output, "best."); !slices.Contains(children.Wanted, output) {
		children.Wanted = append(children.Wanted, output)
		slices.Sort(children.Wanted)
	}
}
