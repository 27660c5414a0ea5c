package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// A rollback rejects its version for the deployment (V20), and a deploy step is checked against that, against the logical
// time of the deployment (V16) and against the evaluations of its run (V21).

// registered returns the version of the registry that a deployment serves, or nil for a checkpoint.
func (m *Machine) registered(served *weirv1.ServedVersion) *weirv1.ModelVersion {
	if served.GetPoint() != "" {
		return nil
	}
	return m.versionsOfModel(served.GetModel()).Get(served.GetVersion())
}

// rollBackVersion calls rollBack, which takes a version out of a deployment, and then rejects that version.
func (c change) rollBackVersion(d *weirv1.Deployment, served *weirv1.ServedVersion, data weirv1.DataChoice, rollBack func() error) error {
	version := c.registered(served)
	if version == nil || !c.Has(rules.Chains) {
		return rollBack()
	}
	aliases := c.aliases(access.KindModel, version.Model, version.Version)
	if err := rollBack(); err != nil {
		return err
	}
	rejection := chain.RejectionBy(version, d.Name)
	if rejection == nil {
		rejection = &weirv1.VersionRejection{Deployment: d.Name}
		version.Rejections = append(version.Rejections, rejection)
	}
	rejection.Data = data
	if c.Owner(access.Object{Kind: access.KindModel, Name: version.Model}, nil).Team != access.TeamName(d.Team) {
		return nil // The aliases belong to the team that shares the model.
	}
	for _, alias := range aliases {
		_, wasSetByRun := version.Displaced[alias]
		if c.Alias(access.KindModel, version.Model, alias) == version.Version && wasSetByRun {
			c.pointAlias(access.KindModel, version.Model, alias, c.versionsOfModel(version.Model).Returning(version, alias))
		}
		if c.Alias(access.KindModel, version.Model, alias) != version.Version {
			rejection.Aliases = append(rejection.Aliases, alias)
		}
	}
	return nil
}

// rejectionsBy returns the rejections of a deployment, oldest first within each model.
func (m *Machine) rejectionsBy(deployment string) (found []*weirv1.VersionRejection) {
	for _, version := range m.state.Models {
		if rejection := chain.RejectionBy(version, deployment); rejection != nil {
			found = append(found, rejection)
		}
	}
	return found
}

// chooseData decides about the records of the rejected versions that await a decision, or else of the latest one.
func (c change) chooseData(d *weirv1.Deployment, data weirv1.DataChoice) error {
	if data != weirv1.DataChoice_DATA_CHOICE_KEEP && data != weirv1.DataChoice_DATA_CHOICE_DROP {
		return fmt.Errorf("%w: data must be keep or drop", rules.ErrInvalid)
	}
	rejections := c.rejectionsBy(d.Name)
	if len(rejections) == 0 {
		return fmt.Errorf("%w: deployment %s has not rolled back a registered version", rules.ErrInvalid, d.Name)
	}
	for i, rejection := range rejections {
		if rejection.Data == weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED || i == len(rejections)-1 {
			rejection.Data = data
		}
	}
	return nil
}

// forgetRejections removes the rejections of a deployment that is being deleted.
func (c change) forgetRejections(d *weirv1.Deployment) {
	for _, version := range c.versionsOfModel(d.Model) {
		version.Rejections = slices.DeleteFunc(version.Rejections, func(r *weirv1.VersionRejection) bool { return r.Deployment == d.Name })
	}
}

// deploymentName returns the state of a deployment, which may be nil, as a name of a model's versions. The candidate of a
// rollout counts as its version.
func (m *Machine) deploymentName(d *weirv1.Deployment, model string) chain.Name {
	name := chain.Name{Title: "the deployment " + d.GetName(), MovedAt: d.GetMovedAt()}
	if d == nil {
		return name
	}
	served := deploy.DesiredVersion(d)
	if d.Trial != nil {
		served = d.Trial.Version
	}
	if served.GetModel() == model {
		name.Version = m.registered(served)
	}
	return name
}

// recordDeploy notes the logical time of an accepted deploy. Deploying a rejected version undoes its rejection, and
// deploying a descendant keeps its records.
func (c change) recordDeploy(d *weirv1.Deployment, req *deployRequest) {
	target := c.registered(req.version())
	if target == nil || !c.Has(rules.Chains) {
		return
	}
	versions := c.versionsOfModel(target.Model)
	if req.run != nil {
		d.MovedAt = c.moverOf(req.run).TimeAfter(versions, c.deploymentName(d, target.Model), target)
	} else {
		d.MovedAt = chain.TimeOfCommand(c.now)
	}
	if undone := chain.RejectionBy(target, d.Name); undone != nil {
		for _, alias := range undone.Aliases {
			if c.Alias(access.KindModel, target.Model, alias) < target.Version { // No later run has moved it.
				c.pointAlias(access.KindModel, target.Model, alias, target.Version)
			}
		}
		target.Rejections = slices.DeleteFunc(target.Rejections, func(r *weirv1.VersionRejection) bool { return r == undone })
	}
	for _, v := range versions {
		if rejection := chain.RejectionBy(v, d.Name); rejection != nil && versions.Inherits(target, v) {
			rejection.Data = weirv1.DataChoice_DATA_CHOICE_KEEP
		}
	}
}

