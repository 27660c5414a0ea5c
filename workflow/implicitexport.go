package workflow

import (
	"cmp"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// exportSuffix is appended to the name of a deploy step to name its implicit export step.
const exportSuffix = "-export"

// addImplicitExports inserts an export step before each step that deploys an unregistered model, because only a
// registered version can be served.
func (c *compiler) addImplicitExports(section *syntax.Node) *syntax.Node {
	var fields []syntax.Field
	for _, f := range section.Fields {
		export, deploy, ok := c.implicitExport(f)
		if ok && section.Get(export.Name) == nil {
			c.signatures[export.Name] = c.signatureOf(export)
			fields = append(fields, export)
			f = deploy
		}
		fields = append(fields, f)
	}
	if len(fields) == len(section.Fields) {
		return section
	}
	extended := *section
	extended.Fields = fields
	return &extended
}

// implicitExport returns the export step that f needs, if any, and f rewritten to deploy the exported model.
func (c *compiler) implicitExport(f syntax.Field) (export, deploy syntax.Field, ok bool) {
	op, with := f.Value.Get("operator"), f.Value.Get("with")
	reference := with.Get("model")
	if !operator.OfStep(f.Value).Deploys || f.Value.Get("each") != nil || reference == nil || !c.isTrained(reference) {
		return syntax.Field{}, syntax.Field{}, false
	}
	text := func(value string) *syntax.Node {
		return &syntax.Node{Form: syntax.FormString, Value: value, Text: value, At: reference.At, Size: 1, Offset: -1}
	}
	name := with.Get("name")
	if name == nil {
		name = text(cmp.Or(c.root.Get("name").StringValue(), "model"))
	}
	step := &syntax.Node{Form: syntax.FormMapping, At: f.Value.At, Size: 6, Fields: []syntax.Field{
		{Name: "operator", At: op.At, Value: text("export")},
		{Name: "with", At: with.At, Value: &syntax.Node{Form: syntax.FormMapping, At: with.At, Size: 3, Fields: []syntax.Field{{Name: "model", At: reference.At, Value: reference}, {Name: "name", At: name.At, Value: name}}}},
	}}
	for _, field := range []string{"when", "after", "image"} { // Exporting a module runs its code, like serving it.
		if n := f.Value.Get(field); n != nil {
			step.Fields = append(step.Fields, syntax.Field{Name: field, At: n.At, Value: n})
		}
	}
	export = syntax.Field{Name: f.Name + exportSuffix, At: f.At, Value: step}
	deploy = syntax.Field{Name: f.Name, At: f.At, Value: f.Value.WithField("with", with.WithField("model", text("${steps."+export.Name+".model}")))}
	return export, deploy, true
}

// makeExportExplicit adds an implicit export step to the source if a setting such as "deploy-export.resources.memory"
// names it, so that the setting can be written. Otherwise it returns the source unchanged.
func makeExportExplicit(source, setting string) string {
	steps, rest, _ := strings.Cut(setting, ".")
	owner, isExport := strings.CutSuffix(steps, exportSuffix)
	root := syntax.Parse(syntax.NewReporter("", source))
	path, found := pathOfSetting(root, owner+"."+rest)
	if !isExport || !found {
		return source
	}
	depth := 2 * (strings.Count(owner, "/") + 1)
	if len(path) <= depth {
		return source
	}
	section, name := path[:depth-1:depth-1], path[depth-1]+exportSuffix
	deploy := root.AtPath(path[:depth])
	if !operator.OfStep(deploy).Deploys || root.AtPath(section).Get(name) != nil {
		return source
	}
	with := deploy.Get("with")
	export := map[string]any{"operator": "export", "with": map[string]any{
		"model": with.Get("model").StringValue(), "name": cmp.Or(with.Get("name").StringValue(), root.Get("name").StringValue(), "model"),
	}}
	for _, condition := range []string{"when", "after"} {
		if n := deploy.Get(condition); n != nil {
			export[condition] = n.GoValue()
		}
	}
	encoded, err := json.Marshal(export)
	changed, added := syntax.SetValue(source, append(section, name), string(encoded))
	changed, linked := syntax.SetValue(changed, append(section, path[depth-1], "with", "model"), strconv.Quote("${steps."+name+".model}"))
	if err != nil || !added || !linked {
		return source
	}
	return changed
}

// isTrained reports whether a setting references a trained model that is not exported.
func (c *compiler) isTrained(n *syntax.Node) bool {
	text, _ := n.Value.(string)
	found, _ := expression.References(text)
	if len(found) != 1 || found[0].Start != 0 || found[0].End != len(text) || found[0].Path[0] != "steps" {
		return false
	}
	path := found[0].Path
	if encoded, ok := c.known[strings.Join(path, ".")]; ok {
		value, err := syntax.DecodeJSON(encoded)
		trained, _ := value.(map[string]any)
		return err == nil && trained["checkpoint"] != nil && trained["prefix"] == nil
	}
	for scope := c; scope != nil; scope = scope.outer {
		if sig := scope.signatures[path[1]]; sig != nil {
			kind, _, _ := sig.output(path[2:])
			return kind == Trained
		}
	}
	return false
}
