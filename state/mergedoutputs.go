package state

import (
	"maps"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stacks"
)

// MergesOutputs reports whether the ranks of a step merge their files (GA8). The result does not change during a round,
// so all ranks agree.
func MergesOutputs(run *weirv1.Run, step *weirv1.Step) bool {
	isSupported := rules.Rule(run.LogFormat) >= rules.MergedOutputs && edition.Edition(run.Edition).Has(rules.AuditsEdition)
	return isSupported && step.Gang != nil && step.Job == nil && len(step.Tasks) > 1
}

// recordMerge holds the outputs of any rank until the gang has finished, and records the warnings of its merge.
func (c change) recordMerge(o proc.Ref, status *weirv1.TaskStatus) {
	o.Task.Outputs = status.Outputs
	for _, warning := range status.MergeWarnings {
		o.Step.Notes = rules.KeepLast(append(o.Step.Notes, warning), stacks.MaxStepNotes)
		c.emitWarning(o.Run, o.Step, warning)
	}
}

// withMerged returns the outputs of rank 0, except that those which another rank has merged take its value. The merge may
// also add an output.
func withMerged(run *weirv1.Run, outputs map[string]string, tasks []*weirv1.Task) map[string]string {
	mayAdd := rules.Rule(run.LogFormat) >= rules.Chains && len(outputs) > 0
	outputs = maps.Clone(outputs)
	for _, task := range tasks {
		for name, value := range task.Outputs {
			_, isOutput := outputs[name]
			isAdded := mayAdd && !strings.HasPrefix(name, "${") // Such names only hold the uploads of a rank.
			if (isOutput || isAdded) && task.Index > 0 {
				outputs[name] = value
			}
		}
	}
	return outputs
}
