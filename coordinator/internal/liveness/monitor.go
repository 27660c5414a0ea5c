// Package liveness detects failed nodes, tasks and links, and commits the entries that replace them or route around them
// (L1 to L10 in coordinator/DESIGN.md).
//
// The streams of agents and tasks report what they receive to Heartbeats, Sessions and Prober, each of which has its own
// lock. Monitor owns the three, and its loops alone act on timeouts. All of it is in memory for one term, so a new leader
// starts every lease again.
package liveness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/metrics"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/coordinator/internal/stepcache"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
)

// Monitor is the leader's failure detector.
type Monitor struct {
	term           *leader.Term
	progress       *progress.Tracker
	blockedReasons *progress.BlockedReasons
	isCommitting   func(training string) bool
	feed           *changefeed.Feed
	metrics        *metrics.Metrics

	heartbeats *Heartbeats
	sessions   *Sessions
	prober     *Prober
	suspicions *suspicions
}

// New returns a monitor whose leases start now. isCommitting reports whether the leader is committing a job's checkpoint.
func New(
	t *leader.Term, tracker *progress.Tracker, blockedReasons *progress.BlockedReasons, isCommitting func(training string) bool,
	feed *changefeed.Feed, m *metrics.Metrics,
) *Monitor {
	return &Monitor{
		term: t, progress: tracker, blockedReasons: blockedReasons, isCommitting: isCommitting, feed: feed, metrics: m,
		heartbeats: newHeartbeats(), sessions: newSessions(), prober: newProber(), suspicions: newSuspicions(),
	}
}

// Run detects and handles failures until ctx ends.
func (mon *Monitor) Run(ctx context.Context) {
	wait.All(ctx, mon.heartbeats.watchStalls, mon.watchNodes, mon.watchTasks, mon.probeJobs)
}

// Heartbeats returns the record of the agents' streams.
func (mon *Monitor) Heartbeats() *Heartbeats { return mon.heartbeats }

// Sessions returns the record of the tasks' streams.
func (mon *Monitor) Sessions() *Sessions { return mon.sessions }

// Prober returns the record of the liveness probes.
func (mon *Monitor) Prober() *Prober { return mon.prober }

// watchNodes marks a node as lost when its lease expires, and makes it register again if it returns. A new leader
// grants every node a full lease, which exceeds the time to find the leader (control.FailoverTime).
func (mon *Monitor) watchNodes(ctx context.Context) {
	ticker := time.NewTicker(mon.term.Config().Lease / 10)
	defer ticker.Stop()
	silent := make(map[string]bool)
	for wait.Tick(ctx, ticker.C) {
		lease := mon.term.Config().Lease + mon.term.Slack()
		for _, node := range mon.connectedNodes() {
			silence := mon.heartbeats.Silence(node)
			if now := silence > ShortSilence; now != silent[node] {
				silent[node] = now
				mon.feed.NoteNode(node)
			}
			if silence <= lease {
				continue
			}
			lost := &weirv1.NodeLost{Name: node, Reason: fmt.Sprintf("no heartbeat for %v", silence.Round(time.Second))}
			if err := MarkNodeLost(ctx, mon.term, lost); err != nil {
				mon.term.Logger().Info("cannot mark the node as lost yet", "node", node, "error", err)
			} else {
				mon.metrics.NodesLost.Inc()
			}
		}
		mon.heartbeats.closeLostStreams(mon.connectedNodes)
		mon.removeOldNodes(ctx)
	}
}

// removeOldNodes removes the nodes that have been disconnected for too long.
func (mon *Monitor) removeOldNodes(ctx context.Context) {
	var old []string
	mon.term.View(func(m *state.Machine) { old = m.ExpiredNodes(time.Now()) })
	if len(old) > 0 { // One entry removes all of them.
		if err := MarkNodeLost(ctx, mon.term, &weirv1.NodeLost{Name: old[0], Reason: "was disconnected for too long"}); err != nil {
			mon.term.Logger().Info("cannot remove disconnected nodes yet", "nodes", old, "error", err)
		}
	}
}

// IsSilent reports whether a node is not currently sending heartbeats. Such a node gets no new tasks.
func (mon *Monitor) IsSilent(node schedule.Node) bool {
	_, ok := mon.heartbeats.aliveSince(node.Name)
	return !ok
}

// MayLive returns a predicate for the tasks that may be alive although their node is away: those that are connected to
// this leader. At the start of a term it accepts all tasks, since they may still be looking for the leader (L2).
func (mon *Monitor) MayLive() func(taskID string) bool {
	if time.Since(mon.heartbeats.listeningSince()) < control.FailoverTime {
		return func(string) bool { return true }
	}
	return mon.sessions.isConnected
}

func (mon *Monitor) connectedNodes() (names []string) {
	mon.term.View(func(m *state.Machine) { names = m.Connected() })
	return names
}

// joinLeases is the time that a new process has to join, in leases.
const joinLeases = 3

