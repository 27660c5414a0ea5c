package workflow

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// controlFields are the fields of a step that determine when and how often it runs. The other fields are its body.
var controlFields = []string{"description", "when", "after", "each", "at_most", "best", "search"}

// splitStep separates the control fields of a step from its body.
func splitStep(step *node) (control, body *node) {
	control = &node{form: formMapping, at: step.at, size: step.size}
	body = &node{form: formMapping, at: step.at, size: step.size}
	for _, f := range step.fields {
		if slices.Contains(controlFields, f.name) {
			control.fields = append(control.fields, f)
		} else {
			body.fields = append(body.fields, f)
		}
	}
	return control, body
}

// compileChildRuns compiles a step that consists of child runs. Each child run is compiled again when it starts, but
// the body is also compiled here with every known loop value, so that a problem fails the submission.
func (c *compiler) compileChildRuns(f field, u *signature) *weirv1.Step {
	before := len(c.list)
	control, body := splitStep(f.value)
	value, _ := c.checker.check(stepType, control, location{path: "steps." + f.name, at: f.at, early: true})
	when, isHandler := c.compileCondition(f.value.get("when"))
	draws := drawsOf(value)
	loop := c.compileEach(f.value.get("each"), draws > 0)
	children := &weirv1.Children{Loop: u.loop, Body: c.bodyOf(f.name), Halving: usesHalving(value)}
	u.children = children
	config := make(map[string]any)
	if u.loop {
		config["each"] = loop.config
		if draws > 0 {
			config["draws"] = draws
		}
	}
	if c.depth >= maxNested {
		c.report(f.at, "workflows are nested %d levels deep; the limit is %d", c.depth+1, maxNested)
		return nil
	}
	around := make(map[string]any)
	for pass := range loop.passes(c.firstPassOnly) {
		inner := c.newCompiler(c.document, c)
		inner.each, inner.firstPassOnly = loop.at(pass), c.firstPassOnly || pass > 0
		steps := inner.compileBody(f, body, u)
		if pass == 0 && len(c.list) == before {
			c.checkSearch(f, children, draws, steps)
		}
		for name := range inner.captured {
			around[name] = "${" + name + "}"
		}
	}
	if len(around) > 0 {
		config["around"] = around
	}
	c.compileBest(f, u)
	if len(c.list) > before || value == nil {
		return nil
	}
	settings := value.(map[string]any)
	children.AtMost = uint32(intOr(settings["at_most"], 0))
	step := &weirv1.Step{
		Name: f.name, Operator: OperatorWorkflow, Config: encodeJSON(config), Children: children,
		When: when, OutlivesFailure: isHandler, State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1,
	}
	c.addAfter(step, f.value.get("after"), settings["after"])
	return step
}

// drawsOf returns the number of combinations that a random search samples, or 0 for all.
func drawsOf(step any) int {
	settings, _ := step.(map[string]any)
	search, _ := settings["search"].(map[string]any)
	return intOr(search["draws"], 0)
}

// bodyOf returns the location of a step's body; see Children.body.
func (c *compiler) bodyOf(step string) string {
	if c.inlinePath == "" {
		return c.path + "#" + step
	}
	return c.inlinePath + "/" + step
}

// compileBest compiles the "best" field of a loop.
func (c *compiler) compileBest(f field, u *signature) {
	n := f.value.get("best")
	if n == nil {
		return
	}
	if !u.loop {
		c.report(n.at, "'best' applies only to a loop, but this step has no 'each'")
		return
	}
	order, score, _ := strings.Cut(n.text, " ")
	score = strings.TrimSpace(score)
	names := strings.Split(score, ".")
	kind, used, problem := u.outputOfOne(names)
	if problem == "" && (kind != "" && !Number.accepts(kind) && kind != Any || used < len(names)) {
		problem = fmt.Sprintf("'best' requires a numeric output, but %s is %s", score, withArticle(kind))
	}
	if problem != "" {
		c.report(n.at, "%s", problem)
		return
	}
	u.children.Best, u.children.Score = order, score
	addUsedOutput(u.children, score)
}

// compileBody compiles the body of a step that consists of child runs, and returns its steps.
func (c *compiler) compileBody(f field, body *node, u *signature) (steps []*weirv1.Step) {
	c.inlinePath = c.outer.bodyOf(f.name)
	switch {
	case u.steps != nil:
		c.rejectFields(body, "an inline workflow", "steps", "timeout")
		for name := range u.steps {
			c.checkName(f, name, u.loop)
		}
		steps = c.compileSteps(body.get("steps"))
	case u.file != nil:
		c.rejectFields(body, u.file.file, "operator", "with", "timeout")
		steps = c.compileFile(f, body, u)
	default:
		steps = c.compileSteps(&node{form: formMapping, at: f.at, size: body.size, fields: []field{{f.name, f.at, body}}})
	}
	if n := body.get("timeout"); n != nil && u.operator == nil {
		if value, ok := c.checker.check(stepType.settingNamed("timeout").Type, n, location{path: "timeout", at: n.at, early: true}); ok {
			u.children.TimeoutMs = toUint64(value)
		}
	}
	return steps
}

