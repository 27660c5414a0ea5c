package workflow

import (
	"cmp"
	"strconv"
	"strings"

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
	with := f.Value.Get("with")
	model := with.Get("model")
	if !mayNeedExport(f.Value) || !c.isTrained(model) {
		return syntax.Field{}, syntax.Field{}, false
	}
	export = syntax.Field{Name: f.Name + exportSuffix, At: f.At, Value: exportFor(c.root, f.Value)}
	exported := stringNode("${steps."+export.Name+".model}", model.At)
	deploy = syntax.Field{Name: f.Name, At: f.At, Value: f.Value.WithField("with", with.WithField("model", exported))}
	return export, deploy, true
}

// mayNeedExport reports whether a step deploys the model of another step. In a loop, the export is part of each child run.
func mayNeedExport(step *syntax.Node) bool {
	path := referencePath(step.Get("with").Get("model").StringValue())
	return operator.OfStep(step).Deploys && step.Get("each") == nil && path != nil && path[0] == "steps"
}

// exportFor returns the step that exports the model of a deploy step in the workflow root.
func exportFor(root, deploy *syntax.Node) *syntax.Node {
	with := deploy.Get("with")
	model, name := with.Get("model"), with.Get("name")
	if name == nil {
		name = stringNode(cmp.Or(root.Get("name").StringValue(), "model"), model.At)
	}
	settings := &syntax.Node{Form: syntax.FormMapping, At: with.At, Size: 3, Fields: []syntax.Field{
		{Name: "model", At: model.At, Value: model},
		{Name: "name", At: name.At, Value: name},
	}}
	step := &syntax.Node{Form: syntax.FormMapping, At: deploy.At, Size: 6, Fields: []syntax.Field{
		{Name: "operator", At: deploy.Get("operator").At, Value: stringNode("export", model.At)},
		{Name: "with", At: with.At, Value: settings},
	}}
	for _, field := range []string{"when", "after", "image"} { // Exporting a module runs its code, like serving it.
		if n := deploy.Get(field); n != nil {
			step.Fields = append(step.Fields, syntax.Field{Name: field, At: n.At, Value: n})
		}
	}
	return step
}

// stringNode returns a string that, unlike one of syntax.NodeOf, may contain references.
func stringNode(value string, at syntax.Span) *syntax.Node {
	return &syntax.Node{Form: syntax.FormString, Value: value, Text: value, At: at, Size: 1, Offset: -1}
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
	if !mayNeedExport(deploy) || root.AtPath(section).Get(name) != nil {
		return source
	}
	changed, added := syntax.SetValue(source, append(section, name), syntax.EncodeJSON(exportFor(root, deploy).JSONValue()))
	changed, linked := syntax.SetValue(changed, append(section, path[depth-1], "with", "model"), strconv.Quote("${steps."+name+".model}"))
	if !added || !linked {
		return source
	}
	return changed
}

// isTrained reports whether a setting references a trained model that is not exported.
func (c *compiler) isTrained(n *syntax.Node) bool {
	path := referencePath(n.Value)
	if path == nil || path[0] != "steps" {
		return false
	}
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
