// Package dispatch runs a node's tasks on an engine such as Kubernetes or Slurm (EN1, EN2). It groups the tasks into
// gangs, submits them with backoff, and derives their statuses. It keeps no persistent state: everything is in the
// engine or the blob store.
//
// Start with Dispatcher, which runs in the agent. StatusWriter is its counterpart on the engine's machines.
package dispatch

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// gatherDelay is how long a gang's submission waits for more of its tasks. The replacements for a lost gang arrive
	// one by one.
	gatherDelay = 500 * time.Millisecond
	// RetryInterval is the delay before a failed call to the engine or the blob store is retried.
	RetryInterval = 5 * time.Second
	// pollInterval is the time between polls of the stored task statuses. After a slow poll, the delay is pollFactor
	// times the poll's duration.
	pollInterval = time.Second
	pollFactor   = 10
	// A task counts as lost if the engine does not list it and it was submitted more than missingAfter ago.
	missingAfter = 15 * time.Second
	// replacementGrace is how long the slot of a finished task is kept for a replacement.
	replacementGrace = 5 * time.Second
	// silentAfter is how long a task may run on a machine without storing a status.
	silentAfter = 10 * time.Minute
	// reasonTimeout is how long the report of a task's exit waits for the engine's reason.
	reasonTimeout = 10 * time.Second
)

// Config connects a Dispatcher to its engine and its agent.
type Config struct {
	Engine engine.Engine
	Store  blob.Store
	Logger *slog.Logger
	// StatusRoot is the blob key prefix of the tasks' statuses; see the function StatusRoot.
	StatusRoot string
	// NewTask returns a task with the inputs of its processes on the engine.
	NewTask func(spec *weirv1.TaskSpec) (engine.Task, error)
	// OnStatus receives the statuses for the leader, and OnWait the reason why a task has not started.
	OnStatus func(*weirv1.TaskStatus)
	OnWait   func(taskID, reason string)
	// HasLeader reports whether this agent is connected to a leader. If it is not, another agent with the same name may
	// have submitted tasks that are unknown here.
	HasLeader func() bool
}

// Dispatcher submits a node's tasks to an engine and tracks them. Tasks write their own statuses to the blob store, and
// the engine supplies the rest. The goroutine that calls Run owns the task state; other goroutines queue changes for it
// under mu.
type Dispatcher struct {
	cfg Config

	wakeup chan struct{} // signaled when Run has work
	calls  sync.WaitGroup
	// tasks holds the tasks that have been or will be submitted, by id.
	tasks map[string]*task
	// cleanupAt holds, for each task whose exit the leader has recorded, when to remove it from the engine and the blob
	// store.
	cleanupAt map[string]time.Time
	// polledAt is the start of the last successful status poll, and nextPoll is when the next is due.
	polledAt, nextPoll time.Time

	mu sync.Mutex // guards the fields below, which other goroutines fill and Run drains
	// added are new tasks, and forgotten are the ids of tasks whose exit the leader has recorded.
	added     []*task
	forgotten []string
	// listed is the engine's task list as of listedAt; nil before its first response.
	listed   map[string]engine.TaskInfo
	listedAt time.Time
	// callbacks apply the results of asynchronous engine calls on Run's goroutine.
	callbacks []func()
}

// New returns a dispatcher without tasks.
func New(cfg Config) *Dispatcher {
	return &Dispatcher{cfg: cfg, wakeup: make(chan struct{}, 1), tasks: make(map[string]*task), cleanupAt: make(map[string]time.Time)}
}

// task is the dispatcher's state for one task.
type task struct {
	spec *weirv1.TaskSpec
	// ctx is canceled when the task must stop.
	ctx context.Context
	// submitAt is when to submit the task; zero once it has been submitted.
	submitAt time.Time
	// rejections counts the rejected submissions of its gang.
	rejections int
	// submitting is set while a Submit call for the task is in flight.
	submitting  bool
	submittedAt time.Time
	// placedAt is when the task was first seen on a machine.
	placedAt time.Time
	// removeAt is the earliest time for the next request to stop the task.
	removeAt time.Time
	// statusKey is the blob key of the latest status, which was read at readAt.
	statusKey string
	status    *weirv1.TaskStatus
	readAt    time.Time
	// goneAt is when the engine was first seen to have lost or finished the task.
	goneAt     time.Time
	waitReason string // as last reported
	// exitReported is set once the task's exit has been reported.
	exitReported bool
}

// Add queues a new task for submission. Canceling ctx stops the task.
func (d *Dispatcher) Add(ctx context.Context, spec *weirv1.TaskSpec) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.added = append(d.added, &task{spec: spec, ctx: ctx, submitAt: time.Now().Add(gatherDelay)})
	context.AfterFunc(ctx, func() { wait.Notify(d.wakeup) })
	wait.Notify(d.wakeup)
}

// Forget drops a task whose exit the leader has recorded.
func (d *Dispatcher) Forget(taskID string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forgotten = append(d.forgotten, taskID)
	wait.Notify(d.wakeup)
}

