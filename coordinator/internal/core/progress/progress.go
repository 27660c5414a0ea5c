// Package progress holds what the leader knows about running work beyond the replicated state: how far each training job
// is (Tracker), and why tasks and gangs are blocked (BlockedReasons).
//
// The data is in memory only, and a new leader learns it again from the tasks. Both types are safe for concurrent use.
package progress

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"google.golang.org/protobuf/proto"
)

// maxProgressRuns limits the tracked runs, which are evicted in FIFO order.
const maxProgressRuns = 1000

// Tracker holds the latest progress report of each training job.
type Tracker struct {
	mu       sync.Mutex                         // guards the fields below
	byRun    map[string]map[string]stepProgress // by run id, then by step name
	order    []string                           // keys of byRun, oldest first
	watchers map[string]chan struct{}           // by run; closed when the run changes

	onChange func(run string) // called for every change of a run
}

type stepProgress struct {
	report  *weirv1.Progress
	attempt uint32 // the attempt of the step
	// uncertainty is the number of training steps between the last two reports, an estimate of how many may have
	// completed since.
	uncertainty uint64
	// advancedAt is when the version last changed.
	advancedAt time.Time
	// interval is a moving average of the time between reports of new versions.
	interval time.Duration
}

// advance records a new version. The sample is capped, so one stall barely moves the average.
func (s *stepProgress) advance(now time.Time) {
	elapsed := now.Sub(s.advancedAt)
	if s.interval == 0 && !s.advancedAt.IsZero() {
		s.interval = elapsed
	} else if s.interval > 0 {
		s.interval = (3*s.interval + min(elapsed, 4*s.interval)) / 4
	}
	s.advancedAt = now
}

// NewTracker returns a tracker that calls onChange, with its lock held, for each run that changes.
func NewTracker(onChange func(run string)) *Tracker {
	return &Tracker{onChange: onChange, byRun: make(map[string]map[string]stepProgress), watchers: make(map[string]chan struct{})}
}

// Record stores a report. It returns the id of the training job, and whether its version changed.
func (p *Tracker) Record(taskID string, report *weirv1.Progress) (training string, advanced bool) {
	id, err := taskid.Parse(taskID)
	if err != nil {
		return "", false // unreachable: the task's token was issued for this id
	}
	report.Step = id.Step
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byRun[id.Run] == nil {
		p.byRun[id.Run] = make(map[string]stepProgress)
		p.order = append(p.order, id.Run)
	}
	last := p.byRun[id.Run][id.Step]
	advanced = report.Version != last.report.GetVersion()
	if advanced {
		last.advance(time.Now())
	}
	if prevVersion := last.report.GetVersion(); prevVersion > 0 && report.Version > prevVersion {
		last.uncertainty = report.Version - prevVersion
	}
	last.report, last.attempt = report, id.Attempt
	p.byRun[id.Run][id.Step] = last
	if len(p.order) > maxProgressRuns {
		delete(p.byRun, p.order[0])
		p.order = p.order[1:]
	}
	p.notifyLocked(id.Run)
	return id.Run + "/" + id.Step, advanced
}

// Reached returns the progress of a task's training job, or nil if the current attempt has not reported any.
func (p *Tracker) Reached(taskID string) *weirv1.Reached {
	id, err := taskid.Parse(taskID)
	if err != nil || id.Role == weirv1.Role_ROLE_COMMAND { // The progress of a script is only displayed.
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	last, known := p.byRun[id.Run][id.Step]
	if !known || last.attempt != id.Attempt {
		return nil
	}
	return &weirv1.Reached{Training: id.Run + "/" + id.Step, Version: last.report.Version, Doubt: last.uncertainty}
}

// SinceLast returns the time since a training job last advanced. It is very large if this leader has had no report.
func (p *Tracker) SinceLast(training string) time.Duration {
	runID, step, _ := strings.Cut(training, "/")
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.byRun[runID][step].advancedAt)
}

// Pace returns when a training job last advanced, as seen by this leader, and the average time between advances.
func (p *Tracker) Pace(training string) (advancedAt time.Time, interval time.Duration) {
	runID, step, _ := strings.Cut(training, "/")
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.byRun[runID][step]
	return last.advancedAt, last.interval
}

// IsComplete reports whether a training job has published its last version.
func (p *Tracker) IsComplete(training string) bool {
	runID, step, _ := strings.Cut(training, "/")
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.byRun[runID][step].report
	return last.GetTotalVersions() > 0 && last.GetVersion() >= last.GetTotalVersions()
}

