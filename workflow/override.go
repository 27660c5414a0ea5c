package workflow

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// WriteValues returns a spec in which inputs have new defaults, given as JSON by name. Comments and whitespace are
// preserved. An input whose YAML cannot be edited safely keeps its default.
func WriteValues(source string, values map[string]string) string {
	source = syntax.NewReporter("", source).Source
	for _, name := range sortedKeys(values) {
		changed, ok := syntax.SetValue(source, []string{"inputs", name, "default"}, values[name])
		if _, err := ParseInputs("", changed); ok && err == nil { // An invalid value is left for Compile, which reports it in more detail.
			source = changed
		}
	}
	return source
}

// WriteSettings returns a spec in which steps have new settings, given as JSON by names such as "train.optimizer.rate"
// or "train.resources.memory". A nested step is named as in "trial/train". Comments and whitespace are preserved. If a
// setting is exactly a reference to an input, the spec is not changed, and inputs holds the value that the input must
// get.
func WriteSettings(source string, settings map[string]string) (text string, inputs map[string]string, err error) {
	text = syntax.NewReporter("", source).Source
	inputs = make(map[string]string)
	for _, name := range sortedKeys(settings) {
		text = replaceTrees(text, name, settings[name])
	}
	written := make(map[string]string) // names by path in the file
	for _, name := range sortedKeys(settings) {
		text = makeExportExplicit(text, name)
		root := syntax.Parse(syntax.NewReporter("", text))
		path, ok := pathOfSetting(root, name)
		if qualified := qualifySetting(root, name); qualified != "" {
			return "", nil, fmt.Errorf("%s: the step is nested in another step; write %s", name, qualified)
		}
		if !ok {
			return "", nil, fmt.Errorf("%s: the workflow has no such step; specify a setting as STEP.SETTING, such as train.optimizer.learning_rate", name)
		}
		if other, isDuplicate := written[strings.Join(path, ".")]; isDuplicate {
			return "", nil, fmt.Errorf("%s and %s are the same setting; remove one of them", other, name)
		}
		written[strings.Join(path, ".")] = name
		if n := root.AtPath(path); n != nil {
			if found, _ := expression.References(n.Text); len(found) == 1 && found[0].End-found[0].Start == len(n.Text) && found[0].Path[0] == "inputs" {
				inputs[found[0].Path[1]] = settings[name]
				continue
			}
		}
		value, err := collectionFor(root, path, settings[name])
		if err != nil {
			return "", nil, fmt.Errorf("%s: %w", name, err)
		}
		if text, ok = syntax.SetValue(text, path, value); !ok {
			return "", nil, fmt.Errorf("%s: cannot override this setting, because the YAML syntax around it cannot be edited automatically; "+
				"edit the workflow file instead", name)
		}
	}
	return text, inputs, nil
}

// withoutTrees is the field of a train step that holds the settings of an alternative model without trees. 'weir init'
// writes it, because a script that overrides the epochs of a generated workflow cannot know which model won the trial.
const withoutTrees = operator.FreePrefix + "without-trees"

// replaceTrees returns the spec with a step's trees replaced by the settings in withoutTrees, if the given override is
// not valid for trees.
func replaceTrees(source, name, value string) string {
	root := syntax.Parse(syntax.NewReporter("", source))
	path, _ := pathOfSetting(root, name)
	if len(path) < 4 || path[2] != "with" {
		return source
	}
	step := root.AtPath(path[:2])
	if step.Get(withoutTrees) == nil || step.Get("with").Get("model").Get("trees") == nil {
		return source
	}
	value, _ = collectionFor(root, path, value) // WriteSettings reports the error.
	if operator.SuitsTrees(path[3:], syntax.DecodeOrNil(value)) {
		return source
	}
	settings := map[string]string{"model": `{"layers": []}`} // A linear model needs no setting.
	for _, f := range step.Get(withoutTrees).FieldsOrNil() {
		settings[f.Name] = syntax.EncodeJSON(f.Value.JSONValue())
	}
	text := source
	for _, setting := range sortedKeys(settings) {
		var ok bool
		if text, ok = syntax.SetValue(text, append(path[:3:3], setting), settings[setting]); !ok {
			return source // Compile explains that the override does not apply to trees.
		}
	}
	return text
}

