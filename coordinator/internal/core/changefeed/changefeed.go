// Package changefeed batches changes of the cluster into the updates that the console subscribes to (CO2).
//
// The state machine and the leader's loops note changes on a Feed, from any goroutine. Feed.Run, which only the leader
// runs, publishes them. Updates cover all teams: the API handler filters them for each subscriber.
package changefeed

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

const (
	// minInterval is the minimum time between two updates. batchDelay is the delay between a change and its update,
	// because one user action often produces several entries.
	minInterval, batchDelay = 500 * time.Millisecond, 50 * time.Millisecond
	// MaxRuns and maxProgressed limit the run summaries and progress reports in one update.
	MaxRuns, maxProgressed = 32, 200
	// maxBacklog is how many updates a subscriber may lag. Beyond that, it gets one update that invalidates everything.
	maxBacklog = 16
)

// Feed broadcasts cluster changes. Each update is built once for all subscribers, and not at all if there are none.
type Feed struct {
	mu          sync.Mutex // guards the fields below
	subscribers int
	next        pendingChanges
	// dirtyRuns holds the runs whose reported progress has not been published yet.
	dirtyRuns map[string]bool
	// recent holds the latest updates, and count is the total number published.
	recent    []*weirv1.WatchChangesResponse
	count     int
	published chan struct{} // closed when the next update is published

	wake chan struct{} // signals pending changes
}

// pendingChanges accumulates the run ids and resource names for the next update.
type pendingChanges struct {
	runs, nodes, deployments, models              map[string]bool
	all, versions, schedules, queue, coordinators bool
}

// New returns a feed without subscribers.
func New() *Feed {
	return &Feed{next: newPendingChanges(), dirtyRuns: make(map[string]bool), published: make(chan struct{}), wake: make(chan struct{}, 1)}
}

func newPendingChanges() pendingChanges {
	return pendingChanges{runs: make(map[string]bool), nodes: make(map[string]bool), deployments: make(map[string]bool), models: make(map[string]bool)}
}

func (c pendingChanges) isEmpty() bool {
	return len(c.runs)+len(c.nodes)+len(c.deployments)+len(c.models) == 0 && !c.all && !c.versions && !c.schedules && !c.queue && !c.coordinators
}

// update records a change by calling the given function under the lock, unless there are no subscribers.
func (f *Feed) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.subscribers == 0 {
		return
	}
	change()
	wait.Notify(f.wake)
}

// AddEntry records the changes of a log entry. It includes only the runs for which didChange returns true.
func (f *Feed) AddEntry(entry *weirv1.Entry, changes state.Changes, didChange func(run string) bool) {
	f.update(func() {
		next := &f.next
		for id := range changes.Runs {
			if didChange(id) {
				next.runs[id] = true
			}
		}
		maps.Copy(next.nodes, changes.Nodes)
		maps.Copy(next.deployments, changes.Deployments)
		for _, name := range changes.Models {
			next.models[name] = true
		}
		next.schedules = next.schedules || changes.Schedules
		next.queue = next.queue || changes.Capacity
		switch entry.GetCommand().(type) {
		case *weirv1.Entry_AddVersion, *weirv1.Entry_RemoveVersion, *weirv1.Entry_SetAlias:
			next.versions = true
		case *weirv1.Entry_Coordinators, *weirv1.Entry_RemoveCoordinator:
			next.coordinators = true
		}
	})
}

// NoteProgress records that a run has reported progress.
func (f *Feed) NoteProgress(run string) { f.update(func() { f.dirtyRuns[run] = true }) }

// NoteRun records a change to a run that is not part of the replicated state.
func (f *Feed) NoteRun(id string) { f.update(func() { f.next.runs[id] = true }) }

// NoteNode records a change to a node that is not part of the replicated state, such as missed or resumed heartbeats.
func (f *Feed) NoteNode(name string) { f.update(func() { f.next.nodes[name] = true }) }

// NoteQueue records that a wait reason has changed.
func (f *Feed) NoteQueue() { f.update(func() { f.next.queue = true }) }

// NoteAll records that anything may have changed.
func (f *Feed) NoteAll() { f.update(func() { f.next.all = true }) }

// Source provides the run data for updates.
type Source interface {
	// RunSummaries returns the summaries of the most relevant of the given runs.
	RunSummaries(ids map[string]bool) []*weirv1.RunSummary
	// RunProgress returns the progress of the given runs.
	RunProgress(ids []string) []*weirv1.RunProgress
}

// publish builds the next update and wakes the subscribers.
func (f *Feed) publish(r Source) {
	f.mu.Lock()
	next := f.next
	f.next = newPendingChanges()
	var runIDs []string
	for id := range f.dirtyRuns { // Random order keeps any run from starving.
		if len(runIDs) == maxProgressed {
			wait.Notify(f.wake)
			break
		}
		runIDs = append(runIDs, id)
		delete(f.dirtyRuns, id)
	}
	f.mu.Unlock()
	if next.isEmpty() && len(runIDs) == 0 {
		return
	}
	slices.Sort(runIDs)
	names := func(set map[string]bool) []string { return slices.Sorted(maps.Keys(set)) }
	update := &weirv1.WatchChangesResponse{
		All: next.all, Versions: next.versions, Schedules: next.schedules, Queue: next.queue, Coordinators: next.coordinators,
		Runs: r.RunSummaries(next.runs), MoreRuns: len(next.runs) > MaxRuns, Progressed: r.RunProgress(runIDs),
		Nodes: names(next.nodes), Deployments: names(next.deployments), Models: names(next.models),
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.recent = append(f.recent, update)
	if len(f.recent) > maxBacklog {
		f.recent = slices.Delete(f.recent, 0, 1)
	}
	f.count++
	close(f.published)
	f.published = make(chan struct{})
}

// Since returns the updates after the first n, the total count, and a channel that is closed at the next update.
func (f *Feed) Since(n int) (updates []*weirv1.WatchChangesResponse, count int, published <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count-n > len(f.recent) {
		return []*weirv1.WatchChangesResponse{{All: true}}, f.count, f.published
	}
	return slices.Clone(f.recent[len(f.recent)-(f.count-n):]), f.count, f.published
}

// Subscribe adds a subscriber. Pass seen to the first call of Since.
func (f *Feed) Subscribe() (seen int, unsubscribe func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.subscribers++
	return f.count, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.subscribers--
		if f.subscribers == 0 {
			f.recent, f.next = nil, newPendingChanges()
			clear(f.dirtyRuns)
		}
	}
}

// Run publishes updates until ctx is canceled.
func (f *Feed) Run(ctx context.Context, r Source) {
	for last := time.Now(); ; last = time.Now() {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		}
		wait.Until(ctx, nil, last.Add(minInterval))
		wait.Until(ctx, nil, time.Now().Add(batchDelay))
		f.publish(r)
	}
}
