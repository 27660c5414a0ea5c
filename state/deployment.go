package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// registerModel adds an exported model to the registry, and writes its version number into the step's outputs.
func (c change) registerModel(run *weirv1.Run, step *weirv1.Step, outputs map[string]string) error {
	var exported model.Exported
	if err := json.Unmarshal([]byte(outputs["model"]), &exported); err != nil || exported.Name == "" {
		return fmt.Errorf("%w: output model of step %s is no exported model: %w", rules.ErrInvalid, step.Name, err)
	}
	exported.Version = 1
	if versions := c.lookup.models[exported.Name]; len(versions) > 0 {
		exported.Version = versions[len(versions)-1].Version + 1
	}
	team, err := c.teamForNewObject(access.KindModel, exported.Name, run)
	if err != nil {
		return err
	}
	if version := c.reexportedVersion(step, exported); version != nil {
		return c.aliasVersion(run, step, version, outputs)
	}
	if c.Has(rules.Chains) {
		version, err := c.publishExport(run, step, exported, team)
		if err != nil {
			return err
		}
		return outputVersion(version, outputs)
	}
	exported.Source, exported.Parent = "", "" // Coordinators of an earlier release drop them.
	if c.Has(rules.Names) {
		if exported.Version, err = c.allocateVersion(access.KindModel, exported.Name, team, exported.Version-1); err != nil {
			return err
		}
	}
	encoded, err := json.Marshal(exported)
	if err != nil {
		return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	outputs["model"] = string(encoded)
	version := &weirv1.ModelVersion{
		Model: exported.Name, Version: exported.Version, Prefix: exported.Prefix, Digest: exported.Digest,
		RunId: run.Id, Step: step.Name, CreatedAt: c.timestamp(), Runtime: exported.Runtime,
	}
	c.addModel(version)
	if c.Has(rules.Names) {
		c.publishModel(run, step, version)
	}
	return nil
}

// reexportedVersion returns the registered version to which an export step only adds an alias, or nil. See
// rules.AliasExport.
func (c change) reexportedVersion(step *weirv1.Step, exported model.Exported) *weirv1.ModelVersion {
	aliased, ok := workflow.AliasedVersion(step.Config)
	if !ok || !c.Has(rules.AliasExport) || aliased.Name != exported.Name || aliased.Digest != exported.Digest {
		return nil
	}
	if version := c.ModelVersion(aliased.Name, aliased.Version); version.GetPrefix() == aliased.Prefix {
		return version
	}
	return nil // The version was removed in the meantime.
}

// aliasVersion moves the alias of an export step to a registered version, which becomes the step's output.
func (c change) aliasVersion(run *weirv1.Run, step *weirv1.Step, v *weirv1.ModelVersion, outputs map[string]string) error {
	var config workflow.ExportConfig
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil {
		return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	if blocked := c.moveAliasOfRun(run, config.Alias, v); blocked != nil && !blocked.isExpected {
		return blocked
	} else if blocked != nil {
		c.addWarning(run, step, fmt.Sprintf("the alias was not moved: %v", blocked.cause))
	}
	return outputVersion(v, outputs)
}

// outputVersion makes a registered version the model among the outputs of an export step.
func outputVersion(v *weirv1.ModelVersion, outputs map[string]string) error {
	encoded, err := json.Marshal(ExportedOf(v))
	outputs["model"] = string(encoded)
	return err
}

// startDeployments starts the queued deploy steps of a run that need no check. A deploy step has no processes; they
// belong to the deployment, which outlives the run.
func (c change) startDeployments(run *weirv1.Run) {
	for started := true; started; {
		started = false
		for _, step := range run.Steps {
			if !deploy.IsQueued(step) || c.awaitsEvaluation(run, step) {
				continue
			}
			if c.refuseDeploy(run, step) {
				started = true
				continue
			}
			if c.Has(rules.Rollouts) && c.needsCheck(run, step) {
				continue
			}
			started = true
			if c.Has(rules.Rollouts) {
				c.startDeploy(run, step, stepRequest(run, step))
				continue
			}
			deployment, err := c.deploy(run, step)
			if err == nil {
				err = workflow.StartStep(run, step.Name, c.now)
			}
			if err != nil {
				c.failDeploy(run, step, err.Error())
				continue
			}
			c.finishDeploy(run, step, deployment)
		}
	}
}

// deploy creates or updates the deployment of a step, and saves its previous record for rollback. It is used only
// before rules.Rollouts.
func (c change) deploy(run *weirv1.Run, step *weirv1.Step) (*weirv1.Deployment, error) {
	config, err := deploy.ConfigOf(step)
	if err != nil && config.Model.Version == 0 && c.Has(rules.NewValues) {
		return nil, errors.New("the model has no version, which answers would name: let a step export it first")
	}
	if err != nil {
		return nil, fmt.Errorf("settings: %w", err)
	}
	deployment := c.deployment(config.Name)
	if deployment == nil {
		deployment = &weirv1.Deployment{Name: config.Name, CreatedAt: c.timestamp()}
		c.addDeployment(deployment)
	} else if c.deployingStep(deployment) == nil {
		previous := proto.CloneOf(deployment)
		previous.Tasks, previous.ReadyVersions = nil, nil
		c.state.PreviousDeployments = append(c.state.PreviousDeployments, previous)
	}
	if deployment.Model != config.Model.Name {
		clear(deployment.ReadyVersions) // The version numbers refer to another model.
	}
	superseded := c.run(deployment.RunId)
	supersededStep := c.deployingStep(deployment)
	deployment.Model, deployment.Version, deployment.Prefix = config.Model.Name, config.Model.Version, config.Model.Prefix
	if c.Has(rules.ServedDigest) {
		deployment.Digest = config.Model.Digest
	}
	deployment.Replicas = uint32(max(config.Replicas.Least, 1))
	deployment.RunId = run.Id
	deployment.Resources = proto.CloneOf(deploy.DefaultReplicaResources)
	if len(step.Groups) > 0 && step.Groups[0].Resources != nil {
		deployment.Resources = proto.CloneOf(step.Groups[0].Resources)
	}
	deployment.UpdatedAt = c.timestamp()
	deploy.SetReplicas(deployment, deployment.Tasks)
	if supersededStep == nil {
		return deployment, nil
	}
	message := fmt.Sprintf("step %s of run %d deploys to %s too", step.Name, run.Number, deployment.Name)
	if superseded == run {
		c.failDeploy(run, supersededStep, message)
		return deployment, nil
	}
	return deployment, c.update(superseded, func() error { c.failDeploy(superseded, supersededStep, message); return nil })
}

// failDeploy fails a deploy step permanently and advances its run. A retry would meet the same model and the same
// nodes.
func (c change) failDeploy(run *weirv1.Run, step *weirv1.Step, message string) {
	if c.failPermanently(run, step, message) == nil {
		workflow.Proceed(run, c.now)
	}
}

// finishDeploy finishes a deploy step once every replica serves the desired version.
func (c change) finishDeploy(run *weirv1.Run, step *weirv1.Step, deployment *weirv1.Deployment) {
	if len(deployment.Tasks) != int(deployment.Replicas) || len(deployment.Tasks) == 0 {
		return
	}
	for i, task := range deployment.Tasks {
		if task.State != weirv1.TaskState_TASK_STATE_RUNNING || deployment.ReadyVersions[i] != deployment.Version {
			return
		}
	}
	outputs := map[string]string{
		"name":     strconv.Quote(deployment.Name),
		"endpoint": strconv.Quote("http://" + deployment.Tasks[0].Address),
		"version":  strconv.FormatUint(deployment.Version, 10),
	}
	if workflow.SucceedStep(run, step.Name, outputs, c.now) == nil {
		workflow.Proceed(run, c.now)
	}
}

// settleDeployment cleans up after a deploy step has ended. If the step did not succeed, the deployment is reverted.
func (c change) settleDeployment(run *weirv1.Run, step *weirv1.Step) {
	if c.Has(rules.Pools) {
		c.settleExchange(run, step)
		return
	}
	config, err := deploy.ConfigOf(step)
	if err != nil || step.StartedAt == nil {
		return // The step never modified a deployment.
	}
	deployment := c.deployment(config.Name)
	if deployment == nil || deployment.RunId != run.Id {
		return // The deployment was deleted, or another run has taken it over.
	}
	previous := c.previous(config.Name)
	c.state.PreviousDeployments = slices.DeleteFunc(c.state.PreviousDeployments,
		func(d *weirv1.Deployment) bool { return d == previous })
	switch {
	case step.State == weirv1.StepState_STEP_STATE_SUCCEEDED:
	case previous == nil:
		c.removeDeployment(deployment.Name)
	default:
		previous.UpdatedAt = c.timestamp()
		tasks, ready := deployment.Tasks, deployment.ReadyVersions
		if previous.Model != deployment.Model {
			clear(ready)
		}
		proto.Reset(deployment)
		proto.Merge(deployment, previous)
		deployment.Tasks, deployment.ReadyVersions = tasks, ready
		deploy.SetReplicas(deployment, tasks)
	}
}

func (m *Machine) previous(name string) *weirv1.Deployment {
	for _, previous := range m.state.PreviousDeployments {
		if previous.Name == name {
			return previous
		}
	}
	return nil
}

// deployingStep returns the deploy step that last modified a deployment, or nil if it is no longer running.
func (m *Machine) deployingStep(deployment *weirv1.Deployment) *weirv1.Step {
	for _, step := range m.run(deployment.RunId).GetSteps() {
		if !proc.IsDeploy(step) || step.State != weirv1.StepState_STEP_STATE_RUNNING {
			continue
		}
		if config, err := deploy.ConfigOf(step); err == nil && config.Name == deployment.Name {
			return step
		}
	}
	return nil
}

func (c change) deleteDeployment(name string) error {
	deployment := c.deployment(name)
	if deployment == nil {
		return fmt.Errorf("%w: deployment %q", rules.ErrNotFound, name)
	}
	run, step := c.waitingStep(deployment.Next)
	if !c.Has(rules.Pools) {
		run, step = c.run(deployment.RunId), c.deployingStep(deployment)
	}
	if step != nil {
		if err := c.update(run, func() error { c.failDeploy(run, step, "the deployment was deleted"); return nil }); err != nil {
			return err
		}
	}
	c.forgetRejections(deployment)
	c.removeDeployment(name)
	return nil
}

// reserve changes the resources reserved for the existing and future replicas of a deployment.
func (c change) reserve(r *weirv1.Reservation) error {
	deployment := c.deployment(r.GetDeployment())
	switch {
	case deployment == nil:
		return fmt.Errorf("%w: deployment %q", rules.ErrNotFound, r.GetDeployment())
	case deployment.RunId != r.RunId:
		return fmt.Errorf("%w: another run deployed %s concurrently", rules.ErrStale, deployment.Name)
	case r.Resources == nil:
		return fmt.Errorf("%w: no resources for deployment %s", rules.ErrInvalid, deployment.Name)
	}
	if c.Has(rules.Pools) {
		if err := c.checkResize(deployment.Tasks, r.Resources); err != nil {
			return err
		}
	}
	deployment.Resources = r.Resources
	for _, task := range deployment.Tasks {
		task.Resources = proto.CloneOf(r.Resources)
	}
	return nil
}

// Switching returns the deploy steps that wait for the gateways. A Deploys entry that contains the returned elements
// finishes those steps. If an element has a problem set, the problem becomes a note on its step.
func (m *Machine) Switching() (steps []*weirv1.Deploying) {
	for _, id := range slices.Sorted(maps.Keys(m.awaitingLeader)) {
		for _, step := range m.lookup.runs[id].run.Steps {
			if deploy.IsSwitching(step) {
				steps = append(steps, &weirv1.Deploying{RunId: id, Step: step.Name, Attempt: step.Attempt})
			}
		}
	}
	return steps
}

// finishSwitch finishes a step that waited for the gateways. If gateway is not empty, it becomes the step's endpoint.
func (c change) finishSwitch(run *weirv1.Run, step *weirv1.Step, warning, gateway string) error {
	return c.update(run, func() error {
		outputs := maps.Clone(step.Outputs)
		if gateway != "" && c.Has(rules.AvailableEndpoint) {
			outputs["endpoint"] = strconv.Quote(c.GatewayURL(gateway))
		}
		if warning != "" {
			var notes []string
			_ = json.Unmarshal([]byte(outputs["notes"]), &notes) // There may be none.
			encoded, _ := json.Marshal(append(notes, warning))   // Strings always marshal.
			outputs["notes"] = string(encoded)
		}
		return workflow.SucceedStep(run, step.Name, outputs, c.now)
	})
}

// settleSwitch handles a deploy step that was canceled or timed out while it waited for the gateways. Its change stays
// in effect.
func (c change) settleSwitch(step *weirv1.Step) {
	if !c.Has(rules.GatewayWait) || step.State == weirv1.StepState_STEP_STATE_SUCCEEDED || len(step.Outputs) == 0 {
		return
	}
	step.Reason += fmt.Sprintf("; version %s was already deployed", step.Outputs["version"])
	step.Outputs = nil
}
