package liveness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/linkfail"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// suspicions holds the failed links that the processes of each training job have reported. RPC handlers only add
// reports. The liveness loop alone acts on them, one verdict at a time, so no two verdicts race.
type suspicions struct {
	mu         sync.Mutex // guards byTraining and its trackers
	byTraining map[string]*linkfail.Tracker
}

func newSuspicions() *suspicions {
	return &suspicions{byTraining: make(map[string]*linkfail.Tracker)}
}

// withTracker calls f with the tracker of a job.
func (s *suspicions) withTracker(training string, f func(*linkfail.Tracker)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byTraining[training] == nil {
		s.byTraining[training] = new(linkfail.Tracker)
	}
	f(s.byTraining[training])
}

// ClearSuspicions drops the reports of a job that has made progress.
func (mon *Monitor) ClearSuspicions(training string) {
	mon.suspicions.withTracker(training, func(links *linkfail.Tracker) { links.Progress(time.Now()) })
}

// keepOnly drops all trackers except those of the given jobs.
func (s *suspicions) keepOnly(jobs map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byTraining, func(id string, _ *linkfail.Tracker) bool { _, ok := jobs[id]; return !ok })
}

// penalized is linkfail.Tracker.Penalized.
func (s *suspicions) penalized(training, task string, now time.Time) (peerNode string, ok bool) {
	s.withTracker(training, func(links *linkfail.Tracker) { peerNode, ok = links.Penalized(task, now) })
	return peerNode, ok
}

// ReportLinkFailure records that a process gets no response from a peer, and has the liveness loop probe the whole job.
func (mon *Monitor) ReportLinkFailure(reporter string, report *weirv1.Accusation) {
	mon.term.Config().Faults.At(fault.AccusationHeard, fault.LatestVersion)
	var assignment *weirv1.Assignment
	mon.term.View(func(m *state.Machine) {
		if task, err := stateview.TaskOf(m, reporter); err == nil {
			assignment = task.Assignment
		}
	})
	if assignment.GetFence().GetIndex() != report.GetFence().GetIndex() || assignment == nil {
		return // The report is for an earlier assignment.
	}
	mon.prober.suspect(assignment.Training)
	mon.suspicions.withTracker(assignment.Training, func(links *linkfail.Tracker) {
		links.Report(reporter, report.TaskId, report.Reason, time.Now())
	})
}

// routeAround applies the next verdict on the failed links of a job. It returns true if it has proposed an entry, after
// which status is out of date.
func (mon *Monitor) routeAround(ctx context.Context, status stateview.TrainingStatus, slack time.Duration, now time.Time) (proposed bool) {
	processes := status.Processes(func(task string) bool { return mon.sessions.isConnected(task) && !mon.prober.isOverdue(task, now) })
	var v linkfail.Verdict
	mon.suspicions.withTracker(status.Training, func(links *linkfail.Tracker) {
		links.Slack, links.Cost = slack, 0
		for _, task := range status.Tasks {
			links.Cost = max(links.Cost, rebuildTime(task, status))
		}
		v = links.Decide(processes, now)
	})
	if v.Action == linkfail.None {
		mon.setLinkReason(status.Training, "")
		return false
	}
	reason := fmt.Sprintf("has a failed link to %s (%s)", stateview.DescribeProcess(v.Peer), v.Reason)
	if v.Action == linkfail.Wait {
		mon.setLinkReason(status.Training, fmt.Sprintf("%s %s, and the job needs both processes; check the network between their nodes",
			stateview.DescribeProcess(v.Process), reason))
		return false
	}
	mon.term.Logger().Warn("routing around a failed link", "task", v.Process.ID, "peer", v.Peer.ID, "reason", v.Reason)
	var err error
	if v.Action == linkfail.Replace {
		err = mon.replaceAtLink(ctx, v.Process.ID, reason, v.Process.Node, v.Peer.Node)
	} else {
		late := &weirv1.TaskLate{TaskId: v.Process.ID, Reason: reason, Peer: v.Peer.ID}
		err = mon.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Late{Late: late}})
	}
	if err != nil {
		mon.term.Logger().Info("cannot apply the recovery action for a failed link", "task", v.Process.ID, "error", err)
		mon.suspicions.withTracker(status.Training, func(links *linkfail.Tracker) { links.Rejected(v) })
		return true
	}
	mon.suspicions.withTracker(status.Training, func(links *linkfail.Tracker) { links.Applied(v, now) })
	return true
}

// setLinkReason sets the reason that is shown while a job waits for a link. An empty reason clears it.
func (mon *Monitor) setLinkReason(training, reason string) {
	mon.blockedReasons.SetTask(training+"/link", reason)
}

// replaceAtLink restarts a process that holds no state, if possible away from the nodes of its failed link.
func (mon *Monitor) replaceAtLink(ctx context.Context, task, reason string, nodes ...string) error {
	exit := &weirv1.Exit{Message: "was replaced because it " + reason, FailedLink: slices.Compact(nodes)}
	return RecordStatuses(ctx, mon.term, &weirv1.TaskStatus{TaskId: task, State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit})
}

// replaceLate replaces a process that has been set aside for replaceLateAfter.
func (mon *Monitor) replaceLate(ctx context.Context, training string, task stateview.TrainingTask, now time.Time) {
	peerNode, penalized := mon.suspicions.penalized(training, task.ID, now)
	if !penalized {
		mon.replaceSilent(ctx, task.ID, now.Sub(task.LateSince))
	} else if err := mon.replaceAtLink(ctx, task.ID, "still has a failed link to "+peerNode, task.Node, peerNode); err != nil {
		mon.term.Logger().Info("task not replaced yet", "task", task.ID, "error", err)
	}
}
