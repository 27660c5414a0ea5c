package workflow

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/loops"
)

// signature describes the outputs of a step, for the steps that reference it.
type signature struct {
	name string
	// At most one of these is set: a built-in operator, the steps of an inline workflow, or a workflow file. None is
	// set if the operator does not exist.
	operator *Operator
	steps    map[string]*signature
	file     *document
	// isLoop is set if the step has "each", and hasBest if it has "best".
	isLoop, hasBest bool
	// isTolerant is set if the step has "max_failures".
	isTolerant bool
	// mayWriteBucket is DraftStep.MayWriteBucket. It is set when the step has been compiled.
	mayWriteBucket bool
	// names are the variables of a grid.
	names []string
	// parts are the keys that all values of a list have, if they are mappings.
	parts []string
	// hasOpenParts is set if the values of a list are not known yet, so that they may have any key.
	hasOpenParts bool
	// children is the Children field of the compiled step.
	children *weirv1.Children
}

func (sig *signature) hasChildRuns() bool { return sig.isLoop || sig.steps != nil || sig.file != nil }

// isWorkflow reports whether an operator is a workflow file or a registered workflow such as train@3.
func isWorkflow(op string) bool {
	return strings.HasSuffix(op, ".yaml") || strings.HasSuffix(op, ".yml") || strings.ContainsAny(op, "/@")
}

// signaturesOf returns the signatures of all steps in a section. They are computed before the steps are compiled,
// because a step may reference a later one.
func (c *compiler) signaturesOf(section *syntax.Node) map[string]*signature {
	signatures := make(map[string]*signature)
	for _, f := range section.Fields {
		signatures[f.Name] = c.signatureOf(f)
	}
	return signatures
}

func (c *compiler) signatureOf(f syntax.Field) *signature {
	sig := &signature{name: f.Name, hasBest: f.Value.Get("best") != nil, isTolerant: f.Value.Get("max_failures") != nil}
	if each := f.Value.Get("each"); each != nil {
		sig.isLoop = true
		for _, variable := range each.Fields {
			sig.names = append(sig.names, variable.Name)
		}
		sig.parts, sig.hasOpenParts = c.partsOf(each)
	}
	if steps := f.Value.Get("steps"); steps != nil {
		sig.steps = c.signaturesOf(steps)
		return sig
	}
	name := f.Value.Get("operator")
	if name == nil || name.Form != syntax.FormString {
		return sig // compileStep reports it.
	}
	text := name.Value.(string)
	if isWorkflow(text) {
		sig.file = c.loadWorkflow(text, name.At)
		return sig
	}
	op := OperatorNamed(text)
	if op == nil {
		c.Report(name.At, "unknown operator %q%s", text, Suggest(text, operator.AllNames()))
		return sig
	}
	c.need.Add(op.Since, "the operator "+op.Name)
	sig.operator = op.ForStep(f.Value.Get("with"))
	return sig
}

// partsOf returns the keys that all values of a loop have. isOpen reports that some values are known only later.
func (c *compiler) partsOf(each *syntax.Node) (parts []string, isOpen bool) {
	path := referencePath(each.Value)
	if path == nil {
		return commonNames(each), slices.ContainsFunc(each.Items, func(item *syntax.Node) bool { return isReference(item.Value) })
	}
	for _, in := range c.inputs {
		if path[0] == "inputs" && in.Name == path[1] && in.Value != "" && !in.deferred {
			list := in.node(each.At)
			return commonNames(list), len(list.Items) == 0
		}
	}
	return nil, true
}

// defines reports whether a loop may have a variable such as "each" or "each.rate".
func (sig *signature) defines(variable string) bool {
	name, isField := strings.CutPrefix(variable, "each.")
	if !isField {
		return len(sig.names) == 0
	}
	return sig.hasOpenParts || slices.Contains(sig.names, name) || slices.Contains(sig.parts, name)
}

// selectsOpenPart reports whether names lead to best.each.KEY of a loop whose values are not known yet.
func (sig *signature) selectsOpenPart(names []string) bool {
	if sig == nil || len(names) < 3 {
		return false
	}
	if sig.isLoop && names[0] == "best" {
		names = names[1:]
		if names[0] == "each" {
			return sig.hasOpenParts && len(names) == 2
		}
	}
	return sig.steps[names[0]].selectsOpenPart(names[1:])
}

// maxNested bounds the nesting of workflows.
const maxNested = 8

