package agent

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

const (
	// gatherDelay is how long a gang's submission waits for more of its tasks. The replacements for a lost gang arrive
	// one by one.
	gatherPause = 500 * time.Millisecond
	// RetryInterval is the delay before a failed call to the engine or the blob store is retried.
	enginePause = 5 * time.Second
	// maxSubmitBackoff bounds the exponential backoff between rejected submissions of a gang.
	maxSubmitPause = 2 * time.Minute
	// pollInterval is the time between polls of the stored task statuses. After a slow poll, the delay is pollFactor
	// times the poll's duration.
	reportsEvery = time.Second
	reportsShare = 10
	// missingAfter is how long after its submission a task that the engine does not list counts as lost.
	missingAfter = 15 * time.Second
	// replacementGrace is how long the slot of a finished task is kept for a replacement.
	successorWithin = 5 * time.Second
	// silentAfter is how long a task may run on a machine without storing a status.
	silentAfter = 10 * time.Minute
	// reasonTimeout is how long the report of a task's exit waits for the engine's reason.
	wordsWithin = 10 * time.Second
)

// Dispatcher submits a node's tasks to an engine and tracks them. Tasks write their own statuses to the blob store, and
// the engine supplies the rest. The goroutine that calls Run owns the task state; other goroutines queue changes for it
// under mu.
type dispatcher struct {
	engine engine.Engine
	store  blob.Store
	logger *slog.Logger
	// statusRoot is the blob key prefix of the tasks' statuses.
	reports string
	order   func(spec *weirv1.TaskSpec) ([]byte, error)
	// onStatus receives the statuses for the leader, and onWait the reason why a task has not started.
	tell  func(*weirv1.TaskStatus)
	waits func(taskID, reason string)
	// hasLeader reports whether this agent is connected to a leader. If it is not, another agent with the same name may
	// have submitted tasks that are unknown here.
	led func() bool

	news  chan struct{} // signaled when Run has work
	calls sync.WaitGroup
	// tasks holds the tasks that have been or will be submitted, by id.
	charges map[string]*charge
	// cleanupAt holds, for each task whose exit the leader has recorded, when to remove it from the engine and the blob
	// store.
	leaving map[string]time.Time
	// polledAt is the start of the last successful status poll, and nextPoll is when the next is due.
	looked, lookAgain time.Time

	mu sync.Mutex // guards the fields below, which other goroutines fill and Run drains
	// added are new tasks, and forgotten are the ids of tasks whose exit the leader has recorded.
	taken     []*charge
	forgotten []string
	// listed is the engine's task list as of listedAt; nil before its first response.
	seen   map[string]engine.Seen
	seenAt time.Time
	// callbacks apply the results of asynchronous engine calls on Run's goroutine.
	answers []func()
}

// task is the dispatcher's state for one task.
type charge struct {
	spec *weirv1.TaskSpec
	// ctx is canceled when the task must stop.
	ctx context.Context
	// due is when to submit the task; zero once it has been submitted.
	due time.Time
	// backoff is the delay that followed the last rejected submission.
	backoff time.Duration
	// submitting is set while a Submit call for the task is in flight.
	calling   bool
	submitted time.Time
	// placed is when the task was first seen on a machine.
	placed time.Time
	// removeAt is the earliest time for the next request to stop the task.
	removeAt time.Time
	// statusKey is the blob key of the latest status, which was read at readAt.
	read   string
	status *weirv1.TaskStatus
	readAt time.Time
	// gone is when the engine was first seen to have lost or finished the task.
	gone time.Time
	said string // as last reported
	// ended is set once the task's exit has been reported.
	ended bool
}

// GangID returns the part of a task id that identifies its gang: run, step and attempt.
func gangOf(taskID string) string {
	parts := strings.SplitN(taskID, "/", 4)
	return strings.Join(parts[:min(3, len(parts))], "/")
}

// Add queues a new task for submission. Canceling ctx stops the task.
func (d *dispatcher) take(ctx context.Context, spec *weirv1.TaskSpec) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.taken = append(d.taken, &charge{spec: spec, ctx: ctx, due: time.Now().Add(gatherPause)})
	context.AfterFunc(ctx, func() { wake(d.news) })
	wake(d.news)
}

// Forget drops a task whose exit the leader has recorded.
func (d *dispatcher) forget(taskID string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forgotten = append(d.forgotten, taskID)
	wake(d.news)
}

