package workflow

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// WriteValues returns a spec in which inputs have new defaults, given as JSON by name. Comments and whitespace are
// preserved. An input whose YAML cannot be edited safely keeps its default.
func WriteValues(source string, values map[string]string) string {
	source = newReporter("", source).source
	for _, name := range sortedKeys(values) {
		changed, ok := setValue(source, []string{"inputs", name, "default"}, values[name])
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
	text, inputs = newReporter("", source).source, make(map[string]string)
	written := make(map[string]string) // names by path in the file
	for _, name := range sortedKeys(settings) {
		text = makeExportExplicit(text, name)
		root := parseDocument(newReporter("", text))
		path, ok := pathOfSetting(root, name)
		if within := qualifySetting(root, name); within != "" {
			return "", nil, fmt.Errorf("%s: the step is nested in another step; write %s", name, within)
		}
		if !ok {
			return "", nil, fmt.Errorf("%s: the workflow has no such step; specify a setting as STEP.SETTING, such as train.optimizer.learning_rate", name)
		}
		if other, twice := written[strings.Join(path, ".")]; twice {
			return "", nil, fmt.Errorf("%s and %s are the same setting; remove one of them", other, name)
		}
		written[strings.Join(path, ".")] = name
		if n := root.atPath(path); n != nil {
			if found, _ := references(n.text); len(found) == 1 && found[0].end-found[0].start == len(n.text) && found[0].path[0] == "inputs" {
				inputs[found[0].path[1]] = settings[name]
				continue
			}
		}
		value, err := collectionFor(root, path, settings[name])
		if err != nil {
			return "", nil, fmt.Errorf("%s: %w", name, err)
		}
		if text, ok = setValue(text, path, value); !ok {
			return "", nil, fmt.Errorf("%s: cannot override this setting, because the YAML syntax around it cannot be edited automatically; edit the workflow file instead", name)
		}
	}
	return text, inputs, nil
}

// pathOfSetting returns the YAML path at which a setting is or would be written. ok is false if there is no such step.
func pathOfSetting(root *node, name string) (path []string, ok bool) {
	steps, setting, named := strings.Cut(name, ".")
	for i, step := range strings.Split(steps, "/") {
		if i > 0 && step == path[len(path)-1] && root.atPath(path).get("steps") == nil {
			continue // The child run of a loop over one operator has a step with the loop's name.
		}
		path = append(path, "steps", step)
	}
	if !named || root.atPath(path) == nil {
		return nil, false
	}
	names := strings.Split(setting, ".")
	t := stepType
	if stepType.settingNamed(names[0]) == nil {
		t, path = operatorOf(root.atPath(path)).Settings, append(path, "with")
	}
	return append(path, t.respell(root.atPath(path), names)...), true
}

// qualifySetting returns the correct name of a nested step's setting that was written without the enclosing step, or
// with a dot: "trial/train.epochs" for "train.epochs" or "trial.train.epochs". It returns "" for other names.
func qualifySetting(root *node, name string) string {
	first, rest, _ := strings.Cut(name, ".")
	if outer := root.get("steps").get(first); outer != nil {
		if inner, setting, ok := strings.Cut(rest, "."); ok && outer.get("steps").get(inner) != nil {
			return first + "/" + inner + "." + setting
		}
		return ""
	}
	if steps := root.get("steps"); steps != nil {
		for _, outer := range steps.fields {
			if outer.value.get("steps").get(first) != nil {
				return outer.name + "/" + name
			}
		}
	}
	return ""
}

// setValue returns source with the field at path set to a JSON value, and whether the edit was possible.
func setValue(source string, path []string, value string) (string, bool) {
	decoded, err := decodeJSON(value)
	before := parseDocument(newReporter("", source))
	if err != nil || before == nil {
		return "", false
	}
	wanted := nodeOf(decoded, span{})
	if found := before.atPath(path); found != nil && found.equal(wanted) {
		return source, true
	}
	candidates := candidateEdits(source, before, path, value)
	if wanted.form >= formList {
		value = encodeJSON(decoded) // wanted has the keys in this order.
		candidates = append(candidateEdits(source, before, path, value), replaceCollection(source, before, path, value)...)
	}
	for _, changed := range candidates {
		// Accept a candidate only if it parses to the new value with everything else unchanged.
		p := newReporter("", changed)
		after := parseDocument(p)
		if p.err() == nil && after.atPath(path).equal(wanted) && after.equalExcept(before, path) {
			return changed, true
		}
	}
	return "", false
}

// atPath returns the node at a path of field names, or nil.
func (n *node) atPath(path []string) *node {
	for _, name := range path {
		n = n.get(name)
	}
	return n
}

// equalExcept reports whether a mapping equals before, except for the value at path.
func (n *node) equalExcept(before *node, path []string) bool {
	if n == nil || before == nil || len(path) == 0 {
		return true
	}
	added := 0
	if before.get(path[0]) == nil {
		added = 1
	}
	return len(n.fields) == len(before.fields)+added && !slices.ContainsFunc(before.fields, func(f field) bool {
		if f.name == path[0] {
			return !n.get(f.name).equalExcept(f.value, path[1:])
		}
		return !f.value.equal(n.get(f.name))
	})
}

// candidateEdits returns candidate sources with value at path, the most natural one first.
func candidateEdits(source string, root *node, path []string, value string) (changed []string) {
	p := newReporter("", source)
	edit := func(line, from, to int, text string) {
		lines := slices.Clone(p.lines)
		runes := []rune(lines[line-1])
		if from <= to && to <= len(runes) {
			lines[line-1] = string(runes[:from]) + text + string(runes[to:])
			changed = append(changed, strings.Join(lines, "\n"))
		}
	}
	n := root
	for i, name := range path {
		inner := n.get(name)
		if inner != nil {
			n = inner
			continue
		}
		if len(n.fields) == 0 {
			return nil
		}
		written := toFlowYAML(value)
		for _, around := range slices.Backward(path[i+1:]) {
			written = "{" + around + ": " + written + "}"
		}
		written = name + ": " + written
		first := n.fields[0]
		line := []rune(p.line(first.at))
		indent := strings.Repeat(" ", first.at.column-1)
		if v := first.value; v.at.line == first.at.line && v.form != formNull && v.form < formList {
			end := endOfScalar(line, v.at.column-1, v.at.width)
			edit(first.at.line, end, end, ", "+written)
			edit(first.at.line, len(line), len(line), "\n"+indent+written)
		}
		edit(first.at.line, first.at.column-1, first.at.column-1, written+", ")
		edit(first.at.line, first.at.column-1, first.at.column-1, written+"\n"+indent)
		return changed
	}
	from := n.at.column - 1
	if n.form < formList {
		edit(n.at.line, from, endOfScalar([]rune(p.line(n.at)), from, n.at.width), toFlowYAML(value))
	}
	return changed
}

// endOfScalar returns the offset after the scalar that starts at line[from]. width is its length if it is not quoted.
func endOfScalar(line []rune, from, width int) int {
	if from >= len(line) || line[from] != '"' && line[from] != '\'' {
		return min(from+width, len(line))
	}
	quote := line[from]
	for i := from + 1; i < len(line); i++ {
		switch {
		case line[i] == '\\' && quote == '"':
			i++
		case line[i] == quote && quote == '\'' && i+1 < len(line) && line[i+1] == quote:
			i++
		case line[i] == quote:
			return i + 1
		}
	}
	return len(line)
}

// unquoted matches strings that need no quotes in YAML.
var unquoted = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_./@-]*$`)

// yamlWords are such strings that some YAML parsers read as booleans or null.
var yamlWords = []string{"true", "false", "yes", "no", "on", "off", "null", "y", "n"}

// partOfJSON matches a string or a separator in JSON.
var partOfJSON = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[,:]`)

// toFlowYAML formats a JSON value as idiomatic single-line YAML, such as {name: sgd, rate: 0.1}.
func toFlowYAML(value string) string {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(value)) != nil {
		return value
	}
	return partOfJSON.ReplaceAllStringFunc(compact.String(), func(part string) string {
		if part == "," || part == ":" {
			return part + " "
		}
		if text := strings.Trim(part, `"`); unquoted.MatchString(text) && !slices.Contains(yamlWords, strings.ToLower(text)) {
			return text
		}
		return part
	})
}
