package liveness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
)

// A training that makes no versions waits for something: a long step, a store, or a process that is frozen or cut off. Nobody but the process
// itself can tell which, so the leader asks all of them, and takes for late those that say nothing while others answer.

const (
	// stallAfter is how long a training may make no version before its processes are asked, at least. A question costs nothing else.
	stallAfter = 500 * time.Millisecond
	// probeTimeout is how long a process may take for its answer, at least. It doubles with each of its lapses.
	probeTimeout = 500 * time.Millisecond
	maxLapses    = 4
	// maxCostlyTimeout bounds how much longer a process may take without which the training goes back to a checkpoint.
	maxCostlyTimeout = 10 * time.Second
	// replaceLateAfter is how long a process keeps its place that does not answer.
	replaceLateAfter = time.Minute
)

// probeLog is what a leader knows of the processes that it asks. Its methods take the time.
type probeLog struct {
	// probed is when a process was asked that has not answered since.
	probed    map[string]time.Time
	responded map[string]time.Time
}

func newProbeLog() *probeLog {
	return &probeLog{probed: make(map[string]time.Time), responded: make(map[string]time.Time)}
}

// recordProbe notes a question that leaves now. One that is still open counts from its own time.
func (r *probeLog) recordProbe(task string, now time.Time) {
	if r.probed[task].IsZero() {
		r.probed[task] = now
	}
}

// recordResponse notes that a process has said something, whatever it is.
func (r *probeLog) recordResponse(task string, now time.Time) {
	delete(r.probed, task)
	r.responded[task] = now
}

// forget is called when the leader can ask a process no more.
func (r *probeLog) forget(task string) {
	delete(r.probed, task)
	delete(r.responded, task)
}

// extendDeadlines gives everybody the time back for which the leader itself stood still.
func (r *probeLog) extendDeadlines(pause time.Duration) {
	for task, at := range r.probed {
		r.probed[task] = at.Add(pause)
	}
}

// silent returns the processes of a training that do not answer, and for how long. usual is the time between two versions. It returns none if
// nobody has answered: then it is the leader that is cut off, or a machine with all of them.
func (r *probeLog) silent(w state.Watched, usual time.Duration, now time.Time) map[string]time.Duration {
	late, others := make(map[string]time.Duration), false
	for _, task := range w.Tasks {
		asked, open := r.probed[task.ID]
		if !open {
			others = others || !r.responded[task.ID].IsZero()
			continue
		}
		if silence := now.Sub(asked); task.LateSince.IsZero() && silence >= timeoutFor(task, w, usual, now) {
			late[task.ID] = silence
		}
	}
	if !others {
		return nil
	}
	return late
}

// timeoutFor returns how long a process may take for an answer: about as long as it would cost to go on without it.
func timeoutFor(task state.WatchedTask, w state.Watched, usual time.Duration, now time.Time) time.Duration {
	patience := max(probeTimeout<<min(task.Lapses, maxLapses), usual/2)
	if !task.Spared { // It would end.
		patience *= 2
	}
	if task.Costly {
		patience = max(patience, min(now.Sub(w.Saved)/4, maxCostlyTimeout))
	}
	return patience
}

// timeoutAfterDisconnect is timeoutFor for a process that has closed its stream together with its agent. If it lived it would be back at once, however
// long its training steps are. So it gets more time only if its state would be lost.
func timeoutAfterDisconnect(task state.WatchedTask, w state.Watched, usual time.Duration, now time.Time) time.Duration {
	if task.Costly {
		return timeoutFor(task, w, usual, now)
	}
	return probeTimeout << min(task.Lapses, maxLapses)
}

const (
	// probeTick is the time between two looks at the trainings that stand still.
	probeTick = 100 * time.Millisecond
	// listInterval is the time between two looks at which trainings there are.
	listInterval = time.Second
	// probeInterval is the time between two questions to a process.
	probeInterval = 500 * time.Millisecond
)

// Prober asks the processes of trainings whether they live.
type Prober struct {
	mu  sync.Mutex // guards the fields below
	log *probeLog
	// streams lead to the streams of those that can be asked, by task.
	streams map[string]chan struct{}
	// suspected are trainings of which a process has accused another one, with the time until which all are asked.
	suspected map[string]time.Time
}

func newProber() *Prober {
	return &Prober{
		log: newProbeLog(), streams: make(map[string]chan struct{}),
		suspected: make(map[string]time.Time),
	}
}

