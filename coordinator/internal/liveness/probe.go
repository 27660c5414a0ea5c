package liveness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/control/overload"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// A training job that publishes no versions may be waiting for a long training step, for the blob store, or for a
// frozen or partitioned process. To distinguish these, the leader probes all processes of the job, and marks as late
// those that do not respond while others do (L5 to L8).

const (
	// stallAfter is the minimum time without a new version before a job is probed. It can be short, because probes are
	// cheap.
	stallAfter = 500 * time.Millisecond
	// probeTimeout is the minimum time that a process has to respond. It doubles each time the process was late, up to
	// maxLapses times.
	probeTimeout = 500 * time.Millisecond
	maxLapses    = 4
	// replaceLateAfter is how long a late process keeps its slot.
	replaceLateAfter = time.Minute
)

// probeLog records probes and responses by task. It reads no clock and is not safe for concurrent use.
type probeLog struct {
	// probedAt holds the time of each task's oldest unanswered probe.
	probedAt    map[string]time.Time
	respondedAt map[string]time.Time
	// slow holds the delays of each task's responses.
	slow map[string]overload.Delays
	// silentPeers holds the latest peer from which each task got no response. It only explains stalls, whereas
	// the failures in a linkfail.Tracker lead to verdicts.
	silentPeers map[string]silentPeer
	waits       map[string]reportedWait
	// owesStacks holds the tasks that must log their stacks.
	owesStacks map[string]bool
}

type silentPeer struct {
	task       string
	reportedAt time.Time
}

func newProbeLog() *probeLog {
	return &probeLog{
		probedAt: make(map[string]time.Time), respondedAt: make(map[string]time.Time),
		slow: make(map[string]overload.Delays), silentPeers: make(map[string]silentPeer),
		waits: make(map[string]reportedWait), owesStacks: make(map[string]bool),
	}
}

// recordProbe records that a probe was sent. It does not extend the deadline of an outstanding probe.
func (l *probeLog) recordProbe(task string, now time.Time) {
	if l.probedAt[task].IsZero() {
		l.probedAt[task] = now
	}
}

// recordResponse records a response. Any message from the task counts as one.
func (l *probeLog) recordResponse(task string, now time.Time) {
	if probedAt, open := l.probedAt[task]; open {
		delays := l.slow[task]
		delays.Add(now.Sub(probedAt), now)
		l.slow[task] = delays
	}
	delete(l.probedAt, task)
	l.respondedAt[task] = now
}

// forget drops a task whose stream has closed.
func (l *probeLog) forget(task string) {
	delete(l.probedAt, task)
	delete(l.respondedAt, task)
	delete(l.slow, task)
	delete(l.silentPeers, task)
	delete(l.waits, task)
	delete(l.owesStacks, task)
}

// slack returns the time by which the timeouts of a job are extended: for the stalls of the leader, and for the slow
// responses of the job's slowest process. Other jobs may run on healthy nodes, and are not affected.
func (l *probeLog) slack(status stateview.TrainingStatus, stalls time.Duration, now time.Time) time.Duration {
	var slowest time.Duration
	for _, task := range status.Tasks {
		slowest = max(slowest, l.slow[task.ID].Slack(now))
	}
	return min(stalls+slowest, overload.MaxSlack)
}

// extendDeadlines extends all outstanding probes by the duration of a leader stall.
func (l *probeLog) extendDeadlines(pause time.Duration) {
	for task, probedAt := range l.probedAt {
		l.probedAt[task] = probedAt.Add(pause)
	}
}

// unresponsive returns the processes of a job whose probe has timed out, with the age of each probe. stepTime is the
// usual time between two versions. If no process has responded, it returns nil, because a partition has cut off either
// the leader or a machine that runs all of the processes (L6).
func (l *probeLog) unresponsive(status stateview.TrainingStatus, stepTime, slack time.Duration, now time.Time) map[string]time.Duration {
	late, othersResponded := make(map[string]time.Duration), false
	for _, task := range status.Tasks {
		probedAt, open := l.probedAt[task.ID]
		if !open {
			othersResponded = othersResponded || !l.respondedAt[task.ID].IsZero()
			continue
		}
		if silence := now.Sub(probedAt); task.LateSince.IsZero() && silence >= timeoutFor(task, status, stepTime, now)+slack {
			late[task.ID] = silence
		}
	}
	if !othersResponded {
		return nil
	}
	return late
}