// watchTasks replaces tasks that have been unreachable for a lease although their node is alive: serving replicas, and
// tasks whose step has stalled. A training job that makes progress needs no coordinator, so its tasks are left alone.
// This is a fallback, as agents report most exits much sooner.
func (mon *Monitor) watchTasks(ctx context.Context) {
	ticker := time.NewTicker(mon.term.Config().Lease / 10)
	defer ticker.Stop()
	for wait.Tick(ctx, ticker.C) {
		var tasks map[string]stateview.SessionTask
		mon.term.View(func(m *state.Machine) { tasks = stateview.SessionTasks(m) })
		mon.sessions.keepOnly(tasks)
		slack := mon.term.Slack()
		for id, task := range tasks {
			start, ok := mon.heartbeats.aliveSince(task.Node)
			if !ok {
				continue // The task may be stalled or partitioned with its node, and return with it.
			}
			lease := mon.term.Config().Lease
			if !task.Joined {
				lease *= joinLeases
			}
			if task.Started.After(start) {
				start = task.Started
			}
			since, absent := mon.sessions.absentSince(id, start)
			if since.Before(start) {
				since = start
			}
			silence := time.Since(since)
			if absent && silence >= lease+slack && mon.progress.SinceLast(task.Step) >= lease && silence >= mon.rebuildTimeOf(task.Step, id) {
				mon.replaceSilent(ctx, id, silence)
			}
		}
	}
}

// rebuildTimeOf is like rebuildTime, but looks up the job and the task by id. It returns 0 unless the task has joined a
// running training job.
func (mon *Monitor) rebuildTimeOf(training, taskID string) time.Duration {
	var status stateview.TrainingStatus
	mon.term.View(func(m *state.Machine) { status, _ = stateview.TrainingStatusOf(m, training) })
	if i := slices.IndexFunc(status.Tasks, func(t stateview.TrainingTask) bool { return t.ID == taskID }); i >= 0 {
		return rebuildTime(status.Tasks[i], status)
	}
	return 0
}

func (mon *Monitor) replaceSilent(ctx context.Context, taskID string, silence time.Duration) {
	mon.term.Logger().Warn("replacing an unreachable task", "task", taskID, "for", silence)
	err := RecordStatuses(ctx, mon.term, &weirv1.TaskStatus{
		TaskId: taskID, State: weirv1.TaskState_TASK_STATE_LOST,
		Exit: &weirv1.Exit{Message: fmt.Sprintf("was unreachable for %v", silence.Round(time.Second))},
	})
	if err != nil {
		mon.term.Logger().Info("task not replaced yet", "task", taskID, "error", err)
	}
}

// RecordAgentExit marks a node as stopped and its tasks as lost, except for the surviving ones.
func RecordAgentExit(ctx context.Context, t *leader.Term, node string, surviving []string) error {
	if err := MarkNodeLost(ctx, t, StoppedNode(node)); err != nil {
		return err
	}
	alive := make(map[string]bool)
	for _, id := range surviving {
		alive[id] = true
	}
	return MarkTasksLost(ctx, t, node, alive, "exited with its node's agent")
}

// StoppedNode describes the loss of a node whose agent was stopped.
func StoppedNode(name string) *weirv1.NodeLost {
	return &weirv1.NodeLost{Name: name, Reason: "its agent was stopped", Stopped: true}
}

// MarkNodeLost commits the loss of a node.
func MarkNodeLost(ctx context.Context, t *leader.Term, lost *weirv1.NodeLost) error {
	t.Logger().Info("node leaving", "node", lost.Name, "reason", lost.Reason)
	return t.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_NodeLost{NodeLost: lost}})
}

// MarkTasksLost marks all running tasks of a node as lost, except for those in alive.
func MarkTasksLost(ctx context.Context, t *leader.Term, node string, alive map[string]bool, reason string) error {
	var running []string
	t.View(func(m *state.Machine) { running = m.Running(node) })
	var lost []*weirv1.TaskStatus
	for _, id := range running {
		if !alive[id] {
			lost = append(lost, &weirv1.TaskStatus{
				TaskId: id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{Message: reason, WithNode: true},
			})
		}
	}
	return RecordStatuses(ctx, t, lost...)
}

// RecordStatuses commits task statuses in order. It skips those that the state already has, since a reconnecting agent
// resends many. A status that the state machine rejects is not an error: it belongs to a task that was replaced.
func RecordStatuses(ctx context.Context, t *leader.Term, statuses ...*weirv1.TaskStatus) error {
	t.View(func(m *state.Machine) { statuses = slices.DeleteFunc(slices.Clone(statuses), m.Observed) })
	entries := make([]*weirv1.Entry, len(statuses))
	for i, s := range statuses {
		entries[i] = &weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: s}}
	}
	results, err := t.ProposeAll(ctx, entries)
	for i, result := range results {
		if result.Err != nil && !errors.Is(result.Err, rules.ErrStale) {
			t.Logger().Warn("task status rejected", "task", statuses[i].GetTaskId(), "error", result.Err)
		}
		if result.Err == nil && statuses[i].GetState() == weirv1.TaskState_TASK_STATE_ENDED { // It may be a cacheable command.
			stepcache.Record(ctx, t, statuses[i].GetTaskId())
		}
	}
	return err
}
