package state

import (
	"cmp"
	"fmt"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// Obstacles are what a leader knows of why work does not get on. They live in its memory alone.
type Obstacles struct {
	// Room says why a step, a deployment or a pool has no place, by its key; empty if it waits for none. It may be nil.
	Room func(work string) string
	// Tasks says by id what a running task waits for.
	Tasks map[string]string
	// Store says why the leader itself cannot write to the blob store, without which no checkpoint is committed.
	Store string
}

// Explain gives every step of a run that does not get on its reason. The run is the caller's own, as FindRun returns it.
func (m *Machine) Explain(run *weirv1.Run, o Obstacles) {
	if workflow.RunEnded(run.State) {
		return
	}
	for _, step := range run.Steps {
		if _, sentence := withheldReason(run); sentence != "" && !hasLiveTasks(run) && !workflow.StepEnded(step.State) {
			step.Reason = sentence
			continue
		}
		if !active(step) {
			continue
		}
		if step.Children != nil {
			step.Reason = cmp.Or(m.childrenWait(step.Children, o), step.Reason)
			continue
		}
		gang := run.Id + "/" + step.Name
		if config, err := deployConfig(step); deploys(step) && err == nil {
			gang = servingGang(config.Name, m.deployment(config.Name))
		}
		step.Reason = cmp.Or(o.room(gang), firstReason(o.Tasks, run.Id+"/"+step.Name), firstReason(o.Tasks, gang), step.Reason)
		if step.Yield != nil {
			step.Reason = cmp.Or(o.Store, "committing a checkpoint before preemption")
		}
		if trains(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING {
			step.Reason = cmp.Or(step.Reason, o.Store)
		}
	}
}

// servingGang names the processes that answer for a deployment, which is nil if there is none yet.
func servingGang(name string, d *weirv1.Deployment) string {
	if d.GetPool() != "" && !d.Next.GetIsolated() {
		return poolOwner + "/" + d.Pool
	}
	return deploymentOwner + "/" + name
}

// ExplainDeployment returns what keeps a version of a deployment from being loaded; it is empty if nothing waits, or nobody knows.
func (m *Machine) ExplainDeployment(d *weirv1.Deployment, o Obstacles) string {
	if !loads(d) {
		return ""
	}
	gang := servingGang(d.Name, d)
	return cmp.Or(o.room(gang), firstReason(o.Tasks, gang))
}

func (o Obstacles) room(work string) string {
	if o.Room == nil {
		return ""
	}
	return o.Room(work)
}

// childrenWait says why none of the runs of a step gets on; it is empty if one does.
func (m *Machine) childrenWait(children *weirv1.Children, o Obstacles) string {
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
			if why := o.room(child.RunId + "/" + step.Name); why != "" {
				reason = fmt.Sprintf("run %d: %s", child.Number, why)
			}
		}
	}
	return reason
}

// firstReason returns the reason of a gang or, of those that begin with its name, that of the first.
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

// OfDeployment reports whether a gang or a task belongs to a deployment or a pool, and not to a run.
func OfDeployment(name string) bool {
	return strings.HasPrefix(name, deploymentOwner+"/") || strings.HasPrefix(name, poolOwner+"/")
}