const (
	// probeTick is how often jobs are checked for stalls.
	probeTick = 100 * time.Millisecond
	// listInterval is how often the list of training jobs is refreshed.
	listInterval = time.Second
	// probeInterval is the time from a response to the next probe of the same process.
	probeInterval = 500 * time.Millisecond
)

// Prober schedules liveness probes for the processes of training jobs, and records their responses.
type Prober struct {
	mu  sync.Mutex // guards the fields below
	log *probeLog
	// streams holds, by task, the channel that triggers a probe on its stream.
	streams map[string]chan struct{}
	// suspectedUntil holds the jobs with a reported link failure, and the time until which they are probed.
	suspectedUntil map[string]time.Time
}

func newProber() *Prober {
	return &Prober{
		log: newProbeLog(), streams: make(map[string]chan struct{}),
		suspectedUntil: make(map[string]time.Time),
	}
}

// Register adds a task's stream. The caller must send a probe whenever it receives from probes, and call unregister
// when the stream ends.
func (p *Prober) Register(task string) (probes chan struct{}, unregister func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	probes = make(chan struct{}, 1)
	p.streams[task] = probes
	p.log.recordResponse(task, time.Now())
	return probes, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.streams[task] == probes {
			delete(p.streams, task)
			p.log.forget(task)
		}
	}
}

// RecordProbe records that a probe is being sent to a task.
func (p *Prober) RecordProbe(task string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log.recordProbe(task, time.Now())
}

// RecordResponse records that a message from a task has arrived.
func (p *Prober) RecordResponse(task string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams[task] != nil {
		p.log.recordResponse(task, time.Now())
	}
}

// RecordSilentPeer records that a task gets no response from a peer, to explain a stall.
func (p *Prober) RecordSilentPeer(task, peer string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams[task] != nil {
		p.log.silentPeers[task] = silentPeer{peer, time.Now()}
	}
}

// suspect causes a job to be probed for a short time, even if it is making progress.
func (p *Prober) suspect(training string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suspectedUntil[training] = time.Now().Add(2 * probeInterval)
}

func (p *Prober) isSuspected(training string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return now.Before(p.suspectedUntil[training])
}

// extendDeadlines extends all outstanding probes by the duration of a leader stall.
func (p *Prober) extendDeadlines(pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log.extendDeadlines(pause)
}

// expire drops old entries from suspectedUntil.
func (p *Prober) expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	expired := func(_ string, deadline time.Time) bool { return now.After(deadline.Add(replaceLateAfter)) }
	maps.DeleteFunc(p.suspectedUntil, expired)
}

// isOverdue reports whether a process has left a probe unanswered for longer than a healthy one does.
func (p *Prober) isOverdue(task string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	probedAt, open := p.log.probedAt[task]
	return open && now.Sub(probedAt) >= timescale.Of(probeTimeout)
}

// slack is probeLog.slack.
func (p *Prober) slack(w stateview.TrainingStatus, stalls time.Duration, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.slack(w, stalls, now)
}

// probe triggers the probes that are due for a job. It returns the processes that have timed out, and the late ones
// that have responded again.
func (p *Prober) probe(w stateview.TrainingStatus, stepTime, slack time.Duration, now time.Time) (late map[string]time.Duration, recovered []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	late = p.log.unresponsive(w, stepTime, slack, now)
	for _, task := range w.Tasks {
		lastHeard := p.log.respondedAt[task.ID]
		if !task.LateSince.IsZero() && lastHeard.After(task.LateSince) {
			recovered = append(recovered, task.ID)
		}
		if now.Sub(lastHeard) < probeInterval {
			continue
		}
		wait.Notify(p.streams[task.ID]) // The channel is nil if the task has no stream.
	}
	return late, recovered
}

