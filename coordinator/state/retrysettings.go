package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"google.golang.org/protobuf/proto"
)

// rememberSettings saves, for each retried training job, the settings under which its checkpoint was written, because
// upstream steps may now produce different ones. before holds the steps before the retry, in the same order.
func (c change) rememberSettings(before, steps []*weirv1.Step) {
	if !c.Has(RuleOwnSettings) {
		return
	}
	for i, step := range steps {
		if step == before[i] {
			continue
		}
		if step.Assignment != nil {
			// A checkpoint that is still being committed used the old settings. The new lineage invalidates it.
			step.Assignment = proto.CloneOf(step.Assignment)
			step.Assignment.Lineage++
		}
		if step.Checkpoint != nil {
			step.CheckpointConfig = cmp.Or(before[i].CheckpointConfig, before[i].Config)
			step.Furthest = before[i].Furthest
			if skipped := before[i].CommandProgress.GetSkipped(); skipped > 0 {
				step.CommandProgress = &weirv1.CommandProgress{Skipped: skipped}
			}
		}
	}
}

// compareSettings discards the checkpoint of each retried training job whose resolved settings differ from the
// checkpoint's, so that it starts from scratch (RS4).
func (c change) compareSettings(run *weirv1.Run) {
	for _, step := range run.Steps {
		if step.CheckpointConfig == "" || step.State != weirv1.StepState_STEP_STATE_QUEUED {
			continue
		}
		changed := c.changedSettings(step.CheckpointConfig, step.Config)
		step.CheckpointConfig = ""
		if len(changed) == 0 {
			continue
		}
		step.Checkpoint, step.Furthest, step.CommandProgress = nil, 0, nil
		if slices.Contains(changed, "data") || slices.Contains(changed, "from") {
			step.Stream = nil
		}
		trainingID := run.Id + "/" + step.Name
		c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training == trainingID })
		c.emitStep(run, step, c.phrase(wording.StepStartsOver, step.Name, strings.Join(changed, ", ")))
	}
}

// changedSettings returns the names of the changed settings that affect the trained model. A setting that only one side
// has is ignored: a run keeps its spec, so another release must have added it.
func (c change) changedSettings(before, now string) []string {
	var old, current map[string]json.RawMessage
	if json.Unmarshal([]byte(before), &old) != nil || json.Unmarshal([]byte(now), &current) != nil {
		return []string{"all"}
	}
	var changed []string
	for name, value := range current {
		if other, known := old[name]; known && !c.isExecutionSetting(name) && !bytes.Equal(other, value) {
			changed = append(changed, name)
		}
	}
	slices.Sort(changed)
	return changed
}

// isExecutionSetting reports whether a training setting affects only how the job runs, not its result. Changing this
// list needs a new Rule.
func (c change) isExecutionSetting(setting string) bool {
	return setting == "workers" || setting == "servers" || setting == "copies" && c.Has(RuleCopies) || setting == "double_after" ||
		setting == "rebalance" || strings.HasPrefix(setting, "checkpoint_")
}
