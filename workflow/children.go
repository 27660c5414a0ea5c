package workflow

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/sweep"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/loops"
)

// OperatorWorkflow is the operator of a step that consists of child runs. It is not in the registry, because a spec
// writes "steps", "each" or the name of a workflow instead.
const OperatorWorkflow = "workflow"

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

// childSlots returns a slot for each child run that a step will start. If an earlier attempt had the same settings, its
// runs are kept: those that succeeded are reused, and the others are retried.
func childSlots(run *weirv1.Run, step *weirv1.Step, config string) ([]*weirv1.Child, error) {
	children := step.Children
	var settings childSettings
	if err := json.Unmarshal([]byte(config), &settings); err != nil {
		return nil, fmt.Errorf("settings are not JSON: %w", err)
	}
	values := []string{""}
	if children.Loop {
		var err error
		if values, err = sweep.Values(settings.Each, settings.Draws, run.Seed, step.Name); err != nil {
			return nil, err
		}
	}
	unchanged, round := children.Config == cachekey.Digest(config) && len(children.List) == len(values), Round(children)
	list := make([]*weirv1.Child, len(values))
	for i, value := range values {
		if children.Search.GetSampler() != "" {
			value = "" // The sampler chooses it when the trial may start.
		}
		list[i] = &weirv1.Child{State: weirv1.RunState_RUN_STATE_PENDING, Each: value}
		if !unchanged {
			continue
		}
		switch prev := children.List[i]; {
		case prev.State == weirv1.RunState_RUN_STATE_SUCCEEDED || prev.Round < round || prev.Pruned:
			list[i] = prev
		default:
			list[i].RunId, list[i].Number, list[i].Round = prev.RunId, prev.Number, prev.Round
			list[i].Each = cmp.Or(value, prev.Each)
		}
	}
	if ranksByFolds(run, children, settings.Each) {
		numberCandidates(list)
	}
	return list, nil
}

// Report copies the state of a child run, and its outputs or failure, to its slot in the parent step.
func Report(step *weirv1.Step, row *weirv1.Child, run *weirv1.Run) {
	row.Recorded = false
	row.State, row.Reason = run.State, ""
	if row.Round == 0 || RunEnded(run.State) {
		row.Outputs = nil // While a later round runs, the outputs of the previous round remain visible.
		row.Doubts = nil
		row.CurveBest, row.ScoreOrigin = nil, weirv1.MetricOrigin_METRIC_ORIGIN_UNSPECIFIED
	}
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
		row.Outputs = make(map[string]string)
		for _, name := range step.Children.Wanted {
			if value, ok := run.Outputs[name]; ok {
				row.Outputs[name] = value
			}
		}
		reportCurve(step.Children, row, run)
		if run.NotExact != "" {
			row.Reason = "not exact: " + run.NotExact
		}
		reportDoubt(step.Children, row, run)
	} else if run.Failure != nil {
		row.Reason = run.Failure.Message
		if run.Failure.Step != "" {
			row.Reason = fmt.Sprintf("step %s: %s", run.Failure.Step, run.Failure.Message)
		}
	}
}

// childrenOutcome reports whether all child runs of a step have ended and, if the step must fail, why. A step that
// selects the best run tolerates failures of the others.
func childrenOutcome(children *weirv1.Children) (ended bool, problem string) {
	if Searching(children) {
		return false, ""
	}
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
		case len(failed) == 0 && len(children.List) > 0 && children.List[0].Candidate > 0:
			return true, fmt.Sprintf("no candidate has a number as its %s in every fold", children.Score)
		case len(failed) == 0:
			return true, fmt.Sprintf("no run has a number as its %s", children.Score)
		case len(failed) < len(children.List) && !slices.ContainsFunc(failed, func(c *weirv1.Child) bool { return !c.Pruned }):
			return true, fmt.Sprintf("no run has a number as its %s: it is NaN or missing in every trial that finished, "+
				"and %d of %d were pruned", children.Score, len(failed), len(children.List))
		}
	}
	if len(failed) == 0 || (children.MaxFailures != nil && children.Best == "") { // loopProblem enforces the limit.
		return true, ""
	}
	// A failure explains more than a pruned trial does.
	problem = describeChild(failed[max(slices.IndexFunc(failed, func(c *weirv1.Child) bool { return !c.Pruned }), 0)])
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
	if child.Pruned {
		return name + " was pruned: " + child.Reason
	}
	if child.State == weirv1.RunState_RUN_STATE_CANCELLED {
		return name + " was cancelled"
	}
	return name + " failed: " + child.Reason
}

