package state

import (
	"cmp"
	"fmt"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// WaitReasons holds the leader's knowledge of why work is blocked. It is not replicated (QU8).
type WaitReasons struct {
	// Capacity returns why the step, deployment or pool with the given key is not placed, or "" if it is not waiting
	// for a node. It may be nil.
	Capacity func(work string) string
	// Tasks maps the id of a running task to what it is waiting for.
	Tasks map[string]string
	// Store is the reason why the leader cannot write to the blob store, which blocks all checkpoint commits.
	Store string
}

// Explain sets the Reason of each blocked step of run. The run must be a copy, such as FindRun returns.
func (m *Machine) Explain(run *weirv1.Run, o WaitReasons) {
	if workflow.RunEnded(run.State) {
		return
	}
	for _, step := range run.Steps {
		if _, message := withheldReason(run); message != "" && !hasLiveTasks(run) && !workflow.StepEnded(step.State) {
			step.Reason = message
			continue
		}
		if !isActive(step) {
			continue
		}
		if workflow.AwaitsApproval(step) {
			step.Reason = approvalReason(run, step)
			continue
		}
		if step.Children != nil {
			step.Reason = cmp.Or(m.childApprovalReason(step), m.childrenReason(step.Children, o), step.Reason)
			continue
		}
		gang := run.Id + "/" + step.Name
		if config, err := deployConfig(step); isDeploy(step) && err == nil {
			gang = servingGang(config.Name, m.deployment(config.Name))
		}
		step.Reason = cmp.Or(o.capacityReason(gang), firstReason(o.Tasks, run.Id+"/"+step.Name), firstReason(o.Tasks, gang), step.Reason)
		if step.Yield != nil {
			step.Reason = cmp.Or(o.Store, "committing a checkpoint before preemption")
		}
		if isTraining(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING {
			step.Reason = cmp.Or(step.Reason, o.Store)
		}
	}
}

// servingGang returns the key of the processes that serve a deployment. d is nil if the deployment does not exist yet.
func servingGang(name string, d *weirv1.Deployment) string {
	if d.GetPool() != "" && !d.Next.GetIsolated() {
		return poolOwner + "/" + d.Pool
	}
	return deploymentOwner + "/" + name
}

// ExplainDeployment returns why a deployment's pending version is not loaded yet, or "" if none is pending or the
// reason is unknown.
func (m *Machine) ExplainDeployment(d *weirv1.Deployment, o WaitReasons) string {
	if !isLoading(d) {
		return ""
	}
	gang := servingGang(d.Name, d)
	return cmp.Or(o.capacityReason(gang), firstReason(o.Tasks, gang))
}

func (o WaitReasons) capacityReason(work string) string {
	if o.Capacity == nil {
		return ""
	}
	return o.Capacity(work)
}

// childrenReason returns why none of a step's child runs is progressing, or "" if one is.
func (m *Machine) childrenReason(children *weirv1.Children, o WaitReasons) string {
	reason := ""
	for _, child := range children.List {
		if child.State != weirv1.RunState_RUN_STATE_RUNNING {
			continue
		}
		for _, step := range m.run(child.RunId).GetSteps() {
			if step.State == weirv1.StepState_STEP_STATE_RUNNING {
				return ""
			}
			if reason != "" {
				continue
			}
			if childReason := o.capacityReason(child.RunId + "/" + step.Name); childReason != "" {
				reason = fmt.Sprintf("run %d: %s", child.Number, childReason)
			}
		}
	}
	return reason
}

// firstReason returns the reason for the key gang or, failing that, for the first key below it.
func firstReason(reasons map[string]string, gang string) string {
	if reason := reasons[gang]; reason != "" {
		return reason
	}
	first := ""
	for key := range reasons {
		if strings.HasPrefix(key, gang+"/") && (first == "" || key < first) {
			first = key
		}
	}
	return reasons[first]
}

// OfDeployment reports whether a gang key or task id belongs to a deployment or pool rather than a run.
func OfDeployment(name string) bool {
	return strings.HasPrefix(name, deploymentOwner+"/") || strings.HasPrefix(name, poolOwner+"/")
}