// Register notes a stream on which a task can be asked. The channel has a token when it shall be.
func (r *Prober) Register(task string) (line chan struct{}, leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	line = make(chan struct{}, 1)
	r.streams[task] = line
	r.log.recordResponse(task, time.Now())
	return line, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.streams[task] == line {
			delete(r.streams, task)
			r.log.forget(task)
		}
	}
}

// RecordProbe notes that a question leaves.
func (r *Prober) RecordProbe(task string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.recordProbe(task, time.Now())
}

// RecordResponse notes a report of a task.
func (r *Prober) RecordResponse(task string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.streams[task] != nil {
		r.log.recordResponse(task, time.Now())
	}
}

// suspect lets all processes of a training be asked, though it may make versions.
func (r *Prober) suspect(training string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.suspected[training] = time.Now().Add(2 * probeInterval)
}

func (r *Prober) isSuspected(training string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Before(r.suspected[training])
}

// extendDeadlines gives everybody the time back for which the leader itself stood still.
func (r *Prober) extendDeadlines(pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.extendDeadlines(pause)
}

// expire forgets what is over.
func (r *Prober) expire(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	over := func(_ string, until time.Time) bool { return now.After(until.Add(replaceLateAfter)) }
	maps.DeleteFunc(r.suspected, over)
}

// isOverdue reports whether a process has left a probe unanswered for longer than a healthy one does.
func (r *Prober) isOverdue(task string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	asked, open := r.log.probed[task]
	return open && now.Sub(asked) >= probeTimeout
}

// probe asks the processes of a training, each once in a while, and returns those that do not answer and those that do again.
func (r *Prober) probe(w state.Watched, usual time.Duration, now time.Time) (late map[string]time.Duration, back []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	late = r.log.silent(w, usual, now)
	for _, task := range w.Tasks {
		heard := r.log.responded[task.ID]
		if !task.LateSince.IsZero() && heard.After(task.LateSince) {
			back = append(back, task.ID)
		}
		if now.Sub(heard) < probeInterval {
			continue
		}
		select {
		case r.streams[task.ID] <- struct{}{}:
		default: // it is asked already, or cannot be
		}
	}
	return late, back
}

// probeJobs takes the work from processes of trainings that do not answer, and gives it back when they do, until ctx ends.
func (mon *Monitor) probeJobs(ctx context.Context) {
	ticker := time.NewTicker(probeTick)
	defer ticker.Stop()
	var trainings map[string]bool
	var listed time.Time
	assigned := make(map[string]assignedAt)
	for last := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now := time.Now()
		if pause := now.Sub(last) - probeTick; pause > probeTick/2 {
			mon.prober.extendDeadlines(pause)
		}
		last = now
		if now.Sub(listed) >= listInterval {
			mon.term.View(func(m *state.Machine) { trainings = m.Trainings() })
			listed = now
			mon.prober.expire(now)
			mon.suspicions.keepOnly(trainings)
		}
		known := make(map[string]assignedAt, len(trainings))
		for training, late := range trainings {
			seen := assigned[training]
			seen.late = seen.late || late
			known[training] = mon.checkJob(ctx, training, seen, now)
		}
		for training := range assigned {
			if _, running := known[training]; !running {
				mon.noteLink(training, "")
			}
		}
		assigned = known
	}
}

// assignedAt is when the leader has first seen an assignment.
type assignedAt struct {
	index uint64
	at    time.Time
	// late says that a process of it did not answer.
	late bool
	// async says that its versions tell nothing of most workers, so they are asked all the time.
	async bool
}

