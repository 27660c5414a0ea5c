package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// A failure handler is a step whose condition has "failed" or "always". It can read why other steps did not succeed.

// reasonOutput is the name under which a failure handler reads the reason of a step.
const reasonOutput = "reason"

// isHandler reports whether a step of a spec is a failure handler.
func (c *compiler) isHandler(step *node) bool {
	when := step.get("when").stringValue()
	if when == "" {
		return false
	}
	_, isHandler, _ := conditionReferences(when, c.pathLength) // compileCondition reports the error.
	return isHandler
}

// referToRun resolves a reference such as ${run.id} or ${failure.step}. In a loop or an inline workflow, the value is
// that of the enclosing run.
func (c *compiler) referToRun(name string, at span) (referent, bool) {
	owner := c.outermost()
	if strings.HasPrefix(name, "failure.") {
		for owner = c; owner != nil && !owner.inHandler; {
			owner = owner.outer
		}
	}
	if owner == nil {
		c.report(at, "${%s} is available only in a failure handler; add 'when: failed' or 'when: always' to the step", name)
		return referent{}, false
	}
	c.minEdition = max(c.minEdition, edition.FailureValues)
	c.capture(owner, name)
	kind := Text
	if name == "run.number" {
		kind = Integer
	}
	return referent{kind: kind, fromStep: true, sameRun: owner == c}, true
}

// runValue returns the value of a reference such as ${run.id} or ${failure.step}, as JSON.
func (o *planner) runValue(name string) string {
	switch name {
	case "run.number":
		return encodeJSON(o.run.Number)
	case "run.id":
		return encodeJSON(o.run.Id)
	}
	step, reason := o.failure()
	if name == "failure.step" {
		return encodeJSON(step)
	}
	return encodeJSON(reason)
}

// failure returns the failure that the handler being started responds to: that of one of its dependencies, or else the
// one that cancelled them. step is empty if the run as a whole has failed, and both results are empty if nothing has.
func (o *planner) failure() (step, reason string) {
	var candidates []string
	if first := o.run.Failure.GetStep(); slices.Contains(o.handler.GetNeeds(), first) {
		candidates = append(candidates, first)
	}
	candidates = append(append(candidates, o.handler.GetNeeds()...), o.run.Failure.GetStep())
	for _, s := range o.run.Steps {
		candidates = append(candidates, s.Name)
	}
	for _, name := range candidates {
		if i := o.index(name); i >= 0 && o.states[i] == weirv1.StepState_STEP_STATE_FAILED {
			return name, o.reason(i)
		}
	}
	if o.timedOut() {
		return "", runTimeoutReason(o.run)
	}
	return "", o.run.StartError
}

// reason returns why a step has ended without success, which may follow from an action that is not applied yet.
func (o *planner) reason(i int) string {
	for _, a := range slices.Backward(o.actions) {
		if a.Step == o.run.Steps[i].Name {
			return a.Reason
		}
	}
	return o.run.Steps[i].Reason
}

// reasonOf returns ${steps.NAME.reason} for a failure handler, as JSON. It is empty for a step that has succeeded, unless
// that step has an output of this name; then ok is false.
func (o *planner) reasonOf(i int) (value string, ok bool) {
	step := o.run.Steps[i]
	if o.states[i] != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return encodeJSON(o.reason(i)), true
	}
	hasOwn := func(child *weirv1.Child) bool { return child.Outputs[reasonOutput] != "" }
	return `""`, step.Outputs[reasonOutput] == "" && !slices.ContainsFunc(step.GetChildren().GetList(), hasOwn)
}

// UnreachableHandlers returns a problem for each step with "when: failed" that can never run: it reads an output that
// exists only if all the steps that it waits for have succeeded. Compile accepts such steps, as earlier releases did.
func (w *Workflow) UnreachableHandlers() Problems {
	p := newReporter(w.document.file, w.document.source)
	w.checkHandlers(p)
	found, _ := p.err().(Problems)
	return found
}

func (w *Workflow) checkHandlers(p *reporter) {
	byName := make(map[string]*weirv1.Step, len(w.steps))
	for _, step := range w.steps {
		byName[step.Name] = step
	}
	for _, handler := range w.steps {
		if strings.TrimSpace(handler.When) != keywordFailed {
			continue
		}
		unfailed := make(map[string]bool) // steps that cannot have failed if the handler's references resolve
		var mark func(name string)
		mark = func(name string) {
			if step := byName[name]; step != nil && !unfailed[name] {
				if unfailed[name] = true; !step.OutlivesFailure {
					for _, needed := range step.Needs {
						mark(needed)
					}
				}
			}
		}
		example := ""
		found, _ := references(handler.Config) // Compile has checked them.
		for _, r := range found {
			if r.path[0] == "steps" && !slices.Equal(r.path[2:], []string{reasonOutput}) {
				mark(r.path[1])
				example = r.String()
			}
		}
		if example != "" && !slices.ContainsFunc(handler.Needs, func(name string) bool { return !unfailed[name] }) {
			root := w.document.root
			p.report(locateSetting(root, "steps."+handler.Name+".when", root.at), "step %s can never run: %s does not exist after a "+
				"failure; read ${failure.step} and ${failure.reason} instead", handler.Name, example)
		}
	}
}
