package workflow

import (
	"fmt"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// resolveReference resolves a reference and records the dependency. It reports a target that does not exist.
func (c *compiler) resolveReference(path []string, at syntax.Span) (operator.Referent, bool) {
	name := strings.Join(path, ".")
	if encoded, ok := c.known[name]; ok {
		c.capture(c.outermost(), name)
		if variable, scope := c.loopVariable(name); path[0] == "each" && scope != nil {
			return variable, true // A loop within the child run hides the variable of the loop that started the run.
		}
		value, err := syntax.DecodeJSON(encoded)
		if err != nil {
			c.Report(at, "%s is not JSON: %v", name, err)
			return operator.Referent{}, false
		}
		return operator.Referent{Value: syntax.NodeOf(value, at), FromStep: path[0] == "steps"}, true
	}
	switch path[0] {
	case "inputs":
		in := c.input(path[1], at)
		if in == nil {
			return operator.Referent{}, false
		}
		if c.outer != nil {
			c.capture(c.outermost(), name) // This makes the dependency visible to Changed.
		}
		if in.deferred {
			return operator.Referent{Kind: in.Kind}, true
		}
		if in.Kind == List { // The input's items are checked against the setting, like the items of a literal list.
			return operator.Referent{Value: in.node(at)}, true
		}
		return operator.Referent{Kind: in.Kind, Value: in.node(at)}, true
	case "each":
		return c.referToEach(name, at)
	case "failure", "run":
		return c.referToRun(name, at)
	}
	return c.referToStep(path, at)
}

// input returns a declared input, or nil if it does not exist or has no value.
func (c *compiler) input(name string, at syntax.Span) *Input {
	names := make([]string, len(c.inputs))
	for i := range c.inputs {
		if c.inputs[i].Name == name {
			if c.inputs[i].Value == "" && !c.inputs[i].deferred {
				return nil // The problem was reported at the declaration.
			}
			return &c.inputs[i]
		}
		names[i] = c.inputs[i].Name
	}
	c.Report(at, "the workflow has no input %q%s", name, Suggest(name, names))
	return nil
}

// loopVariable returns a variable such as "each.rate", and the body of the innermost loop that defines it or whose items
// may have such a field. body is nil if there is none.
func (c *compiler) loopVariable(name string) (variable operator.Referent, body *compiler) {
	for scope := c; scope != nil; scope = scope.outer {
		if found, ok := scope.loopVars[name]; ok || scope.loopVars["each"].Dynamic {
			return found, scope
		}
	}
	return operator.Referent{}, nil
}

// referToEach resolves a variable of an enclosing loop.
func (c *compiler) referToEach(name string, at syntax.Span) (operator.Referent, bool) {
	if variable, body := c.loopVariable(name); body != nil {
		c.capture(body, name)
		return variable, true
	}
	names := c.loopVariableNames()
	switch {
	case c.controlled != nil && (len(names) == 0 || c.controlled.defines(name)):
		c.Report(at, "${%s} has no value here, because this field applies to the whole loop; "+
			"to skip single items, nest the step under 'steps' and put 'when' on the nested step", name)
	case len(names) == 0:
		c.Report(at, "${%s} is used outside a loop; add a loop to the step, such as 'each: {lr: [0.01, 0.1]}'", name)
	default:
		c.Report(at, "the loop does not define ${%s}%s", name, Suggest(name, names))
	}
	return operator.Referent{}, false
}

// loopVariableNames returns the variables of all enclosing loops, including those outside an existing child run.
func (c *compiler) loopVariableNames() (names []string) {
	for scope := c; scope != nil; scope = scope.outer {
		names = append(names, sortedKeys(scope.loopVars)...)
	}
	for _, name := range sortedKeys(c.known) {
		if name == "each" || strings.HasPrefix(name, "each.") {
			names = append(names, name)
		}
	}
	return names
}

func (c *compiler) outermost() *compiler {
	for c.outer != nil {
		c = c.outer
	}
	return c
}

// capture records a value as captured by every workflow from c up to, but excluding, its owner.
func (c *compiler) capture(owner *compiler, name string) {
	for scope := c; scope != owner; scope = scope.outer {
		scope.captured[name] = true
	}
}

// referToStep resolves an output of a step in this workflow or an enclosing one.
func (c *compiler) referToStep(path []string, at syntax.Span) (operator.Referent, bool) {
	var names []string
	owner := c
	for ; owner != nil; owner = owner.outer {
		if _, declared := owner.signatures[path[1]]; declared {
			break
		}
		names = append(names, sortedKeys(owner.signatures)...)
	}
	if owner == nil {
		c.Report(at, "there is no step %q%s", path[1], Suggest(path[1], names))
		return operator.Referent{}, false
	}
	if _, recorded := owner.deps[path[1]]; !recorded && owner.deps != nil {
		owner.deps[path[1]] = at
	}
	sig := owner.signatures[path[1]]
	kind, consumed, problem := sig.output(path[2:])
	if problem != "" && owner.inHandler && len(path) == 3 && path[2] == reasonOutput {
		c.capture(owner, strings.Join(path, "."))
		return operator.Referent{Kind: Text, FromStep: true, SameRun: owner == c}, true
	}
	if problem == "" && kind != "" && consumed < len(path)-2 && !sig.selectsOpenPart(path[2:]) {
		problem = fmt.Sprintf("%s is %s and has no fields", strings.Join(path[:2+consumed], "."), operator.WithArticle(kind))
	}
	if problem != "" || kind == "" { // An unknown operator has already been reported.
		if problem != "" {
			c.Report(at, "%s", problem)
		}
		return operator.Referent{}, false
	}
	if sig != nil && sig.hasChildRuns() {
		if owner.usedOutputs[path[1]] == nil {
			owner.usedOutputs[path[1]] = new(weirv1.Children)
		}
		addUsedOutput(owner.usedOutputs[path[1]], strings.Join(path[2:], "."))
	}
	c.capture(owner, strings.Join(path, "."))
	return operator.Referent{Kind: kind, FromStep: true, SameRun: owner == c}, true
}

// pathLength returns how many leading names of path identify a value. The rest select fields within it.
func (c *compiler) pathLength(path []string) int {
	if path[0] == "each" && len(path) > 1 {
		name := "each." + path[1]
		if _, body := c.loopVariable(name); body != nil || c.known[name] != "" {
			return 2
		}
	}
	for n := range path {
		if _, ok := c.known[strings.Join(path[:n+1], ".")]; ok {
			return n + 1
		}
	}
	if path[0] != "steps" {
		return len(path)
	}
	for scope := c; scope != nil; scope = scope.outer {
		if sig, declared := scope.signatures[path[1]]; declared {
			_, used, _ := sig.output(path[2:])
			return 2 + max(used, 1)
		}
	}
	return min(len(path), 3)
}