// rejectFields reports the fields of a body that are not in allowed.
func (c *compiler) rejectFields(body *node, owner string, allowed ...string) {
	for _, f := range body.fields {
		switch {
		case slices.Contains(allowed, f.name) || strings.HasPrefix(f.name, freePrefix):
		case stepType.settingNamed(f.name) == nil:
			c.report(f.at, "unknown field %q%s", f.name, Suggest(f.name, stepType.names()))
		case f.name == "with" || f.name == "operator":
			c.report(f.at, "%s cannot have '%s', because 'steps' replaces 'operator' and 'with'", owner, f.name)
		default:
			c.report(f.at, "%s cannot have '%s'; set it on the nested steps instead", owner, f.name)
		}
	}
}

// checkName rejects a nested step whose name would make references ambiguous.
func (c *compiler) checkName(f field, name string, loop bool) {
	at := f.at
	for _, inner := range f.value.get("steps").fields {
		if inner.name == name {
			at = inner.at
		}
	}
	for level := c.outer; level != nil; level = level.outer {
		if _, taken := level.signatures[name]; taken {
			c.report(at, "an enclosing workflow also has a step named %s; rename one of them", name)
			return
		}
	}
	if loop && (name == "best" || name == "each") {
		c.report(at, "a step in a loop cannot be named %s, because ${steps.%s.%s} is reserved", name, f.name, name)
	}
}

// compileFile compiles a workflow file with the inputs that a step passes to it, and returns its steps.
func (c *compiler) compileFile(f field, body *node, u *signature) []*weirv1.Step {
	d := u.file
	if d.root == nil {
		return nil
	}
	inputs := d.declaredInputs()
	with := body.get("with")
	if with != nil && with.form != formMapping && with.form != formNull {
		c.report(with.at, "'with' must be a mapping of the inputs of %s, got %s", d.file, with)
		return nil
	}
	// The stored inputs are shared by all child runs, so they keep their references to loop variables.
	shared := c.newCompiler(c.document, c.outer)
	shared.captured, shared.each = c.captured, make(map[string]referent)
	for name := range c.each {
		shared.each[name] = referent{}
	}
	values := make(map[string]any)
	names := make([]string, len(inputs))
	for i := range inputs {
		in := &inputs[i]
		names[i] = in.Name
		n := with.get(in.Name)
		if n == nil {
			c.applyDefault(f, d, in, values)
			continue
		}
		value, ok := c.checker.check(Type{Kind: in.Kind}, n, location{path: "with." + in.Name, at: n.at})
		if !ok || in.Kind == "" {
			in.Kind = "" // This suppresses follow-up problems.
			continue
		}
		values[in.Name], _ = shared.checker.check(Type{Kind: in.Kind}, n, location{path: "with." + in.Name, at: n.at})
		text, _ := value.(string)
		if found, _ := references(text); len(found) > 0 {
			in.deferred = true
		} else {
			in.Value = encodeJSON(unescapeValue(value))
		}
	}
	if with != nil {
		for _, given := range with.fields {
			if !slices.Contains(names, given.name) {
				c.report(given.at, "%s has no input %q%s", d.file, given.name, Suggest(given.name, names))
			}
		}
	}
	u.children.With = encodeJSON(values)
	u.children.Body = d.path
	inner := c.session.newCompiler(d, nil)
	inner.inputs, inner.depth, inner.firstPassOnly = inputs, c.depth, c.firstPassOnly
	return inner.compileWorkflow().steps
}

// unescapeValue unescapes a checked value if it is a string.
func unescapeValue(value any) any {
	if text, ok := value.(string); ok {
		return unescape(text)
	}
	return value
}

// applyDefault sets an input that the calling step omits to its default.
func (c *compiler) applyDefault(f field, d *document, in *Input, values map[string]any) {
	if in.Kind == "" {
		return
	}
	// A default path is relative to the referenced workflow. The client passes the absolute path as an input; see
	// DefaultFiles.
	in.Value = in.Default
	name := d.path + "#" + in.Name
	if given, ok := c.Inputs[name]; ok {
		in.Value = given
	} else if in.Kind == File && in.Default != "" {
		c.defaultFiles = append(c.defaultFiles, Input{Name: name, Kind: File, Default: in.Default})
	}
	if in.Value == "" {
		c.report(locateSetting(f.value, "with", f.at), "input %s of %s has no default; set it under 'with'", in.Name, d.file)
		in.Kind = ""
		return
	}
	value := in.value()
	if text, ok := value.(string); ok {
		value = escape(text)
	}
	values[in.Name] = value
}
