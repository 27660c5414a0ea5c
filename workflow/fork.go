package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Upstream returns the names of the steps on which a step depends, directly or not.
func Upstream(steps []*weirv1.Step, name string) map[string]bool {
	needed := map[string]bool{name: true}
	for _, step := range slices.Backward(steps) { // The steps are in topological order.
		if needed[step.Name] {
			for _, other := range step.Needs {
				needed[other] = true
			}
		}
	}
	delete(needed, name)
	return needed
}

// OmitSideEffects removes from a new run the steps that would change something outside it, and the approvals that its
// training step does not need. nested names the steps that have side effects through their settings or child runs.
func OmitSideEffects(run *weirv1.Run, training string, nested []string) {
	upstream := Upstream(run.Steps, training)
	OmitSteps(run, func(step *weirv1.Step) bool {
		traits := TraitsOf(step.Operator)
		return step.ReusedFrom == "" && (traits.SideEffects || slices.Contains(nested, step.Name) || (traits.Approves && !upstream[step.Name]))
	})
}

// OmitSteps removes steps from a new run, with their dependents and the outputs that refer to them.
func OmitSteps(run *weirv1.Run, omit func(*weirv1.Step) bool) {
	omitted := make(map[string]bool)
	run.Steps = slices.DeleteFunc(run.Steps, func(step *weirv1.Step) bool {
		omitted[step.Name] = omit(step) || slices.ContainsFunc(step.Needs, func(name string) bool { return omitted[name] })
		return omitted[step.Name]
	})
	for output, value := range run.Results {
		for name, isOmitted := range omitted {
			if isOmitted && strings.Contains(value, "steps."+name+".") {
				delete(run.Results, output)
			}
		}
	}
}

// OverriddenSettings returns the settings of a step, such as "optimizer.learning_rate", that the given overrides set,
// even if the value stays the same. The overrides consist of settings, which are named as for WriteSettings, and inputs,
// which are names of inputs.
func OverriddenSettings(source, step string, settings, inputs []string) []string {
	var paths []string
	for _, name := range settings {
		if path, isOfStep := strings.CutPrefix(name, step+"."); isOfStep {
			paths = append(paths, path)
		}
	}
	var visit func(n *syntax.Node, prefix string)
	visit = func(n *syntax.Node, prefix string) {
		for _, f := range n.FieldsOrNil() {
			if f.Value.Form == syntax.FormMapping {
				visit(f.Value, prefix+f.Name+".")
			} else if slices.ContainsFunc(inputs, func(name string) bool { return f.Value.Mentions("inputs." + name) }) {
				paths = append(paths, prefix+f.Name)
			}
		}
	}
	root := syntax.Parse(syntax.NewReporter("", source))
	visit(root.Get("steps").Get(step).Get("with"), "")
	return paths
}
