// Package scheduler is the leader's loop around the pure scheduling queue (state/schedule). It feeds the queue from
// the state, consults the step cache, and commits the placements and preemptions of each plan.
//
// The goroutine that calls Scheduler.Run owns the queue. Others read the immutable Snapshot that it publishes after each
// pass.
package scheduler

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/metrics"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/coordinator/internal/stepcache"
	"github.com/weir-ml/weir/coordinator/internal/utilization"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
)

const (
	// fullPassInterval is the time between full passes over a queue that is too long for a quick pass.
	fullPassInterval = time.Second
	// refreshSpacing is the minimum interval between full passes that only update wait reasons, as a multiple of a pass's
	// duration. Such passes are spaced out because no run can start during a pass.
	refreshSpacing = 50
	// watchedPassInterval replaces fullPassInterval while a caller waits for a snapshot.
	watchedPassInterval = 250 * time.Millisecond
	// usageInterval is how often fair-share usage is committed while work runs. A leader change loses at most this
	// much.
	usageInterval = 2 * time.Minute
	// headDelay is how long a gang must be at the head of the queue before its reservation is committed. Most gangs start
	// sooner.
	headDelay = 500 * time.Millisecond
)

// Scheduler feeds a schedule.Queue from the state and commits its plans.
type Scheduler struct {
	term           *leader.Term
	store          *fsm.Store
	liveness       *liveness.Monitor
	progress       *progress.Tracker
	blockedReasons *progress.BlockedReasons
	metrics        *metrics.Metrics
	history        *utilization.Recorder
	snapshots      *snapshotHolder

	// Only Run uses the fields below.
	queue   *schedule.Queue
	feed    *state.Feed
	lookups stepcache.Lookups

	// nodes are the schedulable nodes.
	nodes []schedule.Node

	// lastFull and fullDuration describe the last full pass. needsFullPass is set if another full pass is due, and
	// inconclusive is set if another full pass may find more to do.
	lastFull                    time.Time
	fullDuration                time.Duration
	needsFullPass, inconclusive bool
	// waiters receive the next snapshot that covers all gangs.
	waiters []chan<- *Snapshot
	// nextRecord is when usage is committed next; zero while there is no new usage.
	nextRecord time.Time
	// heads holds the heads of the last pass. headsSince is when they last changed, or zero once they are committed.
	heads      []string
	headsSince time.Time
	// nextRound is the time at which the current round requests the next one; zero for none.
	nextRound time.Time
}

// New returns a scheduler with an empty queue.
func New(
	t *leader.Term, store *fsm.Store, monitor *liveness.Monitor, tracker *progress.Tracker,
	blocked *progress.BlockedReasons, m *metrics.Metrics, history *utilization.Recorder,
) *Scheduler {
	return &Scheduler{
		term: t, store: store, liveness: monitor, progress: tracker, blockedReasons: blocked,
		metrics: m, history: history, snapshots: newSnapshotHolder(), queue: schedule.New(),
	}
}

// Run places waiting gangs whenever capacity may have become free or a backoff ends, until ctx is canceled.
func (s *Scheduler) Run(ctx context.Context) {
	feed, stop := s.store.FollowQueue()
	defer stop()
	defer s.metrics.SetWaitingGangs(nil)
	s.feed = feed
	for ctx.Err() == nil {
		start := time.Now()
		changed, committed := s.runRound(ctx, start)
		if committed {
			continue
		}
		elapsed := time.Since(start)
		if !wait.Until(ctx, changed, s.nextRound) && elapsed > time.Millisecond {
			wait.Throttle(ctx, start, elapsed)
		}
	}
}