// notify wakes the watchers of a run.
func (p *Tracker) notify(runID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.notifyLocked(runID)
}

// notifyAll wakes the watchers of all runs.
func (p *Tracker) notifyAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.watchers {
		p.notifyLocked(id)
	}
}

// notifyLocked is notify for a caller that holds mu.
func (p *Tracker) notifyLocked(runID string) {
	p.onChange(runID)
	if changed := p.watchers[runID]; changed != nil {
		close(changed)
		delete(p.watchers, runID)
	}
}

// Reports returns copies of the latest reports of a run, sorted by step name.
func (p *Tracker) Reports(runID string) []*weirv1.Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reportsLocked(runID)
}

// reportsLocked is Reports for a caller that holds mu.
func (p *Tracker) reportsLocked(runID string) (steps []*weirv1.Progress) {
	for _, step := range p.byRun[runID] {
		steps = append(steps, proto.CloneOf(step.report))
	}
	slices.SortFunc(steps, func(a, b *weirv1.Progress) int { return cmp.Compare(a.Step, b.Step) })
	return steps
}

// Watch is like Reports, and also returns a channel that is closed when the run changes.
func (p *Tracker) Watch(runID string) (steps []*weirv1.Progress, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	steps = p.reportsLocked(runID)
	if p.watchers[runID] == nil {
		if len(p.watchers) > maxProgressRuns { // Most channels are abandoned; live watchers register again.
			for id := range p.watchers {
				p.notifyLocked(id)
			}
		}
		p.watchers[runID] = make(chan struct{})
	}
	return steps, p.watchers[runID]
}

// BlockedReasons records why work is blocked: gangs without capacity, as of the scheduler's last pass, and tasks that
// have reported what they wait for. state.Machine.Explain adds the reasons to a run.
type BlockedReasons struct {
	progress *Tracker
	feed     *changefeed.Feed

	mu     sync.Mutex // guards the fields below
	queue  func(work string) string
	tasks  map[string]string          // by task id
	stalls map[string]stateview.Stall // by training job
}

// NewBlockedReasons returns an empty set that reports changes to the watchers of progress and to feed.
func NewBlockedReasons(progress *Tracker, feed *changefeed.Feed) *BlockedReasons {
	return &BlockedReasons{
		progress: progress, feed: feed, queue: func(string) string { return "" },
		tasks: make(map[string]string), stalls: make(map[string]stateview.Stall),
	}
}

// SetQueue sets the function that returns why a step or deployment waits in the queue.
func (b *BlockedReasons) SetQueue(reason func(work string) string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = reason
}

// Current returns a copy of the reasons.
func (b *BlockedReasons) Current() stateview.WaitReasons {
	b.mu.Lock()
	defer b.mu.Unlock()
	return stateview.WaitReasons{Capacity: b.queue, Tasks: maps.Clone(b.tasks), Stalls: maps.Clone(b.stalls)}
}

// SetTask records why a task is blocked. An empty reason clears it.
func (b *BlockedReasons) SetTask(taskID, reason string) {
	b.mu.Lock()
	prev := b.tasks[taskID]
	if reason == "" {
		delete(b.tasks, taskID)
	} else {
		b.tasks[taskID] = reason
	}
	b.mu.Unlock()
	if reason != prev {
		b.Notify(taskID)
	}
}

// SetStall records that a training job is stalled, and wakes the watchers of its run. The zero value clears the stall.
func (b *BlockedReasons) SetStall(training string, stall stateview.Stall) {
	b.mu.Lock()
	if stall.Reason == "" {
		delete(b.stalls, training)
	} else {
		b.stalls[training] = stall
	}
	b.mu.Unlock()
	run, _, _ := strings.Cut(training, "/")
	b.feed.NoteRun(run) // The stall also changes the run's productive share.
	b.progress.notify(run)
}

// Notify wakes the watchers of the run that a gang or task belongs to. For a deployment it wakes the watchers of all
// runs, because any run may be waiting for the deployment.
func (b *BlockedReasons) Notify(name string) {
	b.feed.NoteQueue()
	if stateview.IsServing(name) {
		b.progress.notifyAll()
		return
	}
	run, _, _ := strings.Cut(name, "/")
	b.progress.notify(run)
}
