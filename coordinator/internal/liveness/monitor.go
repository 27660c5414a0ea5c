// Package liveness detects failed nodes, tasks and links, and commits the entries that replace them or route around them
// (L1 to L7 in coordinator/DESIGN.md).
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
	"github.com/weir-ml/weir/coordinator/internal/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/metrics"
	"github.com/weir-ml/weir/coordinator/internal/progress"
	"github.com/weir-ml/weir/coordinator/internal/stepcache"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
)

// Monitor is the leader's failure detector.
type Monitor struct {
	term      *leader.Term
	progress  *progress.Tracker
	obstacles *progress.Obstacles
	feed      *changefeed.Feed
	metrics   *metrics.Metrics

	heartbeats *Heartbeats
	sessions   *Sessions
	prober     *Prober
	suspicions *suspicions
}

// New returns a monitor whose leases start now.
func New(t *leader.Term, tracker *progress.Tracker, obstacles *progress.Obstacles, feed *changefeed.Feed, m *metrics.Metrics) *Monitor {
	return &Monitor{
		term: t, progress: tracker, obstacles: obstacles, feed: feed, metrics: m,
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

// watchNodes gives up nodes that were silent for longer than their lease, and lets those that are back introduce themselves again.
// A new leader gives all of them a whole lease, which is longer than their search for it (control.SearchTime).
func (mon *Monitor) watchNodes(ctx context.Context) {
	ticker := time.NewTicker(mon.term.Config().Lease / 10)
	defer ticker.Stop()
	silent := make(map[string]bool)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, node := range mon.connectedNodes() {
			silence := mon.heartbeats.Silence(node)
			if now := silence > ShortSilence; now != silent[node] {
				silent[node] = now
				mon.feed.NoteNode(node)
			}
			if silence <= mon.term.Config().Lease {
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

// removeOldNodes takes those off the list that have been away for long.
func (mon *Monitor) removeOldNodes(ctx context.Context) {
	var old []string
	mon.term.View(func(m *state.Machine) {
		if m.Has(state.RuleNodesReturn) {
			old = m.Forgettable(time.Now())
		}
	})
	if len(old) > 0 { // one entry takes them all
		if err := MarkNodeLost(ctx, mon.term, &weirv1.NodeLost{Name: old[0], Reason: "was disconnected for too long"}); err != nil {
			mon.term.Logger().Info("cannot remove disconnected nodes yet", "nodes", old, "error", err)
		}
	}
}

// IsSilent reports whether a node says nothing at the moment, so that it gets nothing new.
func (mon *Monitor) IsSilent(node schedule.Node) bool {
	_, ok := mon.heartbeats.aliveSince(node.Name)
	return !ok
}

// MayLive returns a function that says which tasks live although their nodes are away: those that speak to this leader, and at first all,
// since they may be on their way to it.
func (mon *Monitor) MayLive() func(taskID string) bool {
	if mon.heartbeats.uptime() < control.SearchTime {
		return func(string) bool { return true }
	}
	return mon.sessions.isConnected
}

func (mon *Monitor) connectedNodes() (names []string) {
	mon.term.View(func(m *state.Machine) { names = m.Connected() })
	return names
}

// joinLeases is how many leases a new process may take to join.
const joinLeases = 3

// watchTasks replaces tasks that are out of touch while their node speaks: replicas, and those that hold up their step. A training that
// goes on needs no coordinator, so its tasks are left alone. Most ends of tasks reach the leader much sooner, by their agents.
func (mon *Monitor) watchTasks(ctx context.Context) {
	ticker := time.NewTicker(mon.term.Config().Lease / 10)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		var speakers map[string]state.Speaker
		mon.term.View(func(m *state.Machine) { speakers = m.Speakers() })
		mon.sessions.keepOnly(speakers)
		for id, speaker := range speakers {
			start, ok := mon.heartbeats.aliveSince(speaker.Node)
			if !ok {
				continue // it may hang or be cut off together with its node, and come back with it
			}
			lease := mon.term.Config().Lease
			if !speaker.Joined {
				lease *= joinLeases
			}
			if speaker.Started.After(start) {
				start = speaker.Started
			}
			since, absent := mon.sessions.absentSince(id, start)
			if since.Before(start) {
				since = start
			}
			if silence := time.Since(since); absent && silence >= lease && mon.progress.SinceLast(speaker.Step) >= lease {
				mon.replaceSilent(ctx, id, silence)
			}
		}
	}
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

// RecordAgentExit takes leave of a node whose agent has ended. The tasks of staying go on without it.
func RecordAgentExit(ctx context.Context, t *leader.Term, node string, staying []string) error {
	if err := MarkNodeLost(ctx, t, StoppedNode(node)); err != nil {
		return err
	}
	living := make(map[string]bool)
	for _, id := range staying {
		living[id] = true
	}
	return MarkTasksLost(ctx, t, node, living, "exited with its node's agent")
}

// StoppedNode describes the loss of a node whose agent was stopped.
func StoppedNode(name string) *weirv1.NodeLost {
	return &weirv1.NodeLost{Name: name, Reason: "its agent was stopped", Stopped: true}
}

// MarkNodeLost commits the loss of a node.
func MarkNodeLost(ctx context.Context, t *leader.Term, lost *weirv1.NodeLost) error {
	t.Logger().Info("node leaving", "node", lost.Name, "reason", lost.Reason)
	lost.Stopped = lost.Stopped && t.Has(state.RuleNodesReturn)
	_, err := t.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_NodeLost{NodeLost: lost}})
	return err
}

// MarkTasksLost records that no process of a node lives but these.
func MarkTasksLost(ctx context.Context, t *leader.Term, node string, living map[string]bool, reason string) error {
	var running []string
	t.View(func(m *state.Machine) { running = m.Running(node) })
	var gone []*weirv1.TaskStatus
	for _, id := range running {
		if !living[id] {
			gone = append(gone, &weirv1.TaskStatus{
				TaskId: id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{Message: reason, WithNode: true},
			})
		}
	}
	return RecordStatuses(ctx, t, gone...)
}

// RecordStatuses records statuses in their order, but for those that the state has: an agent that comes back repeats much. One that the state
// machine refuses is as good as recorded: it is about a task that was replaced.
func RecordStatuses(ctx context.Context, t *leader.Term, statuses ...*weirv1.TaskStatus) error {
	t.View(func(m *state.Machine) { statuses = slices.DeleteFunc(slices.Clone(statuses), m.Observed) })
	entries := make([]*weirv1.Entry, len(statuses))
	for i, s := range statuses {
		if s.GetExit().GetWithNode() {
			s.Exit.WithNode = t.Has(state.RuleNodesReturn)
		}
		entries[i] = &weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: s}}
	}
	results, err := t.ProposeAll(ctx, entries)
	for i, result := range results {
		if result.Err != nil && !errors.Is(result.Err, state.ErrStale) {
			t.Logger().Warn("task status rejected", "task", statuses[i].GetTaskId(), "error", result.Err)
		}
		if result.Err == nil && statuses[i].GetState() == weirv1.TaskState_TASK_STATE_ENDED { // a command, perhaps
			stepcache.Record(ctx, t, statuses[i].GetTaskId())
		}
	}
	return err
}