// runRound computes and commits one plan, and reports whether that changed the state. If not, the channel is closed
// when the next round is due.
func (s *Scheduler) runRound(ctx context.Context, now time.Time) (changed <-chan struct{}, acted bool) {
	var update gangplan.QueueUpdate
	var lost []*weirv1.TaskStatus
	var cacheCandidates []stateview.StepResult
	mayLive := s.liveness.MayLive()
	s.waiters = append(s.waiters, s.snapshots.takeWaiters()...) // Take them before reading the state, so that the plan reflects their entries.
	changed = s.term.Watch(fsm.TopicCapacity, func(m *state.Machine) {
		update = s.feed.Read(m, now, mayLive)
		lost, s.nextRound = m.Stranded(now)
		cacheCandidates = s.lookups.Pending(m, update.Sources)
	})
	if s.snapshots.hasWaiters() { // A new waiter may have woken the topic before the Watch above.
		s.wakeAt(now)
	}
	s.wakeAt(update.Later)
	update.Apply(s.queue)
	s.offerNodes(update, now)
	s.history.SetLoad(s.queue.Load())
	if len(lost) > 0 {
		if err := liveness.RecordStatuses(ctx, s.term, lost...); err != nil {
			s.term.Logger().Info("cannot mark tasks as lost yet", "error", err)
			wait.Until(ctx, nil, now.Add(consensus.RetryInterval))
		}
	}
	if reused := stepcache.Reuse(ctx, s.term, &s.lookups, cacheCandidates); reused || len(lost) > 0 {
		return nil, true
	}
	plan := s.plan(now)
	s.recordUsage(ctx, now)
	s.recordHeads(ctx, now)
	return changed, s.commit(ctx, plan, now)
}

func (s *Scheduler) wakeAt(t time.Time) {
	if !t.IsZero() && (s.nextRound.IsZero() || t.Before(s.nextRound)) {
		s.nextRound = t
	}
}

// offerNodes updates the queue's nodes, and marks those whose agents are unresponsive.
func (s *Scheduler) offerNodes(update gangplan.QueueUpdate, now time.Time) {
	if update.NewNodes {
		s.nodes = update.Nodes
		s.queue.SetNodes(s.nodes)
	}
	if !s.queue.HasWaiting() {
		return
	}
	var silent []string
	for _, node := range s.nodes {
		if s.liveness.IsSilent(node) {
			silent = append(silent, node.Name)
		}
	}
	s.queue.SetUnresponsive(silent)
	if len(silent) > 0 {
		s.wakeAt(now.Add(liveness.ShortSilence))
	}
}

// nextFull returns the earliest time of the next full pass.
func (s *Scheduler) nextFull() time.Time {
	switch {
	case len(s.waiters) > 0:
		return s.lastFull.Add(watchedPassInterval)
	case s.inconclusive:
		return s.lastFull.Add(fullPassInterval)
	}
	return s.lastFull.Add(max(fullPassInterval, refreshSpacing*s.fullDuration))
}

// plan runs a quick pass, or a full one if quick passes have been incomplete for a while, and publishes the plan.
func (s *Scheduler) plan(now time.Time) *schedule.Plan {
	depth := schedule.Quick
	if s.needsFullPass && !now.Before(s.nextFull()) {
		depth, s.lastFull = schedule.Full, now
	}
	start := time.Now()
	plan := s.queue.Pass(now, depth)
	elapsed := time.Since(start)
	s.metrics.PassSeconds.Observe(elapsed.Seconds())
	if depth == schedule.Full {
		s.fullDuration = elapsed
	}
	if !plan.Partial {
		s.metrics.SetWaitingGangs(plan.Waiting)
	}
	s.needsFullPass = plan.Partial || (plan.Inconclusive && depth == schedule.Quick)
	s.inconclusive = plan.Inconclusive
	if s.needsFullPass {
		s.wakeAt(wait.Later(s.nextFull(), now))
	}
	s.wakeAt(plan.WakeAt)
	if plan.Partial && depth == schedule.Quick { // Waiters need the whole queue.
		s.publish(plan, nil)
	} else {
		s.publish(plan, s.waiters)
		s.waiters = nil
	}
	return plan
}

