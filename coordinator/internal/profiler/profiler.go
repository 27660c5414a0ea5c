// Package profiler collects the timing of training jobs on the leader, stores it, and commits the relief of stragglers.
// Package training/profile makes the decisions.
package profiler

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/training/profile"
)

const (
	// saveInterval bounds how much timing data is lost in a leader change.
	saveInterval = 30 * time.Second
	storeTimeout = 10 * time.Second
	// maxPending bounds the reports that wait for a job's stored profile.
	maxPending = 10_000
)

// Profiler holds the profiles of the running training jobs for one term. It is safe for concurrent use.
type Profiler struct {
	term *leader.Term
	wake chan struct{} // signals that a job is new

	mu   sync.Mutex      // guards jobs and their fields
	jobs map[string]*job // by training id
}

type job struct {
	// Until Run has loaded profile, the reports wait in pending.
	profile *profile.Profile
	pending []report
	relief  profile.Relief

	settings profile.Job
	members  []profile.Member
	savedAt  time.Time
	isDirty  bool
}

type report struct {
	*weirv1.TimingReport
	slot profile.Slot
	node string
	at   time.Time
}

// New returns a profiler without jobs.
func New(t *leader.Term) *Profiler {
	return &Profiler{term: t, wake: make(chan struct{}, 1), jobs: make(map[string]*job)}
}

// Record adds a report of a task on a node. It does not block.
func (p *Profiler) Record(taskID, node string, timing *weirv1.TimingReport) {
	id, err := taskid.Parse(taskID)
	if err != nil {
		return // unreachable: the task's token was issued for this id
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	key := id.Run + "/" + id.Step
	if p.jobs[key] == nil {
		p.jobs[key] = &job{savedAt: time.Now()}
		wait.Notify(p.wake)
	}
	if j := p.jobs[key]; len(j.pending) < maxPending {
		j.pending = append(j.pending, report{timing, profile.Slot{IsServer: id.Role == weirv1.Role_ROLE_PS, Index: id.Index}, node, time.Now()})
		j.addPending()
	}
}

func (j *job) addPending() {
	if j.profile == nil {
		return
	}
	for _, r := range j.pending {
		j.profile.Add(r.slot, r.node, r.TimingReport, r.at)
		j.isDirty = true
	}
	j.pending = nil
}

// Run relieves stragglers and stores the profiles until ctx ends.
func (p *Profiler) Run(ctx context.Context) {
	for {
		p.mu.Lock()
		jobs := maps.Clone(p.jobs)
		p.mu.Unlock()
		var next time.Time
		for id, j := range jobs {
			if err := p.tend(ctx, id, j); err != nil && ctx.Err() == nil {
				p.term.Logger().Warn("cannot update the profile of a training job", "training", id, "error", err)
			}
			next = time.Now().Add(stopwatch.ReportInterval)
		}
		wait.Until(ctx, p.wake, next)
		if ctx.Err() != nil {
			return
		}
	}
}

// load returns a job's stored profile, or an empty one that begins at the given time.
func (p *Profiler) load(ctx context.Context, id string, start time.Time) (*profile.Profile, error) {
	run, step, _ := strings.Cut(id, "/")
	content, err := series.Profile(ctx, p.term.Blobs(), run, step)
	if err != nil {
		return nil, err
	}
	loaded, err := profile.Open(content, start)
	if err != nil {
		p.term.Logger().Warn("cannot read the profile of a training job; it starts again", "training", id, "error", err)
		return profile.Open(nil, start)
	}
	return loaded, nil
}

// tend makes the decisions about a job, stores its profile if that is due, and forgets the job once it has stopped.
func (p *Profiler) tend(ctx context.Context, id string, j *job) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	loaded := j.profile // Only this goroutine sets it.
	if loaded == nil {
		var err error
		if loaded, err = p.load(ctx, id, j.savedAt); err != nil {
			return err
		}
	}
	var settings profile.Job
	var members []profile.Member
	isRunning := false
	p.term.View(func(m *state.Machine) { settings, members, isRunning = stateview.ProfileMembers(m, id) })

	p.mu.Lock()
	j.profile = loaded
	changes := j.decide(settings, members)
	var content []byte
	if j.isDirty && (!isRunning || time.Since(j.savedAt) >= saveInterval) {
		content, _ = j.profile.Encode() // It has no invalid string.
		j.savedAt, j.isDirty = time.Now(), false
	} else if !isRunning {
		delete(p.jobs, id)
	}
	p.mu.Unlock()

	for _, change := range changes {
		if _, err := p.term.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Straggler{Straggler: change}}); err != nil {
			return err
		}
	}
	if content == nil {
		return nil
	}
	run, step, _ := strings.Cut(id, "/")
	return series.PutProfile(ctx, p.term.Blobs(), run, step, content)
}

// decide returns the changes to commit, given the job's current processes.
func (j *job) decide(settings profile.Job, members []profile.Member) []*weirv1.StragglerChange {
	j.addPending()
	if members == nil {
		return nil
	}
	now, isSame := time.Now(), func(a, b profile.Member) bool { return a.TaskID == b.TaskID && a.Replicas == b.Replicas }
	if j.members != nil && !slices.EqualFunc(members, j.members, isSame) {
		j.profile.ForgetWindows(now)
	}
	j.settings, j.members = settings, members
	if window := j.profile.CloseWindow(settings, now); window != nil {
		return j.relief.Decide(window, members, now)
	}
	return nil
}

// View calls read with the profile of a run's training step. read must not retain it.
func (p *Profiler) View(ctx context.Context, run, step string, read func(*profile.Profile)) error {
	id := run + "/" + step
	p.mu.Lock()
	if j := p.jobs[id]; j != nil && j.profile != nil {
		defer p.mu.Unlock()
		read(j.profile)
		return nil
	}
	p.mu.Unlock()
	stored, err := p.load(ctx, id, time.Now())
	if err == nil {
		read(stored)
	}
	return err
}
