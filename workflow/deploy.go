package workflow

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// exportSuffix is appended to the name of a deploy step to name its implicit export step.
const exportSuffix = "-export"

// addImplicitExports inserts an export step before each step that deploys an unregistered model, because only a
// registered version can be served.
func (c *compiler) addImplicitExports(section *node) *node {
	var fields []field
	for _, f := range section.fields {
		export, deploy, ok := c.implicitExport(f)
		if ok && section.get(export.name) == nil {
			c.signatures[export.name] = c.signatureOf(export)
			fields = append(fields, export)
			f = deploy
		}
		fields = append(fields, f)
	}
	if len(fields) == len(section.fields) {
		return section
	}
	extended := *section
	extended.fields = fields
	return &extended
}

// implicitExport returns the export step that f needs, if any, and f rewritten to deploy the exported model.
func (c *compiler) implicitExport(f field) (export, deploy field, ok bool) {
	op, with := f.value.get("operator"), f.value.get("with")
	reference := with.get("model")
	if !operatorOf(f.value).Deploys || f.value.get("each") != nil || reference == nil || !c.isTrained(reference) {
		return field{}, field{}, false
	}
	text := func(value string) *node {
		return &node{form: formString, value: value, text: value, at: reference.at, size: 1, offset: -1}
	}
	name := with.get("name")
	if name == nil {
		name = text(cmp.Or(c.root.get("name").stringValue(), "model"))
	}
	step := &node{form: formMapping, at: f.value.at, size: 6, fields: []field{
		{"operator", op.at, text("export")},
		{"with", with.at, &node{form: formMapping, at: with.at, size: 3, fields: []field{{"model", reference.at, reference}, {"name", name.at, name}}}},
	}}
	for _, condition := range []string{"when", "after"} {
		if n := f.value.get(condition); n != nil {
			step.fields = append(step.fields, field{condition, n.at, n})
		}
	}
	export = field{f.name + exportSuffix, f.at, step}
	deploy = field{f.name, f.at, f.value.withField("with", with.withField("model", text("${steps."+export.name+".model}")))}
	return export, deploy, true
}

// makeExportExplicit adds an implicit export step to the source if a setting such as "deploy-export.resources.memory"
// names it, so that the setting can be written. Otherwise it returns the source unchanged.
func makeExportExplicit(source, setting string) string {
	steps, rest, _ := strings.Cut(setting, ".")
	owner, isExport := strings.CutSuffix(steps, exportSuffix)
	root := parseDocument(newReporter("", source))
	path, found := pathOfSetting(root, owner+"."+rest)
	if !isExport || !found {
		return source
	}
	depth := 2 * (strings.Count(owner, "/") + 1)
	if len(path) <= depth {
		return source
	}
	section, name := path[:depth-1:depth-1], path[depth-1]+exportSuffix
	deploy := root.atPath(path[:depth])
	if !operatorOf(deploy).Deploys || root.atPath(section).get(name) != nil {
		return source
	}
	with := deploy.get("with")
	export := map[string]any{"operator": "export", "with": map[string]any{
		"model": with.get("model").stringValue(), "name": cmp.Or(with.get("name").stringValue(), root.get("name").stringValue(), "model"),
	}}
	for _, condition := range []string{"when", "after"} {
		if n := deploy.get(condition); n != nil {
			export[condition] = n.goValue()
		}
	}
	encoded, err := json.Marshal(export)
	changed, added := setValue(source, append(section, name), string(encoded))
	changed, linked := setValue(changed, append(section, path[depth-1], "with", "model"), strconv.Quote("${steps."+name+".model}"))
	if err != nil || !added || !linked {
		return source
	}
	return changed
}

// goValue returns a scalar, or a list of scalars, as a Go value.
func (n *node) goValue() any {
	if n.form != formList {
		return n.value
	}
	var items []any
	for _, item := range n.items {
		items = append(items, item.value)
	}
	return items
}

// stringValue returns the value of n if it is a string, and "" otherwise. n may be nil.
func (n *node) stringValue() string {
	if n == nil {
		return ""
	}
	name, _ := n.value.(string)
	return name
}

// withField returns a copy of a mapping in which an existing field has another value.
func (n *node) withField(name string, value *node) *node {
	changed := *n
	changed.fields = slices.Clone(n.fields)
	for i := range changed.fields {
		if changed.fields[i].name == name {
			changed.fields[i].value = value
		}
	}
	return &changed
}

// isTrained reports whether a setting references a trained model that is not exported.
func (c *compiler) isTrained(n *node) bool {
	text, _ := n.value.(string)
	found, _ := references(text)
	if len(found) != 1 || found[0].start != 0 || found[0].end != len(text) || found[0].path[0] != "steps" {
		return false
	}
	path := found[0].path
	if encoded, ok := c.known[strings.Join(path, ".")]; ok {
		value, err := decodeJSON(encoded)
		trained, _ := value.(map[string]any)
		return err == nil && trained["checkpoint"] != nil && trained["prefix"] == nil
	}
	for level := c; level != nil; level = level.outer {
		if u := level.signatures[path[1]]; u != nil {
			kind, _, _ := u.output(path[2:])
			return kind == Trained
		}
	}
	return false
}