// probeJobs reassigns the work of unresponsive training processes, and gives the work back when they recover. It runs
// until ctx is canceled.
func (mon *Monitor) probeJobs(ctx context.Context) {
	ticker := time.NewTicker(probeTick)
	defer ticker.Stop()
	var jobs map[string]bool
	var listedAt time.Time
	assigned := make(map[string]jobWatch)
	for last := time.Now(); ; {
		if !wait.Tick(ctx, ticker.C) {
			return
		}
		now := time.Now()
		if pause := now.Sub(last) - probeTick; pause > probeTick/2 {
			mon.prober.extendDeadlines(pause)
		}
		last = now
		if now.Sub(listedAt) >= listInterval {
			mon.term.View(func(m *state.Machine) { jobs = m.Trainings() })
			listedAt = now
			mon.prober.expire(now)
			mon.suspicions.keepOnly(jobs)
		}
		known := make(map[string]jobWatch, len(jobs))
		for training, late := range jobs {
			job := assigned[training]
			job.hasUnresponsive = job.hasUnresponsive || late
			job = mon.checkJob(ctx, training, job, now)
			job.stall = mon.watchStall(ctx, training, job.stall, now)
			known[training] = job
		}
		for training, job := range assigned {
			if _, running := known[training]; !running {
				mon.setLinkReason(training, "")
				if job.stall.reported.Reason != "" {
					mon.blockedReasons.SetStall(training, stateview.Stall{})
				}
			}
		}
		assigned = known
		if len(jobs) == 0 { // Skip the ticks before the next listing.
			wait.Until(ctx, nil, listedAt.Add(listInterval-probeTick))
			ticker.Reset(probeTick)
			last = time.Now()
		}
	}
}

// jobWatch is the state that probeJobs keeps for a job. The index field identifies the job's assignment, and the at field
// records when the leader first saw that assignment.
type jobWatch struct {
	index uint64
	at    time.Time
	// hasUnresponsive is set if a process of the job is unresponsive.
	hasUnresponsive bool
	// async is set if new versions do not prove that all workers are alive, so the job is probed continuously.
	async bool
	stall stallWatch
}

// checkJob probes a job that is stalled or suspected, acts on the results, and returns the updated state.
func (mon *Monitor) checkJob(ctx context.Context, training string, job jobWatch, now time.Time) jobWatch {
	advancedAt, stepTime := mon.progress.Pace(training)
	stalled := now.Sub(wait.Later(advancedAt, job.at)) >= max(stallAfter, stepTime+stepTime/2)
	if !stalled && !job.hasUnresponsive && !job.async && job.index != 0 && !mon.prober.isSuspected(training, now) {
		mon.setLinkReason(training, "")
		return job
	}
	var w stateview.TrainingStatus
	var running bool
	mon.term.View(func(m *state.Machine) { w, running = stateview.TrainingStatusOf(m, training) })
	if !running {
		return job
	}
	if w.Assigned != job.index { // A new assignment restarts the stall timer, since the processes need time to resume.
		job.index, job.at = w.Assigned, now
	}
	job.hasUnresponsive, job.async = false, w.Async
	w.RunsProgram = w.RunsProgram && advancedAt.IsZero() // A job that has advanced has started, even if that report was lost.
	if !w.AwaitsUntil.IsZero() && len(w.Tasks) > 0 {
		job.hasUnresponsive = true
		if now.After(w.AwaitsUntil) {
			mon.endReplacementWait(ctx, w.Tasks[0].ID)
			return job
		}
	}
	slack := mon.prober.slack(w, mon.term.Slack(), now)
	late, recovered := mon.prober.probe(w, stepTime, slack, now)
	if mon.routeAround(ctx, w, slack, now) {
		job.hasUnresponsive = true
		return job
	}
	// The grace period after a new assignment does not apply to processes that left with their node. Otherwise, handling
	// each of them would start a new grace period and delay the next.
	idle := stalled || now.Sub(advancedAt) >= stallAfter
	working := make(map[weirv1.Role]int)
	for _, task := range w.Tasks {
		if task.LateSince.IsZero() {
			working[task.Role]++
		}
	}
	setAside := func(task stateview.TrainingTask, exit *weirv1.Exit) {
		job.hasUnresponsive = true
		if task.Redundant && working[task.Role] <= w.Needed[task.Role] {
			return // Its substitutes were just set aside. The next check sees the updated state.
		}
		working[task.Role]--
		mon.setAside(ctx, task, exit)
	}
	for _, task := range w.Tasks {
		silence, silent := late[task.ID]
		if !silent && !idle && !w.Async && task.LateSince.IsZero() {
			continue
		}
		switch absentSince, isAbsent := mon.sessions.absentSince(task.ID, wait.Later(task.Joined, mon.heartbeats.listeningSince())); {
		case !task.LateSince.IsZero():
			job.hasUnresponsive = true
			if _, nodeAlive := mon.heartbeats.aliveSince(task.Node); nodeAlive && now.Sub(task.LateSince) >= replaceLateAfter {
				mon.replaceLate(ctx, training, task, now)
			}
		case silent:
			setAside(task, &weirv1.Exit{Message: fmt.Sprintf("has not responded for %v", silence.Round(100*time.Millisecond))})
		case isAbsent:
			absentFor := now.Sub(absentSince)
			withNode := mon.disconnectedWithNode(task, w, absentSince)
			missedFailover := absentFor >= max(control.FailoverTime, rebuildTime(task, w))+slack && (stalled || w.Async)
			if missedFailover || (withNode && absentFor >= timeoutAfterDisconnect(task, w, stepTime, now)+slack) {
				setAside(task, &weirv1.Exit{Message: fmt.Sprintf("has been unreachable for %v", absentFor.Round(100*time.Millisecond)), WithNode: withNode})
			}
		}
	}
	for _, task := range w.Awaited { // These have no state to lose, so do not wait for the node's lease.
		if mon.heartbeats.disconnectedFor(task.Node) >= probeTimeout+slack && !mon.sessions.isConnected(task.ID) {
			mon.setAside(ctx, task, &weirv1.Exit{Message: "was lost: its node's agent disconnected", WithNode: true})
		}
	}
	for _, task := range recovered {
		if _, penalized := mon.suspicions.penalized(training, task, now); !penalized {
			mon.proposeLate(ctx, &weirv1.TaskLate{TaskId: task})
		}
	}
	return job
}

