package agent

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
)

// leaderlessDrain is how long a drain waits for a leader, without which no task can move. The wait is bounded because the
// whole cluster may be stopping.
const leaderlessDrain = 30 * time.Second

// Drain asks the leader to move the node's workers and parameter servers elsewhere, and returns once they have exited or
// ctx is done (SP1). Commands cannot move, so it stops them at once, which leaves them the most time to save their work.
// Serving processes move only if they would exit with the agent (Q6). The caller must then cancel Run, because the node
// gets no more tasks until the next agent joins. Drain may be called once, and not with an engine.
func (a *Agent) Drain(ctx context.Context) {
	a.mu.Lock()
	a.stopping = true
	for _, t := range a.tasks {
		if t.spec.GetRole() == weirv1.Role_ROLE_COMMAND {
			t.cancel(errAgentStopped)
		}
	}
	a.mu.Unlock()
	wait.Notify(a.reportPending)
	a.logger.Info("draining before shutdown", "tasks", a.numMovableTasks())
	ticks, lastConnected := time.Tick(time.Second), time.Now()
	for a.numMovableTasks() > 0 {
		select {
		case <-a.taskEnded:
		case now := <-ticks:
			if a.connected.Load() {
				lastConnected = now
			} else if now.Sub(lastConnected) > leaderlessDrain {
				a.logger.Warn("cannot drain without a leader; stopping the remaining tasks", "tasks", a.numMovableTasks())
				return
			}
		case <-ctx.Done():
			a.logger.Warn("the drain has not finished; stopping the remaining tasks", "tasks", a.numMovableTasks())
			return
		}
	}
}

// numMovableTasks counts the tasks that a drain moves, and that have not exited.
func (a *Agent) numMovableTasks() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.tasks {
		role := t.spec.GetRole()
		trains := role == weirv1.Role_ROLE_WORKER || role == weirv1.Role_ROLE_PS
		if !t.ended && (trains || (role == weirv1.Role_ROLE_SERVE && a.cfg.StopServingOnExit)) {
			n++
		}
	}
	return n
}