// commit proposes a plan, and reports whether it placed any gangs.
func (s *Scheduler) commit(ctx context.Context, plan *schedule.Plan, now time.Time) (started bool) {
	if len(plan.Placements) > 0 {
		s.term.Config().Faults.At(fault.StepPlaced, fault.LatestVersion)
		err := s.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: plan.Placements}}})
		if err != nil { // The plan is stale; compute a new one.
			s.term.Logger().Debug("placements rejected", "error", err)
			s.wakeAt(now.Add(consensus.RetryInterval))
			return false
		}
		s.history.AddStarts(plan.Started, now)
	}
	if len(plan.Preemptions) > 0 {
		if err := s.term.Commit(ctx, gangplan.Preemptions(plan)); err != nil {
			s.term.Logger().Info("preemptions rejected", "error", err)
		}
		s.wakeAt(now.Add(consensus.RetryInterval)) // The entry may be a no-op that triggers no round.
	}
	return len(plan.Placements) > 0
}

// recordUsage periodically commits fair-share usage for the next leader.
func (s *Scheduler) recordUsage(ctx context.Context, now time.Time) {
	if !s.nextRecord.IsZero() && !now.Before(s.nextRecord) {
		s.nextRecord = time.Time{}
		s.record(ctx, &weirv1.Entry{Command: &weirv1.Entry_Usage{Usage: s.queue.Usage()}})
	}
	if s.nextRecord.IsZero() && s.queue.InUse() {
		s.nextRecord = now.Add(usageInterval)
	}
	s.wakeAt(s.nextRecord)
}

// recordHeads commits which gangs have reservations, so that the next leader keeps them.
func (s *Scheduler) recordHeads(ctx context.Context, now time.Time) {
	heads := s.queue.Heads()
	if !slices.Equal(heads.Gangs, s.heads) {
		s.heads, s.headsSince = heads.Gangs, now
	}
	if len(s.heads) == 0 || s.headsSince.IsZero() { // Heads that have started need not be removed from the state.
		return
	}
	if due := s.headsSince.Add(headDelay); due.After(now) {
		s.wakeAt(due)
		return
	}
	s.headsSince = time.Time{}
	s.record(ctx, &weirv1.Entry{Command: &weirv1.Entry_Heads{Heads: heads}})
}

func (s *Scheduler) record(ctx context.Context, entry *weirv1.Entry) {
	if err := s.term.Commit(ctx, entry); err != nil && ctx.Err() == nil {
		s.term.Logger().Info("cannot save the queue state for the next leader", "error", err)
	}
}

// snapshotHolder passes in-memory snapshots from the scheduler's goroutine to API handlers.
type snapshotHolder struct {
	mu       sync.Mutex // guards the fields below
	snapshot *Snapshot
	waiters  []chan<- *Snapshot // buffered, so sending never blocks
}

// Snapshot is an immutable view of the queue.
type Snapshot struct {
	// newest is the latest plan, and Full the latest that covers all waiting gangs.
	newest, Full *IndexedPlan
	// Shares is set only in the results of FreshSnapshot.
	Shares []*weirv1.Share
}

// IndexedPlan is a plan with a lazily built index of its waiting gangs by step or deployment.
type IndexedPlan struct {
	*schedule.Plan
	index func() map[string]int
}

func indexPlan(plan *schedule.Plan) *IndexedPlan {
	return &IndexedPlan{plan, sync.OnceValue(func() map[string]int {
		index := make(map[string]int, len(plan.Waiting))
		for i := len(plan.Waiting) - 1; i >= 0; i-- {
			index[plan.Waiting[i].Work()] = i
		}
		return index
	})}
}

// find returns the first waiting gang of a step or deployment and its plan, or nil.
func (v *Snapshot) find(work string) (*schedule.Plan, *schedule.Waiting) {
	for _, plan := range []*IndexedPlan{v.newest, v.Full} {
		if i, found := plan.index()[work]; found {
			return plan.Plan, &plan.Waiting[i]
		}
	}
	return nil, nil
}

