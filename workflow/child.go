package workflow

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// NewChild returns the child run for slot index of a step of parent. The run has no steps yet; see CompileRun.
func NewChild(parent *weirv1.Run, step *weirv1.Step, index int) (*weirv1.Run, error) {
	slot := step.Children.List[index]
	var settings childSettings
	if err := json.Unmarshal([]byte(step.Config), &settings); err != nil {
		return nil, fmt.Errorf("settings of step %s: %w", step.Name, err)
	}
	child := &weirv1.Run{
		Parent: fmt.Sprintf("%s/%s/%d", parent.Id, step.Name, index), Body: step.Children.Body,
		State: weirv1.RunState_RUN_STATE_PENDING, Files: parent.Files, Seed: parent.Seed, Numerics: parent.Numerics, Edition: parent.Edition, Fresh: parent.Fresh, Priority: parent.Priority,
		Around: make(map[string]string), LogFormat: parent.LogFormat, TimeoutMs: step.Children.TimeoutMs, Fraction: Fraction(step.Children, slot),
	}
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
		if dimensionsOf(decodedOrNil(string(settings.Each))) == nil {
			child.Around["each"] = slot.Each
		}
	}
	if !strings.Contains(child.Body, "#") {
		return child, bindInputs(child, step.Children.With)
	}
	child.Inputs = parent.Inputs
	child.Results = make(map[string]string)
	for _, output := range step.Children.Wanted {
		switch {
		case output == "each", strings.HasPrefix(output, "each."):
		case strings.Contains(output, "."):
			child.Results[output] = "${steps." + output + "}"
		default: // The loop is over a single step, which has the same name in the child run.
			child.Results[output] = "${steps." + step.Name + "." + output + "}"
		}
	}
	return child, nil
}

func decodedOrNil(encoded string) any {
	value, err := decodeJSON(encoded)
	if err != nil {
		return nil
	}
	return value
}

// bindInputs resolves the "with" section of a step that runs a workflow file, and sets the child run's inputs from it.
func bindInputs(child *weirv1.Run, with string) error {
	template, err := decodeJSON(with)
	if err != nil {
		return fmt.Errorf("inputs are not JSON: %w", err)
	}
	resolved, err := expandAll(template, decodingLookup(func(names []string) (string, error) {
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
		child.Inputs[name] = encodeJSON(value)
	}
	return nil
}

// CompileRun compiles the workflow of an existing run, which may be a child run. origin is the top-level run that a
// user submitted; for a top-level run, it is run itself.
func CompileRun(run, origin *weirv1.Run, names Names) (*Workflow, error) {
	name := fmt.Sprintf("spec of run %d", origin.Number)
	if run.Parent == "" {
		return Compile(name, run.Spec, Options{Inputs: run.Inputs, Workflows: run.Workflows, Names: names})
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
	assignInputs(c.inputs, run.Inputs, &checker{report: d.report}, d.root.at)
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
	if d.root.get("seed") == nil || isInline {
		w.Seed = run.Seed
	}
	w.givenInputs, w.edition = run.Inputs, s.minEdition
	return w, nil
}

// compileInline compiles the body of a loop or inline workflow. place lists the steps that lead to it, as in
// "outer/inner".
func (c *compiler) compileInline(stepPath string, results map[string]string) *Workflow {
	w := &Workflow{inputs: c.inputs, results: results}
	if name := c.root.get("name"); name != nil {
		w.Name = nameOfRun(name.text, stepPath)
	}
	if mode := c.root.get("on_failure"); mode != nil {
		w.continueOnFailure = mode.text == "continue"
	}
	section := c.root.get("steps")
	c.inlinePath = c.path + "#" + stepPath
	for name := range strings.SplitSeq(stepPath, "/") {
		step := section.get(name)
		if step == nil {
			c.report(c.root.at, "the workflow has no step %s", stepPath)
			return w
		}
		_, body := splitStep(step)
		if section = body.get("steps"); section == nil {
			section = &node{form: formMapping, at: step.at, size: step.size, fields: []field{{name, step.at, body}}}
		}
	}
	w.steps = c.compileSteps(section)
	for _, name := range sortedKeys(results) {
		if found, _ := references(results[name]); len(found) == 1 {
			c.refer(found[0].path, c.root.at)
		}
	}
	c.recordUsedOutputs()
	return w
}
