package deploy

import (
	"cmp"
	"encoding/json"
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/proc"
	"github.com/weir-ml/weir/workflow"
)

// Check asks the leader to validate a version before it is deployed.
type Check struct {
	RunID, Step string
	Attempt     uint32
	Config      workflow.DeployConfig
	// Current is the version that would be replaced, or nil if there is nothing to compare with.
	Current *weirv1.ServedVersion
	// Alias is set, instead of a run, for a deployment that follows an alias.
	Alias string
}

// ConfigOf parses the settings of a deploy step.
func ConfigOf(step *weirv1.Step) (workflow.DeployConfig, error) {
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

// IsQueued reports whether a step is a deploy step that has not started.
func IsQueued(step *weirv1.Step) bool {
	return proc.IsDeploy(step) && step.State == weirv1.StepState_STEP_STATE_QUEUED
}

// IsSwitching reports whether a deploy step has committed its change and waits for the gateways. Such a step is running
// and already has its outputs. See rules.GatewayWait.
func IsSwitching(step *weirv1.Step) bool {
	return proc.IsDeploy(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING && len(step.Outputs) > 0
}
