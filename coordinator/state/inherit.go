package state

import (
	"encoding/json"
	"reflect"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// A run reads what another team shares only through Run.names; see Scope. Inputs, specs and code that are copied from
// another run or from a registered workflow are already resolved, so compiling them does not find their names again.

// InheritNames returns the names of a new run: used, which its spec resolved, plus the elements of inherited that are
// workflows or that supplied one of its inputs. Each is looked up again by number among the names visible to m, so a
// revoked share grants no access.
func (m *Machine) InheritNames(used, inherited []*weirv1.NameUse, inputs map[string]string) []*weirv1.NameUse {
	names := slices.Clone(used)
	for _, old := range inherited {
		if old.Version == 0 || hasVersionOf(names, old) || old.Kind != KindWorkflow && !isInput(old, inputs) {
			continue
		}
		if use, err := m.Find(old.Kind, workflow.Name{Base: old.Name, Version: strconv.FormatUint(old.Version, 10)}); err == nil {
			names = append(names, use)
		}
	}
	return names
}

// NamesAfterRetry returns the names of a run that is retried with other inputs or settings: used, which its spec
// resolves now, and its earlier ones except for those of replaced inputs.
func NamesAfterRetry(run *weirv1.Run, used []*weirv1.NameUse, inputs map[string]string) []*weirv1.NameUse {
	names := slices.Clone(used)
	for _, old := range run.Names {
		listed := slices.ContainsFunc(names, func(use *weirv1.NameUse) bool { return use.Kind == old.Kind && use.Written == old.Written })
		if replaced := isInput(old, run.Inputs) && !isInput(old, inputs); !listed && !replaced {
			names = append(names, old)
		}
	}
	return names
}

func hasVersionOf(names []*weirv1.NameUse, use *weirv1.NameUse) bool {
	return slices.ContainsFunc(names, func(u *weirv1.NameUse) bool {
		return u.Kind == use.GetKind() && u.Name == use.GetName() && u.Version == use.GetVersion()
	})
}

// isInput reports whether one of inputs equals the value of use. It compares decoded values, because the compiler
// reencodes them.
func isInput(use *weirv1.NameUse, inputs map[string]string) bool {
	var want any
	if json.Unmarshal([]byte(use.Value), &want) != nil {
		return false
	}
	for _, input := range inputs {
		var value any
		if json.Unmarshal([]byte(input), &value) == nil && reflect.DeepEqual(value, want) {
			return true
		}
	}
	return false
}