// loadWorkflow parses the workflow that a step names as its operator. It returns nil after reporting a problem.
func (c *compiler) loadWorkflow(name string, at syntax.Span) *document {
	key := resolvePath(c.path, name)
	if registered, isName := ParseName(name); isName && isRegistered(name) {
		key = name + "/workflow.yaml"
		if !c.fetchRegistered(key, registered, at) {
			return nil
		}
	}
	if d := c.documents[key]; d != nil {
		if d.signatures == nil && d.root != nil {
			c.Report(at, "%s includes itself; workflows cannot be recursive", name)
			return nil
		}
		return d
	}
	text, ok := c.sources[key]
	if !ok {
		c.Report(at, "there is no workflow %s%s", name, Suggest(key, sortedKeys(c.sources)))
		return nil
	}
	c.used[key] = text
	d := c.read(key, path.Join(path.Dir(c.File), name), text)
	if d.root == nil {
		return d
	}
	// The workflow's outputs must be known before any reference to them is checked.
	inner := c.newCompiler(d, nil)
	section := d.root.Get("steps")
	if section == nil || section.Form != syntax.FormMapping {
		section = &syntax.Node{Form: syntax.FormMapping}
	}
	units := inner.signaturesOf(section)
	inner.signatures, inner.inputs = units, d.declaredInputs()
	d.outputs = make(map[string]Kind)
	if outputs := d.root.Get("outputs"); outputs != nil {
		for _, f := range outputs.Fields {
			d.outputs[f.Name] = inner.kindOf(f.Value)
		}
	}
	d.signatures = units
	return d
}

// Registered is the value of a registered workflow version: a spec with everything that it references.
type Registered struct {
	Spec string `json:"spec"`
	// Files holds the sources of referenced workflows, and Code the code directories, both by path relative to the
	// spec's directory.
	Files map[string]string          `json:"files"`
	Code  map[string]json.RawMessage `json:"code,omitempty"`
	// Inputs holds the default files of inputs, named as by DefaultFiles. The spec's own inputs have nothing before the
	// "#".
	Inputs map[string]json.RawMessage `json:"inputs,omitempty"`
}

// fetchRegistered adds a registered workflow, with its files and code directories, to the session. The run stores them.
func (c *compiler) fetchRegistered(key string, name Name, at syntax.Span) (ok bool) {
	if _, known := c.sources[key]; known {
		return true
	}
	if c.Names == nil {
		return false // Only the cluster can resolve the name, so this step and the references to it are checked at submission.
	}
	value, err := c.Names(WorkflowKind, name)
	if err != nil {
		c.Report(at, "%v", err)
		return false
	}
	var found Registered
	if err := json.Unmarshal([]byte(value), &found); err != nil || found.Spec == "" {
		c.Report(at, "%s is not a workflow", name)
		return false
	}
	c.sources[key] = found.Spec
	for file, text := range found.Files {
		c.sources[resolvePath(key, file)] = text
	}
	for input, value := range found.Inputs {
		file, name, _ := strings.Cut(input, "#")
		file = cmp.Or(file, path.Base(key))
		c.Inputs[resolvePath(key, file)+"#"+name] = string(value)
	}
	for _, dir := range sortedKeys(found.Code) {
		var stored struct {
			Digest string `json:"object"`
			Bytes  uint64 `json:"bytes"`
		}
		if err := json.Unmarshal(found.Code[dir], &stored); err != nil {
			c.Report(at, "the code of %s is not a directory: %v", name, err)
			return false
		}
		c.code = append(c.code, &weirv1.CodeFolder{Name: CodeFolder(key, dir), Content: &weirv1.Content{Digest: stored.Digest, Bytes: stored.Bytes}})
	}
	return true
}

// kindOf returns the kind of the value that a workflow output references, or "" if the reference is invalid.
func (c *compiler) kindOf(n *syntax.Node) Kind {
	text, _ := n.Value.(string)
	found, _ := expression.References(text)
	if len(found) != 1 {
		return ""
	}
	switch names := found[0].Path; names[0] {
	case "inputs":
		if i := slices.IndexFunc(c.inputs, func(in Input) bool { return in.Name == names[1] }); i >= 0 {
			return c.inputs[i].Kind
		}
	case "steps":
		if sig := c.signatures[names[1]]; sig != nil {
			kind, _, _ := sig.output(names[2:])
			return kind
		}
	}
	return ""
}

