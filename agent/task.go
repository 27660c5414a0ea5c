package agent

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// errAgentStopped is the cause with which tasks are canceled at shutdown.
var errAgentStopped = errors.New("the node's agent was stopped")

// task is the agent's state for one process, from the leader's request to start it until the leader has recorded its
// exit.
type task struct {
	spec *weirv1.TaskSpec
	// cancel stops the task with a cause. Only the first call has an effect.
	cancel context.CancelCauseFunc
	// done is closed when the agent has finished supervising the task.
	done chan struct{}
	// version is the Weir release of an adopted process.
	version string
	// isOutdated is set for an adopted process whose version is not the agent's.
	isOutdated bool
	// faults holds the faults that a drill has planned for a command.
	faults chan string

	// Guarded by Agent.mu.
	process      process.Detached     // set while a detached process runs
	size         *weirv1.Resources    // overrides the resources in spec
	status       *weirv1.TaskStatus   // nil until the process has started
	checkpoint   *weirv1.Checkpoint   // a command's latest checkpoint
	stackRequest *weirv1.StackRequest // the leader's latest request for a command's stacks
	ended        bool
	confirmed    bool
}

// startTask starts a task asynchronously. The caller holds a.mu.
func (a *Agent) startTask(spec *weirv1.TaskSpec) {
	ctx, cancel := context.WithCancelCause(context.Background())
	t := &task{spec: spec, cancel: cancel, done: make(chan struct{}), faults: make(chan string, maxPendingFaults)}
	var predecessors []*task
	for id, other := range a.tasks {
		if spec.GetRole() == weirv1.Role_ROLE_SERVE && taskspec.Slot(id) == taskspec.Slot(spec.GetTaskId()) {
			predecessors = append(predecessors, other)
		}
	}
	a.tasks[spec.GetTaskId()] = t
	if a.dispatcher != nil {
		a.dispatcher.Add(ctx, spec)
		return
	}
	a.supervisors.Go(func() {
		defer close(t.done)
		defer cancel(nil)
		// A serving process reuses the port of the one that it replaces, which must exit first.
		for _, p := range predecessors {
			<-p.done
		}
		if cause := context.Cause(ctx); cause != nil {
			a.setStatus(t, taskspec.Skipped(t.spec, cause))
			return
		}
		if a.isDetached(spec) {
			a.runServing(ctx, t)
			return
		}
		a.run(ctx, spec, func(status *weirv1.TaskStatus) { a.setStatus(t, status) }, func(c *weirv1.Checkpoint) { a.setCheckpoint(t, c) })
	})
}
