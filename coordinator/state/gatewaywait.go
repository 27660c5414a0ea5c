package state

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// isSwitching reports whether a deploy step has committed its change and waits for the gateways. Such a step is running
// and already has its outputs. See RuleGatewayWait.
func isSwitching(step *weirv1.Step) bool {
	return isDeploy(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING && len(step.Outputs) > 0
}

// Switching returns the deploy steps that wait for the gateways. A Deploys entry with these elements finishes them; a
// problem in an element becomes a note of its step.
func (m *Machine) Switching() (steps []*weirv1.Deploying) {
	for _, id := range slices.Sorted(maps.Keys(m.awaitingLeader)) {
		for _, step := range m.lookup.runs[id].run.Steps {
			if isSwitching(step) {
				steps = append(steps, &weirv1.Deploying{RunId: id, Step: step.Name, Attempt: step.Attempt})
			}
		}
	}
	return steps
}

// finishSwitch finishes a step that waited for the gateways.
func (c change) finishSwitch(run *weirv1.Run, step *weirv1.Step, warning string) error {
	return c.update(run, func() error {
		outputs := maps.Clone(step.Outputs)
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
	if !c.Has(RuleGatewayWait) || step.State == weirv1.StepState_STEP_STATE_SUCCEEDED || len(step.Outputs) == 0 {
		return
	}
	step.Reason += fmt.Sprintf("; version %s was already deployed", step.Outputs["version"])
	step.Outputs = nil
}