// Watch keeps the dispatcher's copy of the engine's task list current until ctx is canceled.
func (d *Dispatcher) Watch(ctx context.Context) {
	for warned := false; ; {
		err := d.cfg.Engine.Watch(ctx, func(infos []engine.TaskInfo) {
			listed := make(map[string]engine.TaskInfo, len(infos))
			for _, s := range infos {
				listed[s.TaskID] = s
			}
			warned = false
			d.mu.Lock()
			defer d.mu.Unlock()
			d.listed, d.listedAt = listed, time.Now()
			wait.Notify(d.wakeup)
		})
		if ctx.Err() != nil {
			return
		}
		if !warned {
			warned = true
			d.cfg.Logger.Warn("engine is not responding; its tasks keep running", "engine", d.cfg.Engine.Name(), "error", err)
		}
		if !wait.Sleep(ctx, RetryInterval) {
			return
		}
	}
}

// Discover returns the ids of the tasks that an earlier agent left in the engine, or whose exit it did not report. It
// blocks until Watch has the first task list.
func (d *Dispatcher) Discover(ctx context.Context) (ids []string, err error) {
	for {
		d.mu.Lock()
		listed := d.listed
		d.mu.Unlock()
		if listed != nil {
			ids = slices.Collect(maps.Keys(listed))
			break
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-d.wakeup:
		}
	}
	objects, err := d.cfg.Store.List(ctx, d.cfg.StatusRoot)
	if err != nil {
		return nil, fmt.Errorf("read stored task statuses: %w", err)
	}
	for _, object := range objects {
		if id := taskOfKey(d.cfg.StatusRoot, object.Key); id != "" {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// Adopt starts tracking a task that Discover returned. It must be called before Run.
func (d *Dispatcher) Adopt(ctx context.Context, spec *weirv1.TaskSpec) {
	d.tasks[spec.GetTaskId()] = &task{spec: spec, ctx: ctx, submittedAt: time.Now()}
	context.AfterFunc(ctx, func() { wait.Notify(d.wakeup) })
}

// Run submits, tracks and stops tasks until ctx is canceled. The tasks keep running after it returns.
func (d *Dispatcher) Run(ctx context.Context) {
	defer d.calls.Wait()
	for {
		next := d.step(ctx, time.Now())
		select {
		case <-ctx.Done():
			return
		case <-d.wakeup:
		case <-time.After(time.Until(next)):
		}
	}
}

// step performs the work that is due and returns when to run again.
func (d *Dispatcher) step(ctx context.Context, now time.Time) (next time.Time) {
	next = now.Add(time.Minute)
	wakeAt := func(at time.Time) {
		if at.Before(next) {
			next = at
		}
	}
	listed, listedAt := d.applyQueued()
	if d.hasActiveTasks() {
		if !now.Before(d.nextPoll) {
			d.pollStatuses(ctx)
			d.nextPoll = time.Now().Add(max(pollInterval, pollFactor*time.Since(now)))
		}
		wakeAt(d.nextPoll)
	}
	for _, id := range slices.Sorted(maps.Keys(d.tasks)) {
		if t := d.tasks[id]; t.submitAt.IsZero() && !t.submitting && !t.exitReported {
			at, isListed := listed[id]
			d.checkExit(t, at, isListed, listedAt, now)
		}
	}
	d.submit(ctx, now, wakeAt)
	d.stopCanceled(ctx, now, wakeAt)
	d.keepSlots(now)
	var expired []string
	for id, at := range d.cleanupAt {
		wakeAt(at)
		if !now.Before(at) {
			expired = append(expired, id)
			delete(d.cleanupAt, id)
		}
	}
	if len(expired) > 0 {
		d.calls.Go(func() { d.cleanUp(ctx, expired) })
	}
	return next
}

// keepSlots postpones the cleanup of the tasks whose gang is still stopping. A gang restarts only when its last member has
// exited, and a Slurm job ends once all its tasks are removed (EN3).
func (d *Dispatcher) keepSlots(now time.Time) {
	stopping := make(map[string]bool)
	for id, t := range d.tasks {
		if t.ctx.Err() != nil {
			stopping[taskspec.GangID(id)] = true
		}
	}
	for id := range d.cleanupAt {
		if stopping[taskspec.GangID(id)] {
			d.cleanupAt[id] = now.Add(replacementGrace)
		}
	}
}

// hasActiveTasks reports whether any submitted task may still store a status.
func (d *Dispatcher) hasActiveTasks() bool {
	for _, t := range d.tasks {
		if !t.exitReported && t.submitAt.IsZero() {
			return true
		}
	}
	return false
}

// applyQueued applies the changes that other goroutines have queued. It returns the engine's latest task list and its
// time.
func (d *Dispatcher) applyQueued() (listed map[string]engine.TaskInfo, listedAt time.Time) {
	d.mu.Lock()
	added, forgotten, callbacks := d.added, d.forgotten, d.callbacks
	listed, listedAt = d.listed, d.listedAt
	d.added, d.forgotten, d.callbacks = nil, nil, nil
	d.mu.Unlock()
	for _, response := range callbacks {
		response()
	}
	for _, t := range added {
		d.tasks[t.spec.GetTaskId()] = t
		delete(d.cleanupAt, t.spec.GetTaskId()) // a poll may have taken it for a stray
		for _, other := range d.tasks {         // a gang is due when its last task is
			if !other.submitAt.IsZero() && taskspec.GangID(other.spec.GetTaskId()) == taskspec.GangID(t.spec.GetTaskId()) {
				other.submitAt = t.submitAt
			}
		}
	}
	for _, id := range forgotten {
		delete(d.tasks, id)
		d.cleanupAt[id] = time.Now().Add(replacementGrace)
	}
	return listed, listedAt
}
