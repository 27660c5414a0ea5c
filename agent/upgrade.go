package agent

import (
	"context"
	"errors"
	"time"

	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/wait"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// errOutdated stops a serving process of another release.
var errOutdated = errors.New("was started by a different release than the agent's")

const (
	upgradePollInterval = 100 * time.Millisecond
	// upgradeTimeout is how long to wait for a replacement to run on this node before the next process is replaced. The
	// replacement may have been placed on another node.
	upgradeTimeout = 10 * time.Second
)

// upgradeServing replaces the serving processes of another release one at a time, so that the others keep serving;
// requests for a sole replica wait for its replacement (Q5). A process is stopped only once a leader lists it as
// desired, because without a leader it would not be replaced.
func (a *Agent) upgradeServing(ctx context.Context, outdated []*task) {
	for _, t := range outdated {
		id := t.spec.GetTaskId()
		if !a.pollUntil(ctx, func() bool { return a.desired[id] || t.ended }) {
			return
		}
		a.logger.Info("restarting task with the agent's release", "task", id)
		t.cancel(errOutdated)
		timeout, cancel := context.WithTimeout(ctx, upgradeTimeout)
		a.pollUntil(timeout, func() bool {
			for _, other := range a.tasks {
				if other != t && taskspec.Slot(other.spec.GetTaskId()) == taskspec.Slot(id) && other.status.GetState() == weirv1.TaskState_TASK_STATE_RUNNING {
					return true
				}
			}
			return false
		})
		cancel()
	}
}

// pollUntil returns true when the condition holds, or false if ctx is canceled first. It evaluates the condition with
// a.mu held.
func (a *Agent) pollUntil(ctx context.Context, holds func() bool) bool {
	for {
		a.mu.Lock()
		ok := holds()
		a.mu.Unlock()
		if ok {
			return true
		}
		if !wait.Sleep(ctx, upgradePollInterval) {
			return false
		}
	}
}
