package workflow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// controlFields are the fields of a step that determine when and how often it runs. The other fields are its body.
var controlFields = []string{"description", "when", "after", "each", "at_most", "best", "search", "max_failures"}

// splitStep separates the control fields of a step from its body.
func splitStep(step *syntax.Node) (control, body *syntax.Node) {
	control = &syntax.Node{Form: syntax.FormMapping, At: step.At, Size: step.Size}
	body = &syntax.Node{Form: syntax.FormMapping, At: step.At, Size: step.Size}
	for _, f := range step.Fields {
		if slices.Contains(controlFields, f.Name) {
			control.Fields = append(control.Fields, f)
		} else {
			body.Fields = append(body.Fields, f)
		}
	}
	return control, body
}

// compileChildRuns compiles a step that consists of child runs. Each child run is compiled again when it starts, but
// the body is also compiled here with every known loop value, so that a problem fails the submission.
func (c *compiler) compileChildRuns(f syntax.Field, sig *signature) *weirv1.Step {
	prevProblems := len(c.Reported)
	control, body := splitStep(f.Value)
	if sig.isLoop {
		c.controlled = sig
	}
	value, _ := c.checker.Check(stepType, control, operator.Location{Path: "steps." + f.Name, At: f.At, Early: true})
	when, isHandler := c.compileCondition(f.Value.Get("when"))
	c.controlled = nil
	numSamples := intOr(searchOf(value)["draws"], 0) // 0 for all combinations
	loop := c.compileEach(f.Value.Get("each"), numSamples > 0)
	children := &weirv1.Children{Loop: sig.isLoop, Body: c.bodyOf(f.Name), Halving: searchOf(value)["halving"] == true}
	sig.children = children
	children.MaxFailures = c.compileMaxFailures(f)
	config := make(map[string]any)
	if sig.isLoop {
		config["each"] = loop.config
		if numSamples > 0 {
			config["draws"] = numSamples
		} else {
			c.checkLoopSize(f, loop.config)
		}
	}
	if c.depth >= maxNested {
		c.Report(f.At, "workflows are nested %d levels deep; the limit is %d", c.depth+1, maxNested)
		return nil
	}
	captured := make(map[string]any)
	needsApproval := false
	for pass := range loop.numPasses(c.firstPassOnly) {
		inner := c.newCompiler(c.document, c)
		inner.loopVars = loop.valuesAt(pass)
		inner.firstPassOnly = c.firstPassOnly || pass > 0
		inner.parent = &scopedStep{c, f.Name}
		steps := inner.compileBody(f, body, sig)
		needsApproval = needsApproval || NeedsApproval(steps)
		if pass == 0 && len(c.Reported) == prevProblems && !c.compileAdaptive(f, value, children, steps) {
			c.checkSearch(f, children, numSamples, steps)
		}
		for name := range inner.captured {
			captured[name] = "${" + name + "}"
		}
	}
	if len(captured) > 0 {
		config["around"] = captured
	}
	c.compileBest(f, sig)
	recordFoldMetrics(f.Value, sig)
	if len(c.Reported) > prevProblems || value == nil {
		return nil
	}
	settings := value.(map[string]any)
	children.AtMost = uint32(intOr(settings["at_most"], parallelTrials(children)))
	step := &weirv1.Step{
		Name: f.Name, Operator: OperatorWorkflow, Config: syntax.EncodeJSON(config), Children: children,
		When: when, OutlivesFailure: isHandler, State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1,
	}
	step.NeedsApproval = needsApproval
	c.addAfter(step, f.Value.Get("after"), settings["after"])
	return step
}

// searchOf returns the "search" settings among the checked fields of a step, or nil.
func searchOf(step any) map[string]any {
	settings, _ := step.(map[string]any)
	search, _ := settings["search"].(map[string]any)
	return search
}

// bodyOf returns the location of a step's body; see Children.body.
func (c *compiler) bodyOf(step string) string {
	if c.inlinePath == "" {
		return c.path + "#" + step
	}
	return c.inlinePath + "/" + step
}

// compileBest compiles the "best" field of a loop.
func (c *compiler) compileBest(f syntax.Field, sig *signature) {
	n := f.Value.Get("best")
	if n == nil {
		return
	}
	if !sig.isLoop {
		c.Report(n.At, "'best' applies only to a loop, but this step has no 'each'")
		return
	}
	order, score, _ := strings.Cut(n.Text, " ")
	score = strings.TrimSpace(score)
	function, output := splitScore(score)
	names := strings.Split(output, ".")
	kind, consumed, problem := sig.outputOfOne(names)
	if problem == "" && ((kind != "" && !Number.Accepts(kind) && kind != Any) || consumed < len(names)) {
		problem = fmt.Sprintf("'best' requires a numeric output, but %s is %s", output, operator.WithArticle(kind))
	}
	if function != "" && problem == "" {
		if wanted := curveFunctions[order]; wanted != "" && function != wanted {
			problem = fmt.Sprintf("'best': %s is the worst value of the curve; write 'best: %s %s(%s)'", score, order, wanted, output)
		} else if kind != Any && kind != "" {
			problem = fmt.Sprintf("'best': %s() requires a metric of a command, but %s is an output; write 'best: %s %[2]s'", function, output, order)
		}
	}
	if problem != "" {
		c.Report(n.At, "%s", problem)
		return
	}
	sig.children.Best, sig.children.Score = order, score
	addUsedOutput(sig.children, output)
}

