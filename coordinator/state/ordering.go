package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// A process that is asked to stop may need time to save its work. The next attempt of its step, cleanup steps and the
// next run of a schedule therefore wait until it has exited.

// predecessors returns the steps whose processes must have exited before step starts. An ordinary step needs only the
// outputs of its dependencies. A step that runs even after their failure may clean up their files, so it must wait.
func predecessors(step *weirv1.Step) []string {
	if step.GetOutlivesFailure() {
		return step.Needs
	}
	return nil
}

// allExited reports whether the given steps of run have no live processes. For a child run, the same must hold for the
// predecessors of its parent step.
func (m *Machine) allExited(run *weirv1.Run, steps []string) bool {
	if slices.ContainsFunc(steps, func(name string) bool { return m.isStepAlive(findStep(run, name)) }) {
		return false
	}
	if run.GetParent() == "" {
		return true
	}
	parent, step, _ := m.childSlot(run.Parent)
	return parent == nil || m.allExited(parent, predecessors(step))
}

// isRunAlive reports whether a run is unfinished or still has a process. That includes child runs, which may execute
// cleanup steps after the parent is canceled.
func (m *Machine) isRunAlive(run *weirv1.Run) bool {
	return run != nil && (!workflow.RunEnded(run.State) || slices.ContainsFunc(run.Steps, m.isStepAlive))
}

func (m *Machine) isStepAlive(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.GetTasks(), isLive) ||
		slices.ContainsFunc(step.GetChildren().GetList(), func(child *weirv1.Child) bool { return m.isRunAlive(m.run(child.RunId)) })
}
