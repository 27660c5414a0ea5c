package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
)

// decideHosting makes a newly queued training job run as one process, if that costs it no fault tolerance against the loss
// of a node (HP1). Each step is decided once.
func (c change) decideHosting(run *weirv1.Run, step *weirv1.Step) {
	if !step.MayHost || step.State != weirv1.StepState_STEP_STATE_QUEUED || !c.Has(rules.Hosting) {
		return
	}
	step.MayHost = false
	isSupported := rules.Rule(run.LogFormat) >= rules.Hosting && edition.Edition(run.Edition).Has(rules.HostingEdition)
	if isSupported && faultsAllowHosting(run, step) && topology.CanHost(step) && c.hasOneMachineFor(step) {
		topology.Host(step)
	}
}

// faultsAllowHosting reports whether the one process of a hosted job can have all the planned faults of a step.
func faultsAllowHosting(run *weirv1.Run, step *weirv1.Step) bool {
	if rules.Rule(run.LogFormat) < rules.Chains {
		return len(step.Faults) == 0
	}
	return !slices.ContainsFunc(step.Faults, func(f *weirv1.Fault) bool {
		return fault.Kind(f.Kind).NeedsProcesses(fault.Role(taskid.RoleName(f.Role)), int(f.Index))
	})
}

// hasOneMachineFor reports whether only one node could run a step, and that node is a single machine.
func (c change) hasOneMachineFor(step *weirv1.Step) bool {
	found, where := 0, schedule.WhereOf(step)
	for _, node := range c.state.Nodes {
		if proc.IsEvacuating(node) || !schedule.RunsSteps(node) || !schedule.Matches(node, where) {
			continue
		}
		found++
		if found > 1 || node.Engine != "" {
			return false
		}
	}
	return found == 1
}
