package runs

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/workflow"
)

// scriptOptions are the flags with which 'weir submit' runs a Python script without a workflow.
type scriptOptions struct {
	reproducible bool
	processes    uint
}

// addSettings expresses the flags and the script's arguments as settings of its only step. args are those of 'weir submit'.
func (opts scriptOptions) addSettings(ctx context.Context, args []string, settings map[string]string) error {
	if opts == (scriptOptions{}) && len(args) <= 1 {
		return nil
	}
	step, command, err := scriptStep(ctx, args)
	if err != nil {
		return err
	}
	for name, value := range opts.settings(command, args[1:]) {
		if _, isSet := settings[step+"."+name]; !isSet {
			encoded, _ := json.Marshal(value) // These types always encode.
			settings[step+"."+name] = string(encoded)
		}
	}
	return nil
}

// settings returns the settings of a step that runs command with the script's arguments.
func (opts scriptOptions) settings(command, arguments []string) map[string]any {
	for _, argument := range arguments {
		command = append(command, strings.ReplaceAll(argument, "${", "$${")) // It is not a reference.
	}
	values := map[string]any{"command": command}
	if opts.processes > 0 {
		values["processes"] = opts.processes
	}
	if opts.reproducible {
		values["reproducible"] = true
	}
	return values
}

// scriptStep returns the name and the command of the step that runs the script args[0].
func scriptStep(ctx context.Context, args []string) (name string, command []string, err error) {
	notScript := exitcode.Usagef("--reproducible, --processes and arguments after -- are for a Python script; in a workflow, set them on the command step")
	if len(args) == 0 || filepath.Ext(args[0]) != ".py" {
		return "", nil, notScript
	}
	plain, err := client.Prepare(ctx, args[0], nil)
	if err != nil {
		return "", nil, exitcode.Wrap(exitcode.Usage, err)
	}
	var config workflow.CommandConfig
	steps := plain.Workflow.Steps()
	if len(steps) != 1 || json.Unmarshal([]byte(steps[0].GetConfig()), &config) != nil || !slices.Contains(config.Command, filepath.Base(args[0])) {
		return "", nil, notScript
	}
	return steps[0].GetName(), config.Command, nil
}
