package workflow

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Files and large outputs are kept in the blob store. The replicated state holds only a small reference to them (see
// package cas), which this package passes on without resolving it.

// isBlobRef reports whether n is a reference to a file or value in the blob store.
func (n *node) isBlobRef() bool {
	return n.form == formMapping && n.get("bytes") != nil && (n.get("$object") != nil || n.get("$file") != nil)
}

// LookedAt returns, sorted, the names that appear in the conditions and loops of a run. Outputs with these names must
// be stored inline in the replicated state, because Advance cannot read the blob store.
func LookedAt(run *weirv1.Run) []string {
	var names []string
	for _, step := range run.Steps {
		names = append(names, conditionWords(step.When)...)
		if step.Children == nil {
			continue
		}
		found, _ := references(step.Config) // Compile has checked them.
		for _, r := range found {
			names = append(names, r.path...)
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
			found, _ := references(child.Results[result]) // Compile has checked it.
			for _, r := range found {
				names = append(names, r.path[len(r.path)-1])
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

func (v inlineValues) lookup(path []string) (string, error) {
	value, err := v.planner.lookup(path)
	if err == nil && hasFlowRule(v.run) && IsStored(value) {
		return "", errTooLarge(strings.Join(path, "."))
	}
	return value, err
}

// checkLoopValues rejects a loop over a list that is in the blob store. Individual items may be stored there.
func checkLoopValues(config string) error {
	var b childSettings
	if json.Unmarshal([]byte(config), &b) != nil {
		return nil // childSlots reports the error.
	}
	each := decodedOrNil(string(b.Each))
	lists := []any{each}
	for _, d := range dimensionsOf(each) {
		lists = append(lists, d.Values)
	}
	for _, list := range lists {
		if members, ok := list.(map[string]any); ok && members["$object"] != nil {
			return errTooLarge("each")
		}
	}
	return nil
}