// disconnectedWithNode reports whether a process and its agent have both closed their streams while other processes of
// the job are still connected. That indicates a dead machine or agent rather than a search for the leader. It returns
// false just after the leader started listening, when the two cannot be distinguished.
func (mon *Monitor) disconnectedWithNode(task stateview.TrainingTask, status stateview.TrainingStatus, disconnectedAt time.Time) bool {
	if _, nodeAlive := mon.heartbeats.aliveSince(task.Node); nodeAlive || disconnectedAt.Sub(mon.heartbeats.listeningSince()) < probeTimeout {
		return false
	}
	return slices.ContainsFunc(status.Tasks, func(other stateview.TrainingTask) bool { return mon.sessions.isConnected(other.ID) })
}

// setAside marks a process as late, so that other processes take over its work. If no process can take over, the late
// process is replaced.
func (mon *Monitor) setAside(ctx context.Context, task stateview.TrainingTask, exit *weirv1.Exit) {
	mon.heartbeats.suspect(task.Node)
	if task.Redundant {
		mon.proposeLate(ctx, &weirv1.TaskLate{TaskId: task.ID, Reason: exit.Message, LastCopy: task.LastCopy})
		return
	}
	mon.term.Logger().Warn("task replaced", "task", task.ID, "reason", exit.Message)
	if err := RecordStatuses(ctx, mon.term, &weirv1.TaskStatus{TaskId: task.ID, State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit}); err != nil {
		mon.term.Logger().Info("task not replaced yet", "task", task.ID, "error", err)
	}
}

// RecordFootprint commits a worker's measurement, unless its job has a similar one already.
func (mon *Monitor) RecordFootprint(ctx context.Context, task string, measured *weirv1.Footprint) error {
	isNew := false
	mon.term.View(func(m *state.Machine) { isNew = stateview.IsNewFootprint(m, task, measured) })
	if !isNew {
		return nil
	}
	_, err := mon.term.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Footprint{Footprint: &weirv1.FootprintChange{TaskId: task, Footprint: measured}}})
	return err
}

// endReplacementWait gives the replicas of a lost worker to the other workers of task's job.
func (mon *Monitor) endReplacementWait(ctx context.Context, task string) {
	if err := mon.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Footprint{Footprint: &weirv1.FootprintChange{TaskId: task}}}); err != nil {
		mon.term.Logger().Info("replicas not reassigned yet", "task", task, "error", err)
	}
}

func (mon *Monitor) proposeLate(ctx context.Context, late *weirv1.TaskLate) {
	if late.Reason == "" {
		mon.term.Logger().Info("task is back in use", "task", late.TaskId)
	} else {
		mon.term.Logger().Warn("task is unresponsive; reassigning its work", "task", late.TaskId, "reason", late.Reason)
	}
	if err := mon.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Late{Late: late}}); err != nil {
		mon.term.Logger().Info("task status change not applied yet", "task", late.TaskId, "error", err)
	}
}