// Watch keeps the dispatcher's copy of the engine's task list current until ctx is canceled.
func (d *dispatcher) watch(ctx context.Context) {
	for said := false; ; {
		err := d.engine.Watch(ctx, func(all []engine.Seen) {
			seen := make(map[string]engine.Seen, len(all))
			for _, s := range all {
				seen[s.TaskID] = s
			}
			said = false
			d.mu.Lock()
			defer d.mu.Unlock()
			d.seen, d.seenAt = seen, time.Now()
			wake(d.news)
		})
		if ctx.Err() != nil {
			return
		}
		if !said {
			said = true
			d.logger.Warn("engine is not responding; its tasks keep running", "engine", d.engine.Name(), "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(enginePause):
		}
	}
}

// Discover returns the ids of the tasks that an earlier agent left in the engine, or whose exit it did not report. It
// blocks until Watch has the first task list.
func (d *dispatcher) find(ctx context.Context) (ids []string, err error) {
	for {
		d.mu.Lock()
		seen := d.seen
		d.mu.Unlock()
		if seen != nil {
			ids = slices.Collect(maps.Keys(seen))
			break
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-d.news:
		}
	}
	left, err := d.store.List(ctx, d.reports)
	if err != nil {
		return nil, fmt.Errorf("read stored task statuses: %w", err)
	}
	for _, object := range left {
		if id := taskOfReport(d.reports, object.Key); id != "" {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// Adopt starts tracking a task that Discover returned. It must be called before Run.
func (d *dispatcher) resume(ctx context.Context, spec *weirv1.TaskSpec) {
	d.charges[spec.GetTaskId()] = &charge{spec: spec, ctx: ctx, submitted: time.Now()}
	context.AfterFunc(ctx, func() { wake(d.news) })
}

// Run submits, tracks and stops tasks until ctx is canceled. The tasks keep running after it returns.
func (d *dispatcher) run(ctx context.Context) {
	defer d.calls.Wait()
	for {
		next := d.step(ctx, time.Now())
		timer := time.NewTimer(time.Until(next))
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-d.news:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// step performs the work that is due and returns when to run again.
func (d *dispatcher) step(ctx context.Context, now time.Time) (next time.Time) {
	next = now.Add(time.Minute)
	sooner := func(at time.Time) {
		if at.Before(next) {
			next = at
		}
	}
	seen, seenAt := d.catchUp()
	if d.busy() {
		if !now.Before(d.lookAgain) {
			d.look(ctx)
			d.lookAgain = time.Now().Add(max(reportsEvery, reportsShare*time.Since(now)))
		}
		sooner(d.lookAgain)
	}
	for _, id := range slices.Sorted(maps.Keys(d.charges)) {
		if c := d.charges[id]; c.due.IsZero() && !c.calling && !c.ended {
			at, known := seen[id]
			d.judge(c, at, known, seenAt, now)
		}
	}
	d.submit(ctx, now, sooner)
	d.remove(ctx, now, sooner)
	var gone []string
	for id, at := range d.leaving {
		if sooner(at); !now.Before(at) {
			gone = append(gone, id)
			delete(d.leaving, id)
		}
	}
	if len(gone) > 0 {
		d.calls.Go(func() { d.clean(ctx, gone) })
	}
	return next
}

// hasActiveTasks reports whether any submitted task may still store a status.
func (d *dispatcher) busy() bool {
	for _, c := range d.charges {
		if !c.ended && c.due.IsZero() {
			return true
		}
	}
	return false
}

// applyQueued applies the changes that other goroutines have queued. It returns the engine's latest task list and its
// time.
func (d *dispatcher) catchUp() (seen map[string]engine.Seen, seenAt time.Time) {
	d.mu.Lock()
	taken, forgotten, answers := d.taken, d.forgotten, d.answers
	seen, seenAt = d.seen, d.seenAt
	d.taken, d.forgotten, d.answers = nil, nil, nil
	d.mu.Unlock()
	for _, answer := range answers {
		answer()
	}
	for _, c := range taken {
		d.charges[c.spec.GetTaskId()] = c
		delete(d.leaving, c.spec.GetTaskId()) // a poll may have taken it for a stray
		for _, other := range d.charges {     // a gang is due when its last task is
			if !other.due.IsZero() && gangOf(other.spec.GetTaskId()) == gangOf(c.spec.GetTaskId()) {
				other.due = c.due
			}
		}
	}
	for _, id := range forgotten {
		delete(d.charges, id)
		d.leaving[id] = time.Now().Add(successorWithin)
	}
	return seen, seenAt
}
