package liveness

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
)

// A job is reported as stalled when its next training step is overdue (L9). If no cause is known, the report comes later,
// because the step may simply be slow.

const (
	// minStall is the shortest stall that is reported. Most recoveries end sooner.
	minStall = 3 * time.Second
	// minUnexplainedStall replaces minStall if no cause is known, and minFirstStall applies until the job's step time is
	// known.
	minUnexplainedStall = 10 * time.Second
	minFirstStall       = 30 * time.Second
	// minSilence is how long a probe is unanswered before a stall is attributed to the process.
	minSilence = time.Second
	// stallRefresh is how often the watchers of a stalled job are woken, so that they show its duration.
	stallRefresh = 5 * time.Second
	// maxNamed limits the processes or links that a reason names.
	maxNamed = 3
	// checkNetwork is appended to the list of failed links. A wrong MTU is easy to miss, because pings still succeed.
	checkNetwork = " (check the network and its MTU)"
)

// stallWatch is the state that watchStall keeps for a job.
type stallWatch struct {
	// began is when this leader first saw the job running.
	began      time.Time
	reported   stateview.Stall
	reportedAt time.Time
	deadlock   deadlockWatch
}

// stallFacts is what the leader knows about a job that has published no version since some time.
type stallFacts struct {
	status     stateview.TrainingStatus
	since, now time.Time
	// stepTime is the usual time between versions, or 0 if it is unknown. firstStep is the duration of the first training
	// step, or 0 if no step has completed.
	stepTime, firstStep time.Duration
	// isComplete is set if the last version is published.
	isComplete bool
	// silent holds the processes that do not respond to the leader. silentPeers maps a process to the peer that does not
	// respond to it.
	silent      map[string]bool
	silentPeers map[string]string
	// waits holds what each process waits for, if it has reported that recently.
	waits map[string]reportedWait
	// isCommitting is set while a checkpoint of the job waits only for the leader.
	isCommitting bool
}

// watchStall publishes whether a job is stalled, ends a deadlock, and returns the updated state.
func (mon *Monitor) watchStall(ctx context.Context, training string, w stallWatch, now time.Time) stallWatch {
	if w.began.IsZero() {
		w.began = now
	}
	advancedAt, stepTime := mon.progress.Pace(training)
	f := stallFacts{since: wait.Later(advancedAt, w.began), now: now, stepTime: stepTime, isComplete: mon.progress.IsComplete(training)}
	f.firstStep = f.since.Sub(w.began)
	var stall stateview.Stall
	if f.isOverdue() {
		var running bool
		mon.term.View(func(m *state.Machine) { f.status, running = stateview.TrainingStatusOf(m, training) })
		if running {
			f.silent, f.silentPeers = mon.silences(f.status, f.since, now)
			f.waits = mon.prober.waitsOf(f.status, now)
			f.isCommitting = mon.isCommitting(training)
			stall = f.diagnose()
		}
	}
	mon.breakDeadlock(ctx, f, w.deadlock.observe(f))
	if stall != w.reported || (stall.Reason != "" && now.Sub(w.reportedAt) >= stallRefresh) {
		mon.blockedReasons.SetStall(training, stall)
		w.reported, w.reportedAt = stall, now
	}
	return w
}

// silences returns stallFacts.silent, and the silent peers that were reported after since.
func (mon *Monitor) silences(status stateview.TrainingStatus, since, now time.Time) (silent map[string]bool, peers map[string]string) {
	silent, peers = make(map[string]bool), make(map[string]string)
	for _, task := range status.Tasks {
		silent[task.ID] = !mon.sessions.isConnected(task.ID) // A keepalive closes the stream of a frozen process.
	}
	mon.prober.mu.Lock()
	defer mon.prober.mu.Unlock()
	for _, task := range status.Tasks {
		if probedAt, open := mon.prober.log.probedAt[task.ID]; open && now.Sub(probedAt) >= minSilence {
			silent[task.ID] = true
		}
		if peer := mon.prober.log.silentPeers[task.ID]; peer.reportedAt.After(since) && now.Sub(peer.reportedAt) < minFirstStall {
			peers[task.ID] = peer.task
		}
	}
	return silent, peers
}

// isOverdue reports whether the job has waited long enough to count as stalled, provided that a cause is known.
func (f stallFacts) isOverdue() bool {
	return f.now.Sub(f.since) >= max(minStall, f.stepTime+f.stepTime/2)
}

