package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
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
		return step.ReusedFrom == "" && (traits.SideEffects || slices.Contains(nested, step.Name) || traits.Approves && !upstream[step.Name])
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