// compileBody compiles the body of a step that consists of child runs, and returns its steps.
func (c *compiler) compileBody(f syntax.Field, body *syntax.Node, sig *signature) (steps []*weirv1.Step) {
	c.inlinePath = c.outer.bodyOf(f.Name)
	switch {
	case sig.steps != nil:
		c.rejectFields(body, "an inline workflow", "steps", "timeout")
		for name := range sig.steps {
			c.checkName(f, name, sig.isLoop)
		}
		steps = c.compileSteps(body.Get("steps"))
	case sig.file != nil:
		c.rejectFields(body, sig.file.File, "operator", "with", "timeout")
		steps = c.compileFile(f, body, sig)
	default:
		steps = c.compileSteps(&syntax.Node{Form: syntax.FormMapping, At: f.At, Size: body.Size, Fields: []syntax.Field{{Name: f.Name, At: f.At, Value: body}}})
	}
	if n := body.Get("timeout"); n != nil && sig.operator == nil {
		if value, ok := c.checker.Check(stepType.SettingNamed("timeout").Type, n, operator.Location{Path: "timeout", At: n.At, Early: true}); ok {
			sig.children.TimeoutMs = syntax.ToUint64(value)
		}
	}
	return steps
}

// rejectFields reports the fields of a body that are not in allowed.
func (c *compiler) rejectFields(body *syntax.Node, owner string, allowed ...string) {
	for _, f := range body.Fields {
		switch {
		case slices.Contains(allowed, f.Name) || strings.HasPrefix(f.Name, operator.FreePrefix):
		case stepType.SettingNamed(f.Name) == nil:
			c.Report(f.At, "unknown field %q%s", f.Name, cmp.Or(stepType.Hints[f.Name], Suggest(f.Name, stepType.Names())))
		case f.Name == "with" || f.Name == "operator":
			c.Report(f.At, "%s cannot have '%s', because 'steps' replaces 'operator' and 'with'", owner, f.Name)
		default:
			c.Report(f.At, "%s cannot have '%s'; set it on the nested steps instead", owner, f.Name)
		}
	}
}

// checkName rejects a nested step whose name would make references ambiguous.
func (c *compiler) checkName(f syntax.Field, name string, isLoop bool) {
	at := f.At
	for _, inner := range f.Value.Get("steps").Fields {
		if inner.Name == name {
			at = inner.At
		}
	}
	for scope := c.outer; scope != nil; scope = scope.outer {
		if _, exists := scope.signatures[name]; exists {
			c.Report(at, "an enclosing workflow also has a step named %s; rename one of them", name)
			return
		}
	}
	if isLoop && (name == "best" || name == "each") {
		c.Report(at, "a step in a loop cannot be named %s, because ${steps.%s.%s} is reserved", name, f.Name, name)
	}
}

// compileFile compiles a workflow file with the inputs that a step passes to it, and returns its steps.
func (c *compiler) compileFile(f syntax.Field, body *syntax.Node, sig *signature) []*weirv1.Step {
	d := sig.file
	if d.root == nil {
		return nil
	}
	inputs := d.declaredInputs()
	with := body.Get("with")
	if with != nil && with.Form != syntax.FormMapping && with.Form != syntax.FormNull {
		c.Report(with.At, "'with' must be a mapping of the inputs of %s, got %s", d.File, with)
		return nil
	}
	// The stored inputs are shared by all child runs, so they keep their references to loop variables.
	shared := c.newCompiler(c.document, c.outer)
	shared.captured = c.captured
	shared.loopVars = make(map[string]operator.Referent)
	for name, variable := range c.loopVars {
		shared.loopVars[name] = operator.Referent{Dynamic: variable.Dynamic}
	}
	values := make(map[string]any)
	names := make([]string, len(inputs))
	for i := range inputs {
		in := &inputs[i]
		names[i] = in.Name
		n := with.Get(in.Name)
		if n == nil {
			c.applyDefault(f, d, in, values)
			continue
		}
		value, ok := c.checker.Check(typeOfInput(in.Kind, in.items), n, operator.Location{Path: "with." + in.Name, At: n.At})
		if !ok || in.Kind == "" {
			in.Kind = "" // This suppresses follow-up problems.
			continue
		}
		values[in.Name], _ = shared.checker.Check(typeOfInput(in.Kind, in.items), n, operator.Location{Path: "with." + in.Name, At: n.At})
		if hasReferences(value) {
			in.deferred = true
		} else {
			in.Value = syntax.EncodeJSON(unescapeAll(value))
		}
	}
	if with != nil {
		for _, field := range with.Fields {
			if !slices.Contains(names, field.Name) {
				c.Report(field.At, "%s has no input %q%s", d.File, field.Name, Suggest(field.Name, names))
			}
		}
	}
	sig.children.With = syntax.EncodeJSON(values)
	sig.children.Body = d.path
	inner := c.session.newCompiler(d, nil)
	inner.inputs = inputs
	inner.depth = c.depth
	inner.firstPassOnly = c.firstPassOnly
	inner.parent = c.parent
	return inner.compileWorkflow().steps
}

// hasReferences reports whether a checked value contains a reference at any level.
func hasReferences(value any) bool {
	switch value := value.(type) {
	case string:
		found, _ := expression.References(value)
		return len(found) > 0
	case []any:
		return slices.ContainsFunc(value, hasReferences)
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(value)), hasReferences)
	}
	return false
}

// applyDefault sets an input that the calling step omits to its default.
func (c *compiler) applyDefault(f syntax.Field, d *document, in *Input, values map[string]any) {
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
		c.Report(syntax.LocateSetting(f.Value, "with", f.At), "input %s of %s has no default; set it under 'with'", in.Name, d.File)
		in.Kind = ""
		return
	}
	values[in.Name], _ = c.literal(in.node(f.At)) // literal escapes the strings in the value.
}