// diagnose returns the stall of a job, or the zero value if it has none.
func (f stallFacts) diagnose() stateview.Stall {
	if !f.isOverdue() {
		return stateview.Stall{}
	}
	if f.status.IsResized && f.firstStep == 0 { // Those replacements are part of the start-up.
		if f.now.Sub(f.since) < minFirstStall {
			return stateview.Stall{}
		} else if f.status.IsResizing {
			return stateview.Stall{Since: f.since, Reason: "waiting for processes with enough memory for the model"}
		}
	}
	if causes := f.causes(); len(causes) > 0 {
		return stateview.Stall{Since: f.since, Reason: "waiting for " + strings.Join(causes, ", and for ")}
	}
	limit := max(minUnexplainedStall, 3*f.stepTime)
	if f.stepTime == 0 {
		startup := time.Duration(f.status.Footprint.GetStartupMs()) * time.Millisecond
		limit = max(minFirstStall, 2*(f.firstStep-startup))
	}
	needsNoStep := f.isComplete || f.status.IsStream
	if f.now.Sub(f.since) < limit || (needsNoStep && !f.isBlocked()) {
		return stateview.Stall{}
	}
	reason := "all processes respond, and no failed link is reported"
	if len(f.waits) > 0 {
		reason = f.describeWaits()
	}
	if f.firstStep == 0 && f.status.RunsProgram && f.status.Footprint.GetStartupMs() == 0 {
		workers := f.names(func(t stateview.TrainingTask) bool { return t.Role == weirv1.Role_ROLE_WORKER })
		reason = "waiting for the start-up of " + listSome(workers)
	}
	return stateview.Stall{Since: f.since, Reason: reason, IsGuess: true}
}

// causes returns what the job is known to wait for.
func (f stallFacts) causes() (causes []string) {
	switch silent := f.names(func(t stateview.TrainingTask) bool { return f.silent[t.ID] }); {
	case len(silent) == 1:
		causes = append(causes, silent[0]+", which does not respond")
	case len(silent) > 1:
		causes = append(causes, listSome(silent)+", which do not respond")
	}
	if links := f.failedLinks(); len(links) == 1 {
		causes = append(causes, "the failed link "+links[0]+checkNetwork)
	} else if len(links) > 1 {
		causes = append(causes, "the failed links "+listSome(links)+checkNetwork)
	}
	var missing []string
	for _, task := range f.status.Missing {
		missing = append(missing, nameOf(task))
	}
	if len(missing) > 0 {
		cause := "the replacement of " + listSome(missing)
		working := f.names(func(t stateview.TrainingTask) bool { return t.Role == weirv1.Role_ROLE_WORKER })
		if len(working) > 0 && len(working) < f.status.Needed[weirv1.Role_ROLE_WORKER] {
			cause += " (the replicas do not fit in the memory of the other workers)"
		}
		causes = append(causes, cause)
	}
	if len(causes) > 0 || f.isComplete || f.status.IsStream {
		return causes
	}
	isStarting := func(t stateview.TrainingTask) bool { return t.Joined.After(f.since) && !f.waits[t.ID].isForPeers() }
	if starting := f.names(isStarting); len(starting) > 0 {
		return []string{"the start-up of " + listSome(starting)}
	}
	return nil
}

// failedLinks describes the reported links between processes that respond to the leader. It prefers links that cross
// nodes and have a working process at each end, and returns the other links only as a fallback.
func (f stallFacts) failedLinks() []string {
	var blocking, others []string
	for _, task := range f.status.Tasks {
		i := slices.IndexFunc(f.status.Tasks, func(t stateview.TrainingTask) bool { return t.ID == f.silentPeers[task.ID] })
		if i < 0 || f.silent[task.ID] || f.silent[f.status.Tasks[i].ID] {
			continue
		}
		peer := f.status.Tasks[i]
		link := "from " + nameOf(task) + " to " + nameOf(peer)
		if task.LateSince.IsZero() && peer.LateSince.IsZero() && task.Node != peer.Node {
			blocking = append(blocking, link)
		} else {
			others = append(others, link)
		}
	}
	if len(blocking) > 0 {
		return blocking
	}
	return others
}

// names returns the names of the selected processes. It omits processes that are set aside, because the job does not wait
// for them.
func (f stallFacts) names(selects func(stateview.TrainingTask) bool) (names []string) {
	for _, task := range f.status.Tasks {
		if task.LateSince.IsZero() && selects(task) {
			names = append(names, nameOf(task))
		}
	}
	return names
}

// nameOf names a process as events do, such as "ps 1 on n2".
func nameOf(task stateview.TrainingTask) string {
	id, _ := taskid.Parse(task.ID) // TrainingStatusOf returns only valid ids.
	if task.Node == "" {
		return taskid.DescribeSlot(id)
	}
	return taskid.DescribeSlot(id) + " on " + task.Node
}

func listSome(names []string) string {
	if len(names) > maxNamed {
		names = append(names[:maxNamed:maxNamed], fmt.Sprintf("%d more", len(names)-maxNamed))
	}
	return humanize.List(names, "and")
}
