package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/workflow"
)

// settingFollowRun names a run whose training a deployment follows: 17, "last", or "17/train" if it has several trainings.
const settingFollowRun = "follow_run"

// followedTraining finds the training that a deployment shall follow, "<run>/<step>", and returns the settings as if it were a model. Those of
// other deployments stay as they are.
func (t *term) followedTraining(ctx context.Context, text string) (settings, training string, err error) {
	var given map[string]json.RawMessage
	if !strings.Contains(text, settingFollowRun) || json.Unmarshal([]byte(text), &given) != nil || given[settingFollowRun] == nil {
		return text, "", nil
	}
	if given["model"] != nil || given["follow"] != nil {
		return "", "", errors.New("'follow_run' cannot be combined with 'model' or 'follow', because 'follow_run' already selects the model")
	}
	wanted, step, _ := strings.Cut(strings.Trim(string(given[settingFollowRun]), `"`), "/")
	run, err := t.findRun(ctx, wanted)
	if err != nil {
		return "", "", fmt.Errorf("follow_run: %s", strings.ReplaceAll(err.Error(), state.ErrNotFound.Error()+": ", ""))
	}
	var steps, customLoops []string
	for _, s := range run.Steps {
		switch traits := workflow.TraitsOf(s.Operator); {
		case step != "" && s.Name != step:
		case traits.CustomLoop:
			customLoops = append(customLoops, s.Name)
		case traits.Trains:
			steps = append(steps, s.Name)
		}
	}
	switch {
	case len(steps) == 0 && len(customLoops) > 0:
		return "", "", fmt.Errorf("follow_run: step %s of run %d has a custom training loop, whose checkpoints hold parameters "+
			"but no network to serve; write an ONNX file in the script, register it in an export step, and deploy it with 'follow'",
			customLoops[0], run.Number)
	case len(steps) == 0 && step != "":
		return "", "", fmt.Errorf("follow_run: run %d has no training job %q", run.Number, step)
	case len(steps) == 0:
		return "", "", fmt.Errorf("follow_run: run %d has no training job", run.Number)
	case len(steps) > 1:
		return "", "", fmt.Errorf("follow_run: run %d has several training jobs; specify one, such as %[1]d/%s", run.Number, steps[0])
	}
	name := run.Workflow
	if given["name"] != nil && json.Unmarshal(given["name"], &name) != nil {
		return "", "", errors.New("'name' must be a string")
	}
	delete(given, settingFollowRun)
	if given["model"], err = json.Marshal(workflow.Name{Base: name, Version: workflow.Latest}.String()); err != nil {
		return "", "", err
	}
	content, err := json.Marshal(given)
	return string(content), run.Id + "/" + steps[0], err
}

// freshest returns the newest checkpoint of a training as a model.
func freshest(m *state.Machine, training, name string) (value string, err error) {
	found, ok := m.Freshest(training, name)
	if !ok {
		return "", errors.New("cannot follow the run's checkpoints, because the run finished too long ago; deploy its exported model, or specify a checkpoint by name in each prediction request")
	}
	content, err := json.Marshal(found)
	return string(content), err
}

// encodeConfig writes settings that were JSON before.
func encodeConfig(config workflow.DeployConfig) string {
	content, err := json.Marshal(config)
	if err != nil {
		panic(fmt.Sprintf("coordinator: encode settings: %v", err))
	}
	return string(content)
}
