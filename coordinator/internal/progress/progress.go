// Package progress holds what the leader knows about running work beyond the replicated state: how far each training job
// is (Tracker), and why tasks and gangs are blocked (Obstacles).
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

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/changefeed"
	"github.com/weir-ml/weir/coordinator/state"
)

// maxProgressRuns is how many runs are remembered; the one that was heard of first goes first.
const maxProgressRuns = 1000

// Tracker keeps the last thing that trainings told of themselves, in memory only.
type Tracker struct {
	mu      sync.Mutex                         // guards the fields below
	byRun   map[string]map[string]stepProgress // then by step
	order   []string                           // keys of byRun by age
	watched map[string]chan struct{}           // by run; closed when something was told of it

	onChange func(run string) // hears of all runs
}

type stepProgress struct {
	report  *weirv1.Progress
	attempt uint32 // of the step
	// uncertainty is how many versions were made between the last two reports, and may have been made since.
	uncertainty uint64
	// advanced is when the version last changed.
	advanced time.Time
	// interval is the time between two reports of new versions.
	interval time.Duration
}

// advance notes a new version. One that was late changes little of what is usual.
func (s *stepProgress) advance(now time.Time) {
	if took := now.Sub(s.advanced); s.interval == 0 && !s.advanced.IsZero() {
		s.interval = took
	} else if s.interval > 0 {
		s.interval = (3*s.interval + min(took, 4*s.interval)) / 4
	}
	s.advanced = now
}

// NewTracker returns a tracker that calls onChange, with its lock held, for each run that changes.
func NewTracker(onChange func(run string)) *Tracker {
	return &Tracker{onChange: onChange, byRun: make(map[string]map[string]stepProgress), watched: make(map[string]chan struct{})}
}

// Record remembers a report, and returns the training that it is about and whether that has made a new version.
func (p *Tracker) Record(taskID string, report *weirv1.Progress) (training string, advanced bool) {
	id, err := state.ParseTaskID(taskID)
	if err != nil {
		return "", false // the token was made for this id, so there is none
	}
	report.Step = id.Step
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byRun[id.Run] == nil {
		p.byRun[id.Run] = make(map[string]stepProgress)
		p.order = append(p.order, id.Run)
	}
	last := p.byRun[id.Run][id.Step]
	if advanced = report.Version != last.report.GetVersion(); advanced {
		last.advance(time.Now())
	}
	if before := last.report.GetVersion(); before > 0 && report.Version > before {
		last.uncertainty = report.Version - before
	}
	last.report, last.attempt = report, id.Attempt
	p.byRun[id.Run][id.Step] = last
	if len(p.order) > maxProgressRuns {
		delete(p.byRun, p.order[0])
		p.order = p.order[1:]
	}
	p.wake(id.Run)
	return id.Run + "/" + id.Step, advanced
}

// Reached returns how far the training of a task is, or nil if this try of it has not told.
func (p *Tracker) Reached(taskID string) *weirv1.Reached {
	id, err := state.ParseTaskID(taskID)
	if err != nil {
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

// SinceLast returns how long ago a training made a version; very long if this leader has not heard of any.
func (p *Tracker) SinceLast(training string) time.Duration {
	runID, step, _ := strings.Cut(training, "/")
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.byRun[runID][step].advanced)
}

// Pace returns when a training made its last version, as far as this leader has heard, and the usual time between two.
func (p *Tracker) Pace(training string) (advanced time.Time, usual time.Duration) {
	runID, step, _ := strings.Cut(training, "/")
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.byRun[runID][step]
	return last.advanced, last.interval
}

// notify wakes those who show a run.
func (p *Tracker) notify(runID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wake(runID)
}

// notifyAll wakes those who show any run.
func (p *Tracker) notifyAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.watched {
		p.wake(id)
	}
}

// wake is notify for a caller that holds mu.
func (p *Tracker) wake(runID string) {
	p.onChange(runID)
	if changed := p.watched[runID]; changed != nil {
		close(changed)
		delete(p.watched, runID)
	}
}

// Reports returns copies of what is known of a run, by step name.
func (p *Tracker) Reports(runID string) []*weirv1.Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clone(runID)
}

// clone is reports for a caller that holds mu.
func (p *Tracker) clone(runID string) (steps []*weirv1.Progress) {
	for _, step := range p.byRun[runID] {
		steps = append(steps, proto.CloneOf(step.report))
	}
	slices.SortFunc(steps, func(a, b *weirv1.Progress) int { return cmp.Compare(a.Step, b.Step) })
	return steps
}

// Watch returns what reports does, and a channel that is closed when the run has told something else.
func (p *Tracker) Watch(runID string) (steps []*weirv1.Progress, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	steps = p.clone(runID)
	if p.watched[runID] == nil {
		if len(p.watched) > maxProgressRuns { // most have no watcher any more
			for id := range p.watched {
				p.wake(id)
			}
		}
		p.watched[runID] = make(chan struct{})
	}
	return steps, p.watched[runID]
}

// Obstacles records why work is blocked: gangs without capacity, as of the scheduler's last pass, and tasks that have
// reported what they wait for. state.Machine.Explain turns them into reasons.
type Obstacles struct {
	progress *Tracker
	feed     *changefeed.Feed

	mu    sync.Mutex // guards the fields below
	queue func(work string) string
	tasks map[string]string // by task id
}

// NewObstacles returns an empty set that reports changes to the watchers of progress and to feed.
func NewObstacles(progress *Tracker, feed *changefeed.Feed) *Obstacles {
	return &Obstacles{progress: progress, feed: feed, queue: func(string) string { return "" }, tasks: make(map[string]string)}
}

// SetQueue sets the function that returns why a step or deployment waits in the queue.
func (o *Obstacles) SetQueue(reason func(work string) string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue = reason
}

// Current returns a copy of the obstacles.
func (o *Obstacles) Current() state.Obstacles {
	o.mu.Lock()
	defer o.mu.Unlock()
	return state.Obstacles{Room: o.queue, Tasks: maps.Clone(o.tasks)}
}

// SetTask takes what a task says of its obstacle; empty means that there is none any more.
func (o *Obstacles) SetTask(taskID, reason string) {
	o.mu.Lock()
	before := o.tasks[taskID]
	if reason == "" {
		delete(o.tasks, taskID)
	} else {
		o.tasks[taskID] = reason
	}
	o.mu.Unlock()
	if reason != before {
		o.Notify(taskID)
	}
}

// Notify wakes those who show the run of a gang or task. Any run may wait for a deployment.
func (o *Obstacles) Notify(name string) {
	o.feed.NoteQueue()
	if state.OfDeployment(name) {
		o.progress.notifyAll()
		return
	}
	run, _, _ := strings.Cut(name, "/")
	o.progress.notify(run)
}