// checkJob asks the processes of a training if it stands still, and does what follows from their answers.
func (mon *Monitor) checkJob(ctx context.Context, training string, seen assignedAt, now time.Time) assignedAt {
	advanced, usual := mon.progress.Pace(training)
	stands := now.Sub(wait.Later(advanced, seen.at)) >= max(stallAfter, usual+usual/2)
	if !stands && !seen.late && !seen.async && seen.index != 0 && !mon.prober.isSuspected(training, now) {
		mon.noteLink(training, "")
		return seen
	}
	var w state.Watched
	var goesOn bool
	mon.term.View(func(m *state.Machine) { w, goesOn = m.Watch(training) })
	if !goesOn {
		return seen
	}
	if w.Assigned != seen.index { // Its processes begin anew, and that takes a moment.
		seen.index, seen.at = w.Assigned, now
	}
	seen.late, seen.async = false, w.Async
	late, back := mon.prober.probe(w, usual, now)
	if mon.routeAround(ctx, w, now) {
		seen.late = true
		return seen
	}
	// A new assignment gives all a moment, but not those that left with their node: each would wait for the moment of the one before.
	idle := stands || now.Sub(advanced) >= stallAfter
	working := make(map[weirv1.Role]int)
	for _, task := range w.Tasks {
		if task.LateSince.IsZero() {
			working[task.Role]++
		}
	}
	setAside := func(task state.WatchedTask, how *weirv1.Exit) {
		seen.late = true
		if task.Spared && working[task.Role] == 1 {
			return // Those who would do its work have just been set aside. The next look knows that.
		}
		working[task.Role]--
		mon.setAside(ctx, task, how)
	}
	for _, task := range w.Tasks {
		silence, silent := late[task.ID]
		if !silent && !idle && !w.Async && task.LateSince.IsZero() {
			continue
		}
		switch absent, away := mon.sessions.absentSince(task.ID, wait.Later(task.Joined, mon.heartbeats.listeningSince())); {
		case !task.LateSince.IsZero():
			seen.late = true
			if _, speaks := mon.heartbeats.aliveSince(task.Node); speaks && now.Sub(task.LateSince) >= replaceLateAfter {
				mon.replaceLate(ctx, training, task, now)
			}
		case silent:
			setAside(task, &weirv1.Exit{Message: fmt.Sprintf("has not responded for %v", silence.Round(100*time.Millisecond))})
		case away:
			gone, withNode := now.Sub(absent), mon.leftWithNode(task, w, absent)
			if gone >= control.SearchTime && (stands || w.Async) || withNode && gone >= timeoutAfterDisconnect(task, w, usual, now) {
				setAside(task, &weirv1.Exit{Message: fmt.Sprintf("has been unreachable for %v", gone.Round(100*time.Millisecond)), WithNode: withNode})
			}
		}
	}
	for _, task := range w.Awaited { // They have nothing to lose, and the lease of their node is long.
		if mon.heartbeats.disconnectedFor(task.Node) >= probeTimeout && !mon.sessions.isConnected(task.ID) {
			mon.setAside(ctx, task, &weirv1.Exit{Message: "was lost: its node's agent disconnected", WithNode: true})
		}
	}
	for _, task := range back {
		if _, penalized := mon.suspicions.penalized(training, task, now); !penalized {
			mon.proposeLate(ctx, &weirv1.TaskLate{TaskId: task})
		}
	}
	return seen
}

// leftWithNode reports whether a process and its agent have both closed their streams, while others of the training have kept theirs. Then it does not
// look for a leader: its machine or its agent has died. A leader that has just begun to listen cannot tell.
func (mon *Monitor) leftWithNode(task state.WatchedTask, w state.Watched, left time.Time) bool {
	if _, speaks := mon.heartbeats.aliveSince(task.Node); speaks || left.Sub(mon.heartbeats.listeningSince()) < probeTimeout {
		return false
	}
	return slices.ContainsFunc(w.Tasks, func(other state.WatchedTask) bool { return mon.sessions.isConnected(other.ID) })
}

// setAside lets others do the work of a process. Where that is not possible, another process takes its place.
func (mon *Monitor) setAside(ctx context.Context, task state.WatchedTask, how *weirv1.Exit) {
	mon.heartbeats.suspect(task.Node)
	if task.Spared {
		mon.proposeLate(ctx, &weirv1.TaskLate{TaskId: task.ID, Reason: how.Message, LastCopy: task.Costly && mon.term.Has(state.RuleLinks)})
		return
	}
	mon.term.Logger().Warn("task replaced", "task", task.ID, "reason", how.Message)
	if err := RecordStatuses(ctx, mon.term, &weirv1.TaskStatus{TaskId: task.ID, State: weirv1.TaskState_TASK_STATE_LOST, Exit: how}); err != nil {
		mon.term.Logger().Info("task not replaced yet", "task", task.ID, "error", err)
	}
}

func (mon *Monitor) proposeLate(ctx context.Context, late *weirv1.TaskLate) {
	if late.Reason == "" {
		mon.term.Logger().Info("task is back in use", "task", late.TaskId)
	} else {
		mon.term.Logger().Warn("task is unresponsive; reassigning its work", "task", late.TaskId, "reason", late.Reason)
	}
	if _, err := mon.term.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Late{Late: late}}); err != nil {
		mon.term.Logger().Info("task status change not applied yet", "task", late.TaskId, "error", err)
	}
}
