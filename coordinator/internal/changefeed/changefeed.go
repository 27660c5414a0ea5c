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
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
)

const (
	// minInterval is the least time between two bulletins, batchDelay that between a change and its bulletin: one act of a person is
	// often several entries.
	minInterval, batchDelay = 500 * time.Millisecond, 50 * time.Millisecond
	// MaxRuns and maxProgressed bound what is in a bulletin.
	MaxRuns, maxProgressed = 32, 200
	// maxBacklog is how far a watcher may stay behind. Beyond that it is told that it has missed something.
	maxBacklog = 16
)

// Feed tell all who watch a cluster what has changed. Each is written once, however many there are; without a watcher there is none.
type Feed struct {
	mu          sync.Mutex // guards the fields below
	subscribers int
	next        pendingChanges
	// progressed are the runs that have told how far they are, and were not in a bulletin since.
	progressed map[string]bool
	// recent holds the last bulletins, and count says how many there were in all.
	recent    []*weirv1.WatchChangesResponse
	count     int
	published chan struct{} // closed by the next bulletin

	wake chan struct{} // holds a token when there is something to tell
}

// pendingChanges collects what comes until the next bulletin: ids of runs, and names.
type pendingChanges struct {
	runs, nodes, deployments, models              map[string]bool
	all, versions, schedules, queue, coordinators bool
}

// New returns a feed without subscribers.
func New() *Feed {
	return &Feed{next: newPendingChanges(), progressed: make(map[string]bool), published: make(chan struct{}), wake: make(chan struct{}, 1)}
}

func newPendingChanges() pendingChanges {
	return pendingChanges{runs: make(map[string]bool), nodes: make(map[string]bool), deployments: make(map[string]bool), models: make(map[string]bool)}
}

func (c pendingChanges) empty() bool {
	return len(c.runs)+len(c.nodes)+len(c.deployments)+len(c.models) == 0 && !c.all && !c.versions && !c.schedules && !c.queue && !c.coordinators
}

// update calls f to add to the next bulletin, if anybody watches.
func (b *Feed) update(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.subscribers == 0 {
		return
	}
	f()
	b.signal()
}

func (b *Feed) signal() {
	select {
	case b.wake <- struct{}{}:
	default: // it rings already
	}
}

// AddEntry notes what an entry has changed. Of the runs it takes those that did.
func (b *Feed) AddEntry(entry *weirv1.Entry, changes state.Changes, didChange func(run string) bool) {
	b.update(func() {
		n := &b.next
		for id := range changes.Runs {
			if didChange(id) {
				n.runs[id] = true
			}
		}
		maps.Copy(n.nodes, changes.Nodes)
		maps.Copy(n.deployments, changes.Deployments)
		for _, name := range changes.Models {
			n.models[name] = true
		}
		n.schedules = n.schedules || changes.Schedules
		n.queue = n.queue || changes.Room
		switch entry.GetCommand().(type) {
		case *weirv1.Entry_AddVersion, *weirv1.Entry_RemoveVersion, *weirv1.Entry_SetAlias:
			n.versions = true
		case *weirv1.Entry_Coordinators, *weirv1.Entry_RemoveCoordinator:
			n.coordinators = true
		}
	})
}

// NoteProgress notes that a run has told how far it is.
func (b *Feed) NoteProgress(run string) { b.update(func() { b.progressed[run] = true }) }

// NoteRun notes a change of a run that the state does not know.
func (b *Feed) NoteRun(id string) { b.update(func() { b.next.runs[id] = true }) }

// NoteNode notes a change that the state does not know: one that is silent, or is heard again.
func (b *Feed) NoteNode(name string) { b.update(func() { b.next.nodes[name] = true }) }

// NoteQueue notes that something waits for another reason.
func (b *Feed) NoteQueue() { b.update(func() { b.next.queue = true }) }

// NoteAll notes that anything may have changed.
func (b *Feed) NoteAll() { b.update(func() { b.next.all = true }) }

// Source knows the runs that bulletins name.
type Source interface {
	// RunSummaries returns those of the runs that people want to see first.
	RunSummaries(ids map[string]bool) []*weirv1.RunSummary
	// RunProgress returns how far runs are.
	RunProgress(ids []string) []*weirv1.RunProgress
}

// publish writes the next bulletin.
func (b *Feed) publish(r Source) {
	b.mu.Lock()
	next := b.next
	b.next = newPendingChanges()
	var progressed []string
	for id := range b.progressed { // in random order: of very many, each has its turn
		if len(progressed) == maxProgressed {
			b.signal()
			break
		}
		progressed = append(progressed, id)
		delete(b.progressed, id)
	}
	b.mu.Unlock()
	if next.empty() && len(progressed) == 0 {
		return
	}
	slices.Sort(progressed)
	names := func(set map[string]bool) []string { return slices.Sorted(maps.Keys(set)) }
	bulletin := &weirv1.WatchChangesResponse{
		All: next.all, Versions: next.versions, Schedules: next.schedules, Queue: next.queue, Coordinators: next.coordinators,
		Runs: r.RunSummaries(next.runs), MoreRuns: len(next.runs) > MaxRuns, Progressed: r.RunProgress(progressed),
		Nodes: names(next.nodes), Deployments: names(next.deployments), Models: names(next.models),
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.recent = append(b.recent, bulletin); len(b.recent) > maxBacklog {
		b.recent = slices.Delete(b.recent, 0, 1)
	}
	b.count++
	close(b.published)
	b.published = make(chan struct{})
}

// Since returns the bulletins after the first n, and a channel that the next one closes.
func (b *Feed) Since(n int) (news []*weirv1.WatchChangesResponse, count int, told <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.count-n > len(b.recent) {
		return []*weirv1.WatchChangesResponse{{All: true}}, b.count, b.published
	}
	return slices.Clone(b.recent[len(b.recent)-(b.count-n):]), b.count, b.published
}

// Subscribe lets somebody watch. seen is what since wants first.
func (b *Feed) Subscribe() (seen int, leave func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.subscribers++
	return b.count, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.subscribers--; b.subscribers == 0 {
			b.recent, b.next = nil, newPendingChanges()
			clear(b.progressed)
		}
	}
}

// Run issues bulletins until ctx ends.
func (b *Feed) Run(ctx context.Context, r Source) {
	for last := time.Now(); ; last = time.Now() {
		select {
		case <-ctx.Done():
			return
		case <-b.wake:
		}
		wait.Until(ctx, nil, last.Add(minInterval))
		wait.Until(ctx, nil, time.Now().Add(batchDelay))
		b.publish(r)
	}
}
