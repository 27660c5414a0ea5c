package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/wording"
)

// Draft is a partial result for a spec that is being edited and may be invalid.
type Draft struct {
	// Workflow is nil if the spec is invalid.
	Workflow *Workflow
	Name     string
	// Inputs are the declared inputs, with their values if they have any.
	Inputs []DraftInput
	// Settings are the commonly tuned hyperparameters that the spec sets to a literal, such as "train.optimizer.rate".
	Settings []DraftInput
	// Units are the steps in source order.
	Units []DraftStep
	// Nested are the steps with built-in operators in child runs, named PARENT/STEP and sorted. Only their Name and
	// Operator fields are set.
	Nested []DraftStep
	// Mistakes are the problems that Compile would report, except for inputs without a value. Warnings are those of
	// Workflow.Warnings.
	Mistakes, Warnings Problems
}

// DraftInput is an input with the constraints of the settings that use it.
type DraftInput struct {
	Input
	// Choices, if not empty, are the only valid values.
	Choices []string
	// Form describes the valid values, such as "greater than 0". It is empty if the type is the only constraint.
	Form string
}

// DraftStep is a step with the outputs that other steps can reference.
type DraftStep struct {
	Name, Operator string
	Outputs        []string
	// Line and Column are the position of its name.
	Line, Column int
	// MayWriteBucket is set if the step or a nested one writes a table to a bucket, or to a name that is not known yet.
	MayWriteBucket bool
}

// Check is like Compile, but also returns what it could determine about an invalid spec. Inputs need no values.
func Check(file, source string, o Options) *Draft {
	o.Operator = true
	inputTypes := make(map[string][]Type)
	w, c, err := compile(file, source, o, func(input string, t Type) { inputTypes[input] = append(inputTypes[input], t) })
	draft := &Draft{Workflow: w}
	draft.Mistakes, _ = err.(Problems)
	if c == nil {
		return draft
	}
	if name := c.root.Get("name"); name != nil {
		draft.Name = name.Text
	}
	for _, in := range c.inputs {
		draft.Inputs = append(draft.Inputs, draftInput(in, inputTypes[in.Name]))
	}
	for _, f := range c.root.Get("steps").FieldsOrNil() {
		step := DraftStep{Name: f.Name, Line: f.At.Line, Column: f.At.Column}
		if op := f.Value.Get("operator"); op != nil {
			step.Operator = op.Text
		}
		if sig := c.signatures[f.Name]; sig != nil {
			step.Outputs, step.MayWriteBucket = sig.outputs(), sig.mayWriteBucket
			draft.Nested = append(draft.Nested, nestedSteps(f.Name, sig, 1)...)
		}
		draft.Units = append(draft.Units, step)
		draft.Settings = append(draft.Settings, tunableSettings(f)...)
	}
	if w != nil {
		draft.Warnings = w.Warnings()
	}
	return draft
}

// nestedSteps returns the built-in steps of the workflow that a step runs, at any depth.
func nestedSteps(path string, sig *signature, depth int) (nested []DraftStep) {
	steps := sig.steps
	if sig.file != nil {
		steps = sig.file.signatures
	}
	for _, name := range sortedKeys(steps) {
		if op := steps[name].operator; op != nil {
			nested = append(nested, DraftStep{Name: path + "/" + name, Operator: op.Name})
		} else if depth < maxNested {
			nested = append(nested, nestedSteps(path+"/"+name, steps[name], depth+1)...)
		}
	}
	return nested
}

// tunableSettings returns the commonly tuned settings that a step sets to a literal value.
func tunableSettings(step syntax.Field) (settings []DraftInput) {
	op := operator.OfStep(step.Value)
	for _, name := range op.Tunable {
		t := op.Settings
		path := t.Respell(step.Value.Get("with"), strings.Split(name, "."))
		n := step.Value.Get("with").AtPath(path)
		for _, part := range path {
			t = t.Member(part)
		}
		if n == nil || n.Form == syntax.FormNull || n.Form >= syntax.FormList || strings.Contains(n.Text, "${") {
			continue
		}
		input := Input{Name: step.Name + "." + strings.Join(path, "."), Kind: t.Kind, Value: syntax.EncodeJSON(n.Value)}
		settings = append(settings, draftInput(input, []Type{t}))
	}
	return settings
}

func draftInput(in Input, inputTypes []Type) DraftInput {
	d := DraftInput{Input: in}
	for _, t := range inputTypes {
		if len(t.Choices) > 0 {
			d.Choices = t.Choices
		}
		if t.Range != (Range{}) && t.Kind != Size && t.Kind != Duration {
			d.Form = t.Range.String()
		} else if t.Form != "" {
			d.Form = wording.Display(t.Form)
		}
	}
	return d
}

// outputs lists the paths that can follow the step's name in a reference.
func (sig *signature) outputs() (names []string) {
	switch {
	case sig.operator != nil:
		names = sig.operator.OutputNames()
	case sig.file != nil:
		names = sortedKeys(sig.file.outputs)
	default:
		for _, inner := range sortedKeys(sig.steps) {
			for _, name := range sig.steps[inner].outputs() {
				names = append(names, inner+"."+name)
			}
		}
	}
	if !sig.hasBest {
		return names
	}
	selected := make([]string, 0, 2*len(names))
	for _, name := range names {
		selected = append(selected, "best."+name)
	}
	for _, name := range sig.names {
		selected = append(selected, "best.each."+name)
	}
	return append(selected, names...)
}

// Processes returns the task groups of the step that requests the most CPU in total.
func Processes(steps []*weirv1.Step) []*weirv1.TaskGroup {
	if len(steps) == 0 {
		return nil
	}
	cores := func(step *weirv1.Step) (sum uint64) {
		for _, group := range step.GetGroups() {
			sum += uint64(group.GetCount()) * (uint64(group.GetResources().GetCpuMillis()) + 1)
		}
		return sum
	}
	return slices.MaxFunc(steps, func(a, b *weirv1.Step) int { return int(cores(a)) - int(cores(b)) }).GetGroups()
}