// BestChild returns the index of the best child run, or -1 if there is none. The first one wins a tie. With halving,
// only runs of the latest round are considered. In a cross-validation, it is the first fold of the candidate with the best mean.
func BestChild(children *weirv1.Children) int {
	best, bestScore, round := -1, 0.0, Round(children)
	scoreOf := func(child *weirv1.Child) (float64, bool) { return childScore(children, child) }
	for i, child := range children.GetList() {
		score, ok := meanOver(FoldsOf(children, child), scoreOf)
		if ok && child.Round == round && (best < 0 || score > bestScore) {
			best, bestScore = i, score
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
	if children.Best == bestLowest {
		score = -score
	}
	return score, true
}

// The values of Children.best.
const (
	bestHighest = "highest"
	bestLowest  = "lowest"
)

// childOutput returns an output of a step that consists of child runs. This is the output of its only run, the output of
// the best run, or a list with one item per run.
func childOutput(step *weirv1.Step, output string) (string, error) {
	children := step.Children
	if !children.Loop {
		return outputOf(step, children.List[0], output)
	}
	rest, ofBest := strings.CutPrefix(output, "best.")
	if !ofBest {
		return joinedOutput(step, output)
	}
	best := BestChild(children)
	if best < 0 {
		return "", fmt.Errorf("step %s has no best run", step.Name)
	}
	child := children.List[best]
	name, isEach := strings.CutPrefix(rest, "each")
	if !isEach || (name != "" && name[0] != '.') {
		if value := CandidateOutput(children, child, rest); value != "" {
			return value, nil
		}
		return "", &missingValueError{fmt.Sprintf("run %d of step %s made no %s", child.Number, step.Name, rest)}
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

// StepOutputs returns the outputs of a step as JSON, by name. A loop or a sub-workflow has only the outputs that its
// workflow references, and only after it has succeeded.
func StepOutputs(step *weirv1.Step) map[string]string {
	if step.Children == nil || step.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return step.Outputs
	}
	outputs := make(map[string]string)
	add := func(name string) {
		if value, err := childOutput(step, name); err == nil {
			outputs[name] = value
		}
	}
	for _, name := range step.Children.Wanted {
		if !step.Children.Loop || (name != "each" && !strings.HasPrefix(name, "each.")) { // Only the best run has these.
			add(name)
		}
		if step.Children.Best != "" {
			add("best." + name)
		}
	}
	return outputs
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
	output = strings.TrimPrefix(output, "best.")
	if !slices.Contains(children.Wanted, output) {
		children.Wanted = append(children.Wanted, output)
		slices.Sort(children.Wanted)
	}
}

// NewChild returns the child run for slot index of a step of parent. The run has no steps yet; see CompileRun.
func NewChild(parent *weirv1.Run, step *weirv1.Step, index int) (*weirv1.Run, error) {
	slot := loops.Row(step.Children, index)
	var settings childSettings
	if err := json.Unmarshal([]byte(step.Config), &settings); err != nil {
		return nil, fmt.Errorf("settings of step %s: %w", step.Name, err)
	}
	child := &weirv1.Run{
		Parent: fmt.Sprintf("%s/%s/%d", parent.Id, step.Name, index), Body: step.Children.Body,
		State: weirv1.RunState_RUN_STATE_PENDING, Files: parent.Files, Seed: parent.Seed,
		Numerics: parent.Numerics, Edition: parent.Edition, Fresh: parent.Fresh, Priority: parent.Priority,
		Around: make(map[string]string), LogFormat: parent.LogFormat, TimeoutMs: step.Children.TimeoutMs, Fraction: Fraction(step.Children, slot),
	}
	child.LogicalTime = parent.LogicalTime
	for name, value := range settings.Around {
		child.Around[name] = string(value)
	}
	if slot.Each != "" {
		var values map[string]json.RawMessage
		if json.Unmarshal([]byte(slot.Each), &values) == nil { // The loop value is a mapping.
			for name, value := range values {
				child.Around["each."+name] = string(value)
			}
		}
		if !isGrid(step.Children, settings) {
			child.Around["each"] = slot.Each
		}
	}
	if !strings.Contains(child.Body, "#") {
		child.Doubts = inheritedDoubts(parent, step, child)
		return child, bindInputs(child, step.Children.With)
	}
	child.Inputs = withoutLists(parent.Inputs)
	child.Doubts = inheritedDoubts(parent, step, child)
	child.Results = make(map[string]string)
	for _, output := range step.Children.Wanted {
		switch {
		case output == "each", strings.HasPrefix(output, "each."), loops.FailureField(step.Children, output) != "":
		case strings.Contains(output, "."):
			child.Results[output] = "${steps." + output + "}"
		default: // The loop is over a single step, which has the same name in the child run.
			child.Results[output] = "${steps." + step.Name + "." + output + "}"
		}
	}
	return child, nil
}

// bindInputs resolves the "with" section of a step that runs a workflow file, and sets the child run's inputs from it.
func bindInputs(child *weirv1.Run, inputsJSON string) error {
	template, err := syntax.DecodeJSON(inputsJSON)
	if err != nil {
		return fmt.Errorf("inputs are not JSON: %w", err)
	}
	resolved, err := expression.ExpandAll(template, decodingLookup(func(names []string) (string, error) {
		name := strings.Join(names, ".")
		if value, ok := child.Around[name]; ok {
			return value, nil
		}
		return "", fmt.Errorf("there is no value %s", name)
	}))
	if err != nil {
		return err
	}
	child.Inputs = make(map[string]string)
	for name, value := range resolved.(map[string]any) {
		child.Inputs[name] = syntax.EncodeJSON(value)
	}
	return nil
}

// CompileRun compiles the workflow of an existing run, which may be a child run. origin is the top-level run that a
// user submitted; for a top-level run, it is run itself.
func CompileRun(run, origin *weirv1.Run, names Names) (*Workflow, error) {
	if IsReplay(run) {
		return nil, errReplayRun
	}
	name := fmt.Sprintf("spec of run %d", origin.Number)
	if run.Parent == "" {
		return Compile(name, run.Spec, Options{Inputs: run.Inputs, Workflows: run.Workflows, Names: names, isSubmitted: true})
	}
	file, stepPath, isInline := strings.Cut(run.Body, "#")
	s := newSession(Options{Inputs: origin.Inputs, Workflows: origin.Workflows, Names: names})
	source := origin.Spec
	if file != "" {
		source, name = s.sources[file], path.Base(file)
	}
	d := s.read(file, name, source)
	if d.root == nil {
		return nil, s.err()
	}
	c := s.newCompiler(d, nil)
	c.known = run.Around
	c.inputs = d.declaredInputs()
	for i := range c.inputs {
		c.inputs[i].deferred = isInline && c.inputs[i].Kind == List // See withoutLists.
	}
	assignInputs(c.inputs, run.Inputs, &operator.Checker{Report: d.Report}, d.root.At)
	var w *Workflow
	if !isInline {
		c.known = nil
		w = c.compileWorkflow()
	} else {
		w = c.compileInline(stepPath, run.Results)
	}
	if err := s.err(); err != nil {
		return nil, err
	}
	if d.root.Get("seed") == nil || isInline {
		w.Seed = run.Seed
	}
	w.givenInputs = run.Inputs
	w.need = s.need
	w.environments = s.environments
	return w, nil
}

// compileInline compiles the body of a loop or inline workflow. stepPath lists the steps that lead to it, as in
// "outer/inner".
func (c *compiler) compileInline(stepPath string, results map[string]string) *Workflow {
	w := &Workflow{inputs: c.inputs, results: results}
	if name := c.root.Get("name"); name != nil {
		w.Name = nameOfRun(name.Text, stepPath)
	}
	if mode := c.root.Get("on_failure"); mode != nil {
		w.continueOnFailure = mode.Text == "continue"
	}
	section := c.root.Get("steps")
	c.inlinePath = c.path + "#" + stepPath
	for name := range strings.SplitSeq(stepPath, "/") {
		step := section.Get(name)
		if step == nil {
			c.Report(c.root.At, "the workflow has no step %s", stepPath)
			return w
		}
		_, body := splitStep(step)
		section = body.Get("steps")
		if section == nil {
			section = &syntax.Node{Form: syntax.FormMapping, At: step.At, Size: step.Size, Fields: []syntax.Field{{Name: name, At: step.At, Value: body}}}
		}
	}
	w.steps = c.compileSteps(section)
	for _, name := range sortedKeys(results) {
		if found, _ := expression.References(results[name]); len(found) == 1 {
			c.resolveReference(found[0].Path, c.root.At)
		}
	}
	c.recordUsedOutputs()
	return w
}
