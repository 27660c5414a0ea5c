// Package runnames relates the registry names that a run has resolved to its inputs and steps. It is pure.
package runnames

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow"
)

// IsMoving reports whether a name was written with an alias or as the latest version.
func IsMoving(use *weirv1.NameUse) bool {
	name, ok := workflow.ParseName(use.Written)
	return ok && name.Number() == 0
}

// Current returns what a name resolves to now, or nil if it has no version or is not visible in m.
func Current(m *state.Machine, use *weirv1.NameUse) *weirv1.NameUse {
	name, _ := workflow.ParseName(use.Written)
	if now, err := m.Find(use.Kind, name); err == nil && now.Version > 0 {
		return now
	}
	return nil
}

// IsIn reports whether a name, as it was written, occurs in any of the JSON values.
func IsIn(use *weirv1.NameUse, values map[string]string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(values)), func(value string) bool { return strings.Contains(value, strconv.Quote(use.Written)) })
}

// Inputs returns the sorted inputs of a run that hold the value of a name, without those of nested workflows.
func Inputs(run *weirv1.Run, use *weirv1.NameUse) (inputs []string) {
	for _, input := range slices.Sorted(maps.Keys(run.Inputs)) {
		if !strings.Contains(input, "#") && use.Version > 0 && state.IsInput(use, map[string]string{input: run.Inputs[input]}) {
			inputs = append(inputs, input)
		}
	}
	return inputs
}

// MayBeInSteps reports whether a name may be written elsewhere than as the value of an input. The settings of a loop
// do not show the names in its body.
func MayBeInSteps(run *weirv1.Run, use *weirv1.NameUse) bool {
	count := strings.Count(run.Spec, use.Written)
	for _, text := range run.Workflows {
		count += strings.Count(text, use.Written)
	}
	declared, _ := workflow.ParseInputs("", run.Spec) // The spec was compiled before.
	for _, input := range declared {
		count -= strings.Count(input.Default, use.Written)
	}
	return count > 0 || slices.ContainsFunc(run.Names, func(other *weirv1.NameUse) bool { return other.Kind == access.KindWorkflow })
}

// LoopsOfMoved returns the steps with child runs whose body may refer to a name that has moved. A name has moved if its
// value in the list used differs from its value in run. The definitions of these steps are unchanged, so workflow.Changed
// cannot find them.
func LoopsOfMoved(run *weirv1.Run, used []*weirv1.NameUse, steps []*weirv1.Step) (loops []string) {
	for _, use := range used {
		i := slices.IndexFunc(run.Names, func(old *weirv1.NameUse) bool { return old.Kind == use.Kind && old.Written == use.Written })
		if i < 0 || run.Names[i].Value == use.Value || !MayBeInSteps(run, use) {
			continue
		}
		for _, step := range steps {
			if step.Children != nil {
				loops = append(loops, step.Name)
			}
		}
	}
	return loops
}
