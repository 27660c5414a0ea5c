package workflow

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// publication is a name that a step may move. An empty model stands for any model.
type publication struct {
	model, alias string
	// step is the top-level step that moves the name, itself or in a child run.
	step string
}

func (p publication) moves(name Name) bool {
	return (p.model == "" || p.model == name.Base) && p.alias == name.Version
}

// chainNames collects what the steps of a workflow, at any depth, do with the names of models.
type chainNames struct {
	// continued holds the names from which warm starts continue, without those that have a number.
	continued   []Name
	published   []publication
	deployments []string
	hasStream   bool
}

// recordName notes a name that a step's setting has resolved.
func (n *chainNames) recordName(setting string, name Name) {
	name.OrNone = false
	if setting == "from" && name.Number() == 0 && !slices.Contains(n.continued, name) {
		n.continued = append(n.continued, name)
	}
}

// recordStep notes the names that a compiled step moves.
func (c *compiler) recordStep(step *weirv1.Step, config map[string]any) {
	top := scopedStep{c, step.Name}
	for top.scope.parent != nil {
		top = *top.scope.parent
	}
	name, _ := config["name"].(string)
	alias, _ := config["alias"].(string)
	publish := func(model, alias string) {
		if p := (publication{model, alias, top.name}); alias != "" && !slices.Contains(c.chain.published, p) {
			c.chain.published = append(c.chain.published, p)
		}
	}
	switch traits := TraitsOf(step.Operator); {
	case traits.Exports:
		publish(name, Latest)
		publish(name, alias)
	case traits.MovesAlias && config["model"] != nil:
		publish("", alias)
	case traits.Deploys && !slices.Contains(c.chain.deployments, name):
		c.chain.deployments = append(c.chain.deployments, name)
	case follows(step):
		c.chain.hasStream = true
	}
}

// Turns returns the turns that a run of the workflow takes: one for each name that it continues and publishes to. names are
// the run's resolved names. A stream takes none, because it need not end.
func (w *Workflow) Turns(names []*weirv1.NameUse) (turns []*weirv1.Turn) {
	if w.chain.hasStream {
		return nil
	}
	for _, name := range w.chain.continued {
		if !w.Publishes(Name{Base: name.Base, Version: Latest}) { // No step exports the model.
			continue
		}
		turn := &weirv1.Turn{Model: name.Base, Alias: name.Version}
		for _, p := range w.chain.published {
			if p.moves(name) && !slices.Contains(turn.Steps, p.step) {
				turn.Steps = append(turn.Steps, p.step)
			}
		}
		if i := slices.IndexFunc(names, func(use *weirv1.NameUse) bool { return IsNameOfTurn(use, turn) }); i >= 0 && len(turn.Steps) > 0 {
			turn.Version = names[i].Version
			turns = append(turns, turn)
		}
	}
	return turns
}

// IsNameOfTurn reports whether a run's use of a name refers to the name of a turn.
func IsNameOfTurn(use *weirv1.NameUse, turn *weirv1.Turn) bool {
	name, _ := ParseName(use.Written)
	return use.Kind == "model" && name.Base == turn.Model && name.Version == turn.Alias
}

// Deployments returns the value of Run.deploys_to.
func (w *Workflow) Deployments() []string { return w.chain.deployments }

// Publishes reports whether a step of the workflow may move a name.
func (w *Workflow) Publishes(name Name) bool {
	return slices.ContainsFunc(w.chain.published, func(p publication) bool { return p.moves(name) })
}

// StartTurn lets a run that has waited for its turns proceed. The steps in changed and their dependents are replaced by those
// in submitted. The caller must call Proceed afterward.
func StartTurn(run *weirv1.Run, submitted []*weirv1.Step, changed []string) error {
	if !run.AwaitsTurn || RunEnded(run.State) {
		return fmt.Errorf("run %d is not waiting for its turn", run.Number)
	}
	steps, _, err := resetSteps(run, submitted, withApprovals(run.Steps, changed), nil)
	if err != nil {
		return err
	}
	for i, step := range steps {
		if step.Attempt == 0 { // What the submission has added to the step still applies.
			step.Faults = run.Steps[i].Faults
			step.Reuse = step.Reuse && run.Steps[i].Reuse
		}
	}
	run.Steps, run.AwaitsTurn = steps, false
	return nil
}
