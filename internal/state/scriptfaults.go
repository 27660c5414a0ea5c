package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/proc"
	"github.com/weir-ml/weir/internal/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// A script whose injected fault never fires ends like an undisturbed one, which a user could mistake for an exact recovery.

// tracksFaults reports whether the agents of a step report the faults that fire.
func tracksFaults(run *weirv1.Run, step *weirv1.Step) bool {
	return isAudited(run, step) && rules.Rule(run.LogFormat) >= rules.UnfiredFaults
}

// recordFiredFault records the fault that has killed the process of o, if one has.
func recordFiredFault(o proc.Ref) {
	firedAt := o.Task.Exit.FaultStep
	if firedAt == nil || !tracksFaults(o.Run, o.Step) {
		return
	}
	for i, f := range o.Step.Faults {
		if proc.IsTargetOf(o, f) && f.Version == *firedAt {
			o.Step.FiredFaults = append(o.Step.FiredFaults, uint32(i))
		}
	}
}

// warnOfUnfiredFaults adds a warning to a step that has ended for each fault that has not fired. It leaves a fault for a
// later call while the exit of its rank is outstanding.
func (c change) warnOfUnfiredFaults(run *weirv1.Run, step *weirv1.Step) {
	if !tracksFaults(run, step) || !workflow.StepEnded(step.State) {
		return
	}
	for i, f := range step.Faults {
		isOutstanding := func(task *weirv1.Task) bool { return task.Index == f.GetIndex() && proc.IsLive(task) }
		if slices.Contains(step.FiredFaults, uint32(i)) || slices.ContainsFunc(step.Tasks, isOutstanding) {
			continue
		}
		c.addWarning(run, step, fmt.Sprintf("the injected fault at step %d never fired, because start %d of process %d did not reach it",
			f.GetVersion(), cmp.Or(f.GetProcess(), 1), f.GetIndex()))
	}
}
