package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// defaultReplicaResources is reserved for a serving replica whose step specifies no resources.
var defaultReplicaResources = &weirv1.Resources{CpuMillis: 250, MemoryBytes: 256 << 20}

// registerModel adds an exported model to the registry, and writes its version number into the step's outputs.
func (c change) registerModel(run *weirv1.Run, step *weirv1.Step, outputs map[string]string) error {
	var exported model.Exported
	if err := json.Unmarshal([]byte(outputs["model"]), &exported); err != nil || exported.Name == "" {
		return fmt.Errorf("%w: output model of step %s is no exported model: %w", ErrInvalid, step.Name, err)
	}
	exported.Version = 1
	if versions := c.lookup.models[exported.Name]; len(versions) > 0 {
		exported.Version = versions[len(versions)-1].Version + 1
	}
	team, err := c.teamForNewObject(KindModel, exported.Name, run)
	if err != nil {
		return err
	}
	if version := c.reexportedVersion(step, exported); version != nil {
		return c.aliasVersion(run, step, version, outputs)
	}
	if c.Has(RuleNames) {
		if exported.Version, err = c.allocateVersion(KindModel, exported.Name, team, exported.Version-1); err != nil {
			return err
		}
	}
	encoded, err := json.Marshal(exported)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	outputs["model"] = string(encoded)
	version := &weirv1.ModelVersion{
		Model: exported.Name, Version: exported.Version, Prefix: exported.Prefix, Digest: exported.Digest,
		RunId: run.Id, Step: step.Name, CreatedAt: c.timestamp(), Runtime: exported.Runtime,
	}
	c.addModel(version)
	if c.Has(RuleNames) {
		c.publishModel(run, step, version)
	}
	return nil
}

// reexportedVersion returns the registered version to which an export step only adds an alias, or nil. See
// RuleAliasExport.
func (c change) reexportedVersion(step *weirv1.Step, exported model.Exported) *weirv1.ModelVersion {
	aliased, ok := workflow.AliasedVersion(step.Config)
	if !ok || !c.Has(RuleAliasExport) || aliased.Name != exported.Name || aliased.Digest != exported.Digest {
		return nil
	}
	if version := c.modelVersion(aliased.Name, aliased.Version); version.GetPrefix() == aliased.Prefix {
		return version
	}
	return nil // The version was removed in the meantime.
}

// aliasVersion moves the alias of an export step to a registered version, which becomes the step's output.
func (c change) aliasVersion(run *weirv1.Run, step *weirv1.Step, v *weirv1.ModelVersion, outputs map[string]string) error {
	var config workflow.ExportConfig
	encoded, err := json.Marshal(model.Exported{Name: v.Model, Version: v.Version, Prefix: v.Prefix, Digest: v.Digest, Runtime: v.Runtime})
	if err = errors.Join(err, json.Unmarshal([]byte(step.Config), &config)); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	outputs["model"] = string(encoded)
	c.moveAlias(KindModel, v.Model, config.Alias, v.Version, run)
	return nil
}

// deployConfig parses the settings of a deploy step.
func deployConfig(step *weirv1.Step) (workflow.DeployConfig, error) {
	config := workflow.DeployConfig{Replicas: workflow.Replicas{Least: 1, Most: 1}}
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil {
		return config, err
	}
	config.Name = cmp.Or(config.Name, config.Model.Name)
	if config.Name == "" || config.Model.Version == 0 {
		return config, errors.New("it needs a registered model version and a number of replicas")
	}
	return config, nil
}

// unstatedResources is what the compiler gives a deploy step whose spec specifies no resources.
var unstatedResources = &weirv1.Resources{MemoryBytes: 256 << 20}

// startDeployments starts the queued deploy steps of a run that need no check. A deploy step has no processes; they
// belong to the deployment, which outlives the run.
func (c change) startDeployments(run *weirv1.Run) {
	for started := true; started; {
		started = false
		for _, step := range run.Steps {
			if !isQueuedDeploy(step) || c.Has(RuleTrials) && c.needsCheck(run, step) {
				continue
			}
			started = true
			if c.Has(RuleTrials) {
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
// before RuleTrials.
func (c change) deploy(run *weirv1.Run, step *weirv1.Step) (*weirv1.Deployment, error) {
	config, err := deployConfig(step)
	if err != nil && config.Model.Version == 0 && c.Has(RuleNewValues) {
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
	superseded, supersededStep := c.run(deployment.RunId), c.deployingStep(deployment)
	deployment.Model, deployment.Version, deployment.Prefix = config.Model.Name, config.Model.Version, config.Model.Prefix
	if c.Has(RuleServedDigest) {
		deployment.Digest = config.Model.Digest
	}
	deployment.Replicas = uint32(max(config.Replicas.Least, 1))
	deployment.RunId = run.Id
	deployment.Resources = proto.CloneOf(defaultReplicaResources)
	if len(step.Groups) > 0 && step.Groups[0].Resources != nil {
		deployment.Resources = proto.CloneOf(step.Groups[0].Resources)
	}
	deployment.UpdatedAt = c.timestamp()
	setReplicas(deployment, deployment.Tasks)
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
	if c.Has(RulePools) {
		c.settleExchange(run, step)
		return
	}
	config, err := deployConfig(step)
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
		setReplicas(deployment, tasks)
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
		if !isDeploy(step) || step.State != weirv1.StepState_STEP_STATE_RUNNING {
			continue
		}
		if config, err := deployConfig(step); err == nil && config.Name == deployment.Name {
			return step
		}
	}
	return nil
}

func (c change) deleteDeployment(name string) error {
	deployment := c.deployment(name)
	if deployment == nil {
		return fmt.Errorf("%w: deployment %q", ErrNotFound, name)
	}
	run, step := c.waitingStep(deployment.Next)
	if !c.Has(RulePools) {
		run, step = c.run(deployment.RunId), c.deployingStep(deployment)
	}
	if step != nil {
		if err := c.update(run, func() error { c.failDeploy(run, step, "the deployment was deleted"); return nil }); err != nil {
			return err
		}
	}
	c.removeDeployment(name)
	return nil
}