// checkFollowed returns why a deployment that follows an alias must skip a version, or "". An alias names a rejected
// version only if a user has moved it there.
func (m *Machine) checkFollowed(req *deployRequest) string {
	target := m.registered(req.version())
	if target == nil || chain.RejectionBy(target, req.name()) != nil {
		return ""
	}
	if err := m.versionsOfModel(target.Model).CheckRejections(req.name(), target); err != nil {
		return err.Error()
	}
	return ""
}

// replacement is a queued deploy step that would replace a serving version by a registered one.
type replacement struct {
	request    deployRequest
	deployment *weirv1.Deployment
	target     *weirv1.ModelVersion
}

// replacementOf returns what a queued deploy step would replace, or nil if it replaces nothing.
func (m *Machine) replacementOf(run *weirv1.Run, step *weirv1.Step) *replacement {
	if _, err := deploy.ConfigOf(step); err != nil || !m.Has(rules.Chains) {
		return nil
	}
	r := &replacement{request: stepRequest(run, step)}
	r.target = m.registered(r.request.version())
	if o := m.deploymentRecord(r.request.name()); o != nil {
		r.deployment = o.deployment
	}
	if r.target == nil || r.deployment.GetVersion() == 0 || access.TeamName(r.deployment.Team) != access.TeamName(run.Team) {
		return nil
	}
	if m.deploymentName(r.deployment, r.target.Model).Version == r.target {
		return nil
	}
	return r
}

// evaluations returns the steps of a run that evaluate the target, or the model of which it is a refit. It returns none if
// their results do not matter.
func (r *replacement) evaluations() (steps []*weirv1.Step) {
	if config := r.request.config; config.BelowBaseline || config.Shadow > 0 || r.deployment.Digest == r.target.Digest {
		return nil
	}
	digests := []string{r.target.Digest}
	if export := proc.FindStep(r.request.run, r.target.Step); export != nil && r.target.RunId == r.request.run.Id {
		var refitOf string
		if json.Unmarshal([]byte(export.Outputs["refit_of"]), &refitOf) == nil {
			digests = append(digests, refitOf)
		}
	}
	isTarget := func(output string) bool { return slices.Contains(digests, strings.Trim(output, `"`)) }
	hasMadeTarget := func(name string) bool {
		return name == r.target.Step || isTarget(proc.FindStep(r.request.run, name).GetOutputs()["digest"])
	}
	for _, step := range r.request.run.Steps {
		// A large model is a stored object in the settings, so only the result of a step shows which one it has evaluated.
		evaluatesTarget := isTarget(step.Outputs["model_digest"]) || (proc.IsActive(step) && slices.ContainsFunc(step.Needs, hasMadeTarget))
		if traits := workflow.TraitsOf(step.Operator); traits.Scores && !traits.Compares && evaluatesTarget {
			steps = append(steps, step)
		}
	}
	return steps
}

// awaitsEvaluation reports whether a queued deploy step waits for its run to finish evaluating the version.
func (m *Machine) awaitsEvaluation(run *weirv1.Run, step *weirv1.Step) bool {
	r := m.replacementOf(run, step)
	return r != nil && slices.ContainsFunc(r.evaluations(), proc.IsActive)
}

// checkBaseline returns an error if the target has lost to a constant prediction in some evaluation, and won in none.
func (r *replacement) checkBaseline() error {
	var lost *weirv1.Step
	for _, step := range r.evaluations() {
		switch step.Outputs["beats_baseline"] {
		case "true":
			return nil
		case "false":
			lost = step
		}
	}
	if lost == nil {
		return nil
	}
	return fmt.Errorf("step %s has found %s@%d no better than a constant prediction, so version %d keeps serving; "+
		"check its data, or set 'below_baseline: true' to deploy it anyway", lost.Name, r.target.Model, r.target.Version, r.deployment.Version)
}

// refuseDeploy skips or fails a queued deploy step that must not replace the serving version, and reports whether it did.
func (c change) refuseDeploy(run *weirv1.Run, step *weirv1.Step) bool {
	r := c.replacementOf(run, step)
	if r == nil {
		return false
	}
	mover, versions := c.moverOf(run), c.versionsOfModel(r.target.Model)
	var blocked error
	if err := mover.Check(versions, c.deploymentName(r.deployment, r.target.Model), r.target); err != nil {
		blocked = &blockedMove{cause: err, isExpected: mover.IsLate(), remedy: lateRemedy(mover.Run)}
	} else if err := versions.CheckRejections(r.deployment.Name, r.target); err != nil && !mover.HasNumber(r.target) {
		blocked = err
		if chain.RejectionBy(r.target, r.deployment.Name) != nil && mover.IsLate() {
			blocked = &blockedMove{cause: err, isExpected: true}
		}
	} else {
		blocked = r.checkBaseline()
	}
	if blocked == nil {
		return false
	}
	if move, ok := errors.AsType[*blockedMove](blocked); ok && move.isExpected && workflow.SkipStep(step, move.cause.Error(), c.now) == nil {
		workflow.Proceed(run, c.now)
		return true
	}
	c.failDeploy(run, step, blocked.Error())
	return true
}