// pathOfSetting returns the YAML path at which a setting is or would be written. ok is false if there is no such step.
func pathOfSetting(root *syntax.Node, name string) (path []string, ok bool) {
	steps, setting, hasSetting := strings.Cut(name, ".")
	for i, step := range strings.Split(steps, "/") {
		if i > 0 && step == path[len(path)-1] && root.AtPath(path).Get("steps") == nil {
			continue // The child run of a loop over one operator has a step with the loop's name.
		}
		path = append(path, "steps", step)
	}
	if !hasSetting || root.AtPath(path) == nil {
		return nil, false
	}
	names := strings.Split(setting, ".")
	t := stepType
	if stepType.SettingNamed(names[0]) == nil {
		t = operator.OfStep(root.AtPath(path)).Settings
		path = append(path, "with")
	}
	return append(path, t.Respell(root.AtPath(path), names)...), true
}

// qualifySetting returns the correct name of a nested step's setting that was written without the enclosing step, or
// with a dot: "trial/train.epochs" for "train.epochs" or "trial.train.epochs". It returns "" for other names.
func qualifySetting(root *syntax.Node, name string) string {
	first, rest, _ := strings.Cut(name, ".")
	if outer := root.Get("steps").Get(first); outer != nil {
		if inner, setting, ok := strings.Cut(rest, "."); ok && outer.Get("steps").Get(inner) != nil {
			return first + "/" + inner + "." + setting
		}
		return ""
	}
	if steps := root.Get("steps"); steps != nil {
		for _, outer := range steps.Fields {
			if outer.Value.Get("steps").Get(first) != nil {
				return outer.Name + "/" + name
			}
		}
	}
	return ""
}

// collectionFor reads a JSON string such as "[no, yes]" as YAML if the setting at path takes a list or mapping. It
// returns all other values unchanged, so a setting that takes a string keeps its brackets.
func collectionFor(root *syntax.Node, path []string, value string) (string, error) {
	var text string
	if json.Unmarshal([]byte(value), &text) != nil || (!strings.HasPrefix(text, "[") && !strings.HasPrefix(text, "{")) {
		return value, nil
	}
	existing := root.AtPath(path)
	if (existing == nil || existing.Form < syntax.FormList) && !slices.Contains([]Kind{List, Map, Object, Any}, kindOfSetting(root, path)) {
		return value, nil
	}
	p := syntax.NewReporter("", text)
	n := syntax.Parse(p)
	if n == nil || n.Form < syntax.FormList || p.Err() != nil {
		return "", fmt.Errorf("%q is not a valid list or mapping; write it as in a workflow, such as [a, b] or {name: sgd}", syntax.Shorten(text))
	}
	return syntax.EncodeJSON(n.JSONValue()), nil
}

// kindOfSetting returns the kind of the setting at a path from pathOfSetting, or "" if it is unknown.
func kindOfSetting(root *syntax.Node, path []string) Kind {
	step := root
	for len(path) > 2 && path[0] == "steps" {
		step, path = step.AtPath(path[:2]), path[2:]
	}
	t := stepType
	if path[0] == "with" {
		t, path = operator.OfStep(step).Settings, path[1:]
	}
	for _, name := range path {
		t = t.Member(name)
	}
	return t.Kind
}

// AsWritten returns the fields of a workflow's source as JSON values, without defaults, or nil if it is not a mapping.
func AsWritten(source string) map[string]any {
	root := syntax.Parse(syntax.NewReporter("", source))
	if root == nil {
		return nil
	}
	fields, _ := root.JSONValue().(map[string]any)
	return fields
}