// reason explains why a step or deployment is waiting for capacity, or returns "" if it is not waiting.
func (v *Snapshot) reason(work string) string {
	if plan, w := v.find(work); w != nil && w.Cause != weirv1.WaitCause_WAIT_CAUSE_PAUSE {
		return plan.Reason(w)
	}
	return ""
}

func newSnapshotHolder() *snapshotHolder {
	empty := indexPlan(new(schedule.Plan))
	return &snapshotHolder{snapshot: &Snapshot{newest: empty, Full: empty}}
}

func (b *snapshotHolder) current() *Snapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.snapshot
}

func (b *snapshotHolder) addWaiter(reply chan<- *Snapshot) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiters = append(b.waiters, reply)
}

func (b *snapshotHolder) hasWaiters() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiters) > 0
}

func (b *snapshotHolder) takeWaiters() (waiters []chan<- *Snapshot) {
	b.mu.Lock()
	defer b.mu.Unlock()
	waiters, b.waiters = b.waiters, nil
	return waiters
}

// publish stores a new snapshot, sends it to waiters, and wakes the watchers of runs whose wait reason changed.
func (s *Scheduler) publish(plan *schedule.Plan, waiters []chan<- *Snapshot) {
	b := s.snapshots
	snapshot := &Snapshot{newest: indexPlan(plan), Full: b.current().Full}
	if !plan.Partial {
		snapshot.Full = snapshot.newest
	}
	if len(waiters) > 0 {
		snapshot.Shares = s.queue.Shares()
	}
	b.mu.Lock()
	b.snapshot = snapshot
	b.mu.Unlock()
	s.blockedReasons.SetQueue(snapshot.reason)
	for _, reply := range waiters {
		reply <- snapshot
	}
	for _, key := range plan.Changed {
		s.blockedReasons.Notify(key)
	}
}

// FreshSnapshot returns a snapshot from a pass that reflects all entries applied so far.
func (s *Scheduler) FreshSnapshot(ctx context.Context) (*Snapshot, error) {
	reply := make(chan *Snapshot, 1)
	s.snapshots.addWaiter(reply)
	s.store.Wake(fsm.TopicCapacity)
	select {
	case snapshot := <-reply:
		return snapshot, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// ProbableEnd returns a function that extrapolates the end of a training job from its progress. It returns the zero
// time for other allocations.
func (s *Scheduler) ProbableEnd(now time.Time) func(*schedule.Allocation) time.Time {
	return func(allocation *schedule.Allocation) time.Time {
		run, step, _ := strings.Cut(allocation.Key, "/")
		for _, p := range s.progress.Reports(run) {
			if p.Step == step && p.Version > 0 && p.TotalVersions >= p.Version && p.StepsPerSecond == 0 { // A script may run on after its loop.
				took := now.Sub(allocation.Started) + allocation.Worked
				return now.Add(time.Duration(float64(took) * float64(p.TotalVersions-p.Version) / float64(p.Version)))
			}
		}
		return time.Time{}
	}
}

// DefaultLimit is the default maximum number of nodes and waiting steps in a response.
const DefaultLimit = 200

// MaxExpected is the number of gangs at the front of the queue whose start time is estimated.
const MaxExpected = 2000

// GrantedPriority returns the effective priority of a run in the queue. See TeamOf for runs not yet submitted.
func GrantedPriority(t *leader.Term, run *weirv1.Run) (priority weirv1.Priority) {
	t.View(func(m *state.Machine) {
		priority = schedule.EffectivePriority(m.QueueSettings(), TeamOf(t, run), run.User, run.Priority)
	})
	return priority
}

// TeamOf returns the team of a run. A run that is not in the state yet belongs to the caller's team.
func TeamOf(t *leader.Term, run *weirv1.Run) string {
	if run.Number == 0 {
		return cmp.Or(run.Team, t.Team(), rbac.DefaultTeam)
	}
	return access.TeamName(run.Team)
}

// LastFullPlan returns the most recent plan that covers all waiting gangs.
func (s *Scheduler) LastFullPlan() *schedule.Plan { return s.snapshots.current().Full.Plan }
