package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// A failure handler is a step whose condition has "failed" or "always". It can read why other steps did not succeed.

// reasonOutput is the name under which a failure handler reads the reason of a step.
const reasonOutput = "reason"

// isHandler reports whether a step of a spec is a failure handler.
func (c *compiler) isHandler(step *syntax.Node) bool {
	when := step.Get("when").StringValue()
	if when == "" {
		return false
	}
	_, isHandler, _ := expression.ConditionReferences(when, c.pathLength) // compileCondition reports the error.
	return isHandler
}

// referToRun resolves a reference such as ${run.id} or ${failure.step}. In a loop or an inline workflow, the value comes
// from the enclosing run.
func (c *compiler) referToRun(name string, at syntax.Span) (operator.Referent, bool) {
	owner := c.outermost()
	if strings.HasPrefix(name, "failure.") {
		for owner = c; owner != nil && !owner.inHandler; {
			owner = owner.outer
		}
	}
	if owner == nil {
		c.Report(at, "${%s} is available only in a failure handler; add 'when: failed' or 'when: always' to the step", name)
		return operator.Referent{}, false
	}
	c.capture(owner, name)
	kind := Text
	switch name {
	case "run.number":
		kind = Integer
	case timetable.BackfillReference:
		kind = Boolean
	}
	return operator.Referent{Kind: kind, FromStep: true, SameRun: owner == c}, true
}

// runValue returns the value of a reference such as ${run.id} or ${failure.step}, as JSON.
func (p *planner) runValue(name string) string {
	switch name {
	case "run.number":
		return syntax.EncodeJSON(p.run.Number)
	case "run.id":
		return syntax.EncodeJSON(p.run.Id)
	}
	step, reason := p.failure()
	if name == "failure.step" {
		return syntax.EncodeJSON(step)
	}
	return syntax.EncodeJSON(reason)
}

// failure returns the failure that the handler being started responds to. This is the failure of one of its dependencies,
// or else the failure that cancelled them. step is empty if the run as a whole has failed, and both results are empty if
// nothing has failed.
func (p *planner) failure() (step, reason string) {
	var candidates []string
	if first := p.run.Failure.GetStep(); slices.Contains(p.handler.GetNeeds(), first) {
		candidates = append(candidates, first)
	}
	candidates = append(append(candidates, p.handler.GetNeeds()...), p.run.Failure.GetStep())
	for _, s := range p.run.Steps {
		candidates = append(candidates, s.Name)
	}
	for _, name := range candidates {
		if i := p.index(name); i >= 0 && p.states[i] == weirv1.StepState_STEP_STATE_FAILED {
			return name, p.reason(i)
		}
	}
	if p.timedOut() {
		return "", runTimeoutReason(p.run)
	}
	return "", p.run.StartError
}

// reason returns why a step has ended without success, which may follow from an action that is not applied yet.
func (p *planner) reason(i int) string {
	for _, a := range slices.Backward(p.actions) {
		if a.Step == p.run.Steps[i].Name {
			return a.Reason
		}
	}
	return p.run.Steps[i].Reason
}

// reasonOf returns ${steps.NAME.reason} for a failure handler, as JSON. It is empty for a step that has succeeded, unless
// that step has an output of this name; then ok is false.
func (p *planner) reasonOf(i int) (value string, ok bool) {
	step := p.run.Steps[i]
	if p.states[i] != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return syntax.EncodeJSON(p.reason(i)), true
	}
	hasOwn := func(child *weirv1.Child) bool { return child.Outputs[reasonOutput] != "" }
	return `""`, step.Outputs[reasonOutput] == "" && !slices.ContainsFunc(step.GetChildren().GetList(), hasOwn)
}

// UnreachableHandlers returns a problem for each step with "when: failed" that can never run: it reads an output that
// exists only if all the steps that it waits for have succeeded.
func (w *Workflow) UnreachableHandlers() Problems {
	p := syntax.NewReporter(w.document.File, w.document.Source)
	byName := make(map[string]*weirv1.Step, len(w.steps))
	for _, step := range w.steps {
		byName[step.Name] = step
	}
	for _, handler := range w.steps {
		if strings.TrimSpace(handler.When) != expression.KeywordFailed {
			continue
		}
		cannotFail := make(map[string]bool) // steps that cannot have failed if the handler's references resolve
		var mark func(name string)
		mark = func(name string) {
			if step := byName[name]; step != nil && !cannotFail[name] {
				cannotFail[name] = true
				if !step.OutlivesFailure {
					for _, dep := range step.Needs {
						mark(dep)
					}
				}
			}
		}
		example := ""
		found, _ := expression.References(handler.Config) // Compile has checked them.
		for _, r := range found {
			if r.Path[0] == "steps" && !slices.Equal(r.Path[2:], []string{reasonOutput}) {
				mark(r.Path[1])
				example = r.String()
			}
		}
		if example != "" && !slices.ContainsFunc(handler.Needs, func(name string) bool { return !cannotFail[name] }) {
			root := w.document.root
			p.Report(syntax.LocateSetting(root, "steps."+handler.Name+".when", root.At), "step %s can never run: %s does not exist after a "+
				"failure; read ${failure.step} and ${failure.reason} instead", handler.Name, example)
		}
	}
	problems, _ := p.Err().(Problems)
	return problems
}
