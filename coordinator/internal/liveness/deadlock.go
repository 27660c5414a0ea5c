package liveness

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/stateview"
)

// A job is deadlocked if all its processes keep reporting that they are waiting only for each other, and the leader has
// no pending work for them (L10). That is always a bug in Weir. The leader makes the processes log their stacks, and then
// replaces the workers, which hold no state. If the job deadlocks again before its next step, the leader replaces the
// servers too.

const (
	// deadlockAfter is how long the reports must consistently show a deadlock. It is at least as long as every timeout
	// that could end a wait between processes.
	deadlockAfter = 30 * time.Second
	// stackTime is the time that the processes get to log their stacks.
	stackTime = 2 * time.Second
)

// isBlocked reports whether nothing but the job's own processes could end their waits.
func (f stallFacts) isBlocked() bool {
	if len(f.status.Tasks) == 0 || f.status.HasOtherMembers || len(f.silentPeers) > 0 || f.isCommitting {
		return false
	}
	for _, task := range f.status.Tasks {
		if f.silent[task.ID] || !task.LateSince.IsZero() || f.waits[task.ID].blockedSince.IsZero() {
			return false
		}
	}
	return true
}

// deadlockAction is what the leader does about a blocked job.
type deadlockAction int

const (
	keepWaiting deadlockAction = iota
	logStacks
	replaceWorkers
	replaceAll
)

// deadlockWatch decides whether a job is deadlocked. It reads no clock.
type deadlockWatch struct {
	// since is when the job became blocked under its current assignment, or zero.
	since    time.Time
	assigned uint64
	// loggedAt and replacedAt are the times of the last actions.
	loggedAt, replacedAt time.Time
}

// observe takes the latest facts, and returns what to do now.
func (w *deadlockWatch) observe(f stallFacts) deadlockAction {
	if !f.isBlocked() {
		w.since = time.Time{}
		return keepWaiting
	}
	if w.since.IsZero() || w.assigned != f.status.Assigned {
		w.since = f.now
		w.assigned = f.status.Assigned
	}
	for _, reported := range f.waits { // A process may have been active between two observations.
		w.since = wait.Later(w.since, reported.blockedSince)
	}
	switch {
	case f.now.Sub(w.since) < deadlockAfter:
		return keepWaiting
	case w.loggedAt.Before(w.since):
		w.loggedAt = f.now
		return logStacks
	case f.now.Sub(w.loggedAt) < stackTime:
		return keepWaiting
	}
	isRepeated := w.replacedAt.After(f.since)
	*w = deadlockWatch{replacedAt: f.now}
	if isRepeated {
		return replaceAll
	}
	return replaceWorkers
}

// breakDeadlock carries out an action.
func (mon *Monitor) breakDeadlock(ctx context.Context, f stallFacts, action deadlockAction) {
	switch action {
	case keepWaiting:
	case logStacks:
		mon.term.Logger().Error("training job is deadlocked; report this bug with the stacks in the run's logs",
			"training", f.status.Training, "waits", f.describeWaits())
		mon.prober.requestStacks(f.status)
	case replaceWorkers, replaceAll:
		var lost []*weirv1.TaskStatus
		for _, task := range f.status.Tasks {
			if action == replaceWorkers && task.Role != weirv1.Role_ROLE_WORKER {
				continue
			}
			lost = append(lost, &weirv1.TaskStatus{TaskId: task.ID, State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{
				Message:  "was replaced to end a deadlock, in which it was " + waitCauses[f.waits[task.ID].cause].text,
				Deadlock: true,
			}})
		}
		if err := RecordStatuses(ctx, mon.term, lost...); err != nil {
			mon.term.Logger().Info("deadlocked tasks not replaced yet", "training", f.status.Training, "error", err)
		}
	}
}

// requestStacks probes all processes of a job, and has them log their stacks.
func (p *Prober) requestStacks(status stateview.TrainingStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, task := range status.Tasks {
		if probes := p.streams[task.ID]; probes != nil {
			p.log.owesStacks[task.ID] = true
			wait.Notify(probes)
		}
	}
}

// TakeStackRequest reports whether an order to log its stacks must accompany the probe of a task.
func (p *Prober) TakeStackRequest(task string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	isRequested := p.log.owesStacks[task]
	delete(p.log.owesStacks, task)
	return isRequested
}
