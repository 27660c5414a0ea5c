package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
)

// A job whose injected fault never fires ends like an undisturbed one, which a user could mistake for an exact recovery.

// tracksFaults reports whether the state records the faults of a step that fire.
func tracksFaults(run *weirv1.Run, step *weirv1.Step) bool {
	if proc.IsTraining(step) {
		return rules.Rule(run.LogFormat) >= rules.Experiments
	}
	return isAudited(run, step) && rules.Rule(run.LogFormat) >= rules.UnfiredFaults
}

// isKill reports whether a fault is one that 'weir submit --fault' plans. A drill reports on the other kinds itself.
func isKill(f *weirv1.Fault) bool { return f.Kind == "" || f.Kind == string(fault.Kill) }

// recordFiredFault records the fault that has killed the process of o, if one has. The agent of a script reports its step. For a
// training job, the signal is the only evidence.
func recordFiredFault(o proc.Ref) {
	if len(o.Step.GetFaults()) == 0 || !tracksFaults(o.Run, o.Step) {
		return
	}
	exit := o.Task.Exit
	for i, f := range o.Step.Faults {
		hasFired := exit.FaultStep != nil && f.Version == *exit.FaultStep
		if proc.IsTraining(o.Step) {
			hasFired = isKill(f) && exit.Signal == "SIGKILL"
		}
		if hasFired && proc.IsTargetOf(o, f) {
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
		isOutstanding := func(task *weirv1.Task) bool {
			return task.Role == f.GetRole() && task.Index == f.GetIndex() && proc.IsLive(task)
		}
		if slices.Contains(step.FiredFaults, uint32(i)) || slices.ContainsFunc(step.Tasks, isOutstanding) {
			continue
		}
		if !proc.IsTraining(step) {
			c.addWarning(run, step, fmt.Sprintf("the injected fault at step %d never fired, because start %d of process %d did not reach it",
				f.GetVersion(), cmp.Or(f.GetProcess(), 1), f.GetIndex()))
		} else if isKill(f) {
			c.addWarning(run, step, fmt.Sprintf("the injected fault at step %d never fired, because %s %d did not exist or did not reach it",
				f.GetVersion(), taskid.RoleName(f.GetRole()), f.GetIndex()))
		}
	}
}
