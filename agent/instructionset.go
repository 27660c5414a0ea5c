package agent

import (
	"encoding/json"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
)

// capabilityOf returns the capability that a task's setting instruction_set selects, or "" if none applies. It fails on a
// CPU without it. Placement avoids such nodes, but an engine's machines may differ from that of its agent.
func capabilityOf(spec *weirv1.TaskSpec) (string, error) {
	if spec.GetRole() != weirv1.Role_ROLE_WORKER && spec.GetRole() != weirv1.Role_ROLE_COMMAND {
		return "", nil
	}
	var config struct {
		InstructionSet string `json:"instruction_set"`
	}
	_ = json.Unmarshal([]byte(spec.GetConfig()), &config) // A Slurm job may have no settings, and a worker reports invalid ones.
	if config.InstructionSet == "" {
		return "", nil
	}
	return plugin.CapabilityFor(config.InstructionSet)
}

// instructionSetVariables returns the variables that apply a task's setting instruction_set.
func instructionSetVariables(spec *weirv1.TaskSpec) ([]string, error) {
	capability, err := capabilityOf(spec)
	if capability == "" {
		return nil, err
	}
	if spec.GetRole() == weirv1.Role_ROLE_COMMAND {
		return commandKernels(spec, capability), nil
	}
	variables := []string{plugin.CapabilityVariable + "=" + capability}
	if capability != plugin.Capability() { // The fork server has loaded the node's default kernels.
		variables = append(variables, "WEIR_PARENT=")
	}
	return variables, nil
}

// commandKernels returns the variables that pin the kernels of a command, except for those that its step sets itself.
func commandKernels(spec *weirv1.TaskSpec, capability string) []string {
	return slices.DeleteFunc(plugin.CommandKernels(capability), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		_, isSet := spec.GetEnvironment()[name]
		return isSet
	})
}