// output returns the kind of the output that names select, and how many of the names identify it. An empty kind without
// a problem means that the problem has already been reported.
func (sig *signature) output(names []string) (kind Kind, consumed int, problem string) {
	if !sig.isLoop {
		return sig.outputOfOne(names)
	}
	if names[0] == loops.Failures && sig.isTolerant {
		return failureOutput(sig.name, names[1:])
	}
	if names[0] != "best" {
		if kind, consumed, problem = sig.outputOfOne(names); kind != "" {
			kind = List
		}
		// The body may have an output or a step of that name, so only a reference that is otherwise invalid gets the hint.
		if names[0] == loops.Failures && (problem != "" || (kind != "" && consumed < len(names))) {
			return "", 1, fmt.Sprintf("step %s does not tolerate failed items, so it has no 'failures'; "+
				"add 'max_failures' to it, such as 'max_failures: 10'", sig.name)
		}
		return kind, consumed, problem
	}
	switch {
	case !sig.hasBest:
		return "", 1, fmt.Sprintf("step %s does not select a best run; add a 'best' setting to it, such as 'best: highest evaluate.accuracy'", sig.name)
	case len(names) == 1:
		return "", 1, fmt.Sprintf("steps.%s.best is a run; reference one of its outputs, such as steps.%s.best.%s", sig.name, sig.name, sig.anyOutput())
	case names[1] != "each":
		kind, consumed, problem = sig.outputOfOne(names[1:])
		return kind, consumed + 1, problem
	case len(sig.names) == 0 && len(names) > 2 && slices.Contains(sig.parts, names[2]):
		return Any, 3, ""
	case len(sig.names) == 0:
		return Any, 2, ""
	case len(names) == 2 || !slices.Contains(sig.names, names[2]):
		return "", len(names), fmt.Sprintf("expected a loop variable of step %s (available: %s)", sig.name, operator.CommaList(sig.names))
	}
	return Any, 3, ""
}

// outputOfOne is like output, but for a single run of the step, ignoring its loop.
func (sig *signature) outputOfOne(names []string) (kind Kind, consumed int, problem string) {
	switch {
	case sig.operator != nil:
		kind, ok := sig.operator.OutputKind(names[0])
		if !ok {
			return "", 1, fmt.Sprintf("step %s (%s) has no output %q%s", sig.name, sig.operator.Name, names[0],
				cmp.Or(sig.operator.MissingSettingHint(names[0]), Suggest(names[0], sig.operator.OutputNames())))
		}
		return kind, 1, ""
	case sig.file != nil:
		kind, ok := sig.file.outputs[names[0]]
		if !ok && sig.file.root != nil {
			problem = fmt.Sprintf("%s has no output %q%s", sig.file.File, names[0], Suggest(names[0], sortedKeys(sig.file.outputs)))
			if len(sig.file.outputs) == 0 {
				problem = fmt.Sprintf("%s declares no outputs; add outputs: {%s: \"${steps.STEP.OUTPUT}\"} to it", sig.file.File, names[0])
			}
		}
		return kind, 1, problem
	case sig.steps == nil:
		return "", 1, ""
	}
	inner, ok := sig.steps[names[0]]
	if !ok {
		return "", 1, fmt.Sprintf("step %s has no nested step %q%s", sig.name, names[0], Suggest(names[0], sortedKeys(sig.steps)))
	}
	if len(names) == 1 {
		return "", 1, fmt.Sprintf("steps.%s.%s is a step; reference one of its outputs, such as steps.%s.%s.%s",
			sig.name, names[0], sig.name, names[0], inner.anyOutput())
	}
	kind, consumed, problem = inner.output(names[1:])
	return kind, consumed + 1, problem
}

// anyOutput returns the name of one output of the step, as an example for a message.
func (sig *signature) anyOutput() string {
	switch {
	case sig.operator != nil && len(sig.operator.Outputs) > 0:
		return sig.operator.Outputs[0].Name
	case sig.file != nil && len(sig.file.outputs) > 0:
		return sortedKeys(sig.file.outputs)[0]
	case len(sig.steps) > 0:
		name := sortedKeys(sig.steps)[0]
		return name + "." + sig.steps[name].anyOutput()
	}
	return "OUTPUT"
}

// isRegistered reports whether an operator names a registered workflow, such as train@3, rather than a file.
func isRegistered(op string) bool {
	return strings.Contains(op, "@") && !strings.ContainsAny(op, "/") && !strings.HasSuffix(op, ".yaml") && !strings.HasSuffix(op, ".yml")
}
