// Package scheduler is the leader's loop around the pure scheduling queue (coordinator/schedule). It feeds the queue from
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
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/coordinator/internal/metrics"
	"github.com/weir-ml/weir/coordinator/internal/progress"
	"github.com/weir-ml/weir/coordinator/internal/stepcache"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/rbac"
)

const (
	// fullPassInterval is the time between two passes over a whole queue that is too long for a quick one.
	fullPassInterval = time.Second
	// watchedPassInterval is that time while somebody waits to see the queue.
	watchedPassInterval = 250 * time.Millisecond
	// usageInterval is the time between two records of past use while work runs. A change of leader forgets as much.
	usageInterval = 2 * time.Minute
	// headDelay is how long a gang is a head before that is recorded. Most start sooner.
	headDelay = 500 * time.Millisecond
)

// Scheduler is the leader's loop around a schedule.Queue: it feeds it, lets it plan, and proposes the plans.
type Scheduler struct {
	term      *leader.Term
	store     *fsm.Store
	liveness  *liveness.Monitor
	progress  *progress.Tracker
	obstacles *progress.Obstacles
	metrics   *metrics.Metrics
	board     *queueBoard

	// Only Run uses the fields below.
	queue   *schedule.Queue
	feed    *state.Feed
	lookups stepcache.Lookups

	// nodes are the nodes that take new processes.
	nodes []schedule.Node

	// lastFull is the time of the last full pass. Another one is due if unsure is set.
	lastFull time.Time
	unsure   bool
	// waiters are those who wait for the next plan that has all gangs.
	waiters []chan<- *Snapshot
	// nextRecord is when past use is recorded; zero while there has been none since the last time.
	nextRecord time.Time
	// heads are those of the last pass, as they have been since headsSince; zero once they are recorded.
	heads      []string
	headsSince time.Time
	// nextRound is when the round under way wants the next one; zero for never.
	nextRound time.Time
}

// New returns a scheduler with an empty queue.
func New(t *leader.Term, store *fsm.Store, monitor *liveness.Monitor, tracker *progress.Tracker, obstacles *progress.Obstacles, m *metrics.Metrics) *Scheduler {
	return &Scheduler{term: t, store: store, liveness: monitor, progress: tracker, obstacles: obstacles, metrics: m, board: newqueueBoard(), queue: schedule.New()}
}

// Run places waiting gangs whenever capacity may have become free or a backoff ends, until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	feed, stop := s.store.FollowQueue()
	defer stop()
	defer s.metrics.SetWaitingGangs(nil)
	s.feed = feed
	for ctx.Err() == nil {
		began := time.Now()
		changed, acted := s.round(ctx, began)
		if acted {
			continue
		}
		took := time.Since(began)
		if !wait.Until(ctx, changed, s.nextRound) && took > time.Millisecond {
			wait.Throttle(ctx, began, took)
		}
	}
}

// round makes a plan and carries it out. It reports whether that has changed the state; if not, the channel is closed when another one is due.
func (s *Scheduler) round(ctx context.Context, now time.Time) (changed <-chan struct{}, acted bool) {
	var demand state.Demand
	var lost []*weirv1.TaskStatus
	var unbegun []state.StepResult
	mayLive := s.liveness.MayLive()
	s.waiters = append(s.waiters, s.board.takeWaiters()...) // before the state is read, so that it has the entries of those who ask
	changed = s.term.Watch(fsm.TopicCapacity, func(m *state.Machine) {
		demand = s.feed.Read(m, now, mayLive)
		lost, s.nextRound = m.Stranded(now)
		unbegun = s.lookups.Pending(m, demand.Sources)
	})
	if s.board.hasWaiters() { // They may have roused the topic before it was watched.
		s.wakeAt(now)
	}
	s.wakeAt(demand.Later)
	demand.Tell(s.queue)
	s.offerNodes(demand, now)
	if len(lost) > 0 {
		if err := liveness.RecordStatuses(ctx, s.term, lost...); err != nil {
			s.term.Logger().Info("cannot mark tasks as lost yet", "error", err)
			wait.Until(ctx, nil, now.Add(wait.RetryInterval))
		}
	}
	if reused := stepcache.Reuse(ctx, s.term, &s.lookups, unbegun); reused || len(lost) > 0 {
		return nil, true
	}
	plan := s.plan(now)
	s.recordUsage(ctx, now)
	s.recordHeads(ctx, now)
	return changed, s.commit(ctx, plan, now)
}

func (s *Scheduler) wakeAt(at time.Time) {
	if !at.IsZero() && (s.nextRound.IsZero() || at.Before(s.nextRound)) {
		s.nextRound = at
	}
}

// offerNodes tells the queue of the nodes, and which of their agents do not answer.
func (s *Scheduler) offerNodes(demand state.Demand, now time.Time) {
	if demand.NewNodes {
		s.nodes = demand.Nodes
		s.queue.SetNodes(s.nodes)
	}
	if !s.queue.Wants() {
		return
	}
	var silent []string
	for _, node := range s.nodes {
		if s.liveness.IsSilent(node) {
			silent = append(silent, node.Name)
		}
	}
	if s.queue.SetSilent(silent); len(silent) > 0 {
		s.wakeAt(now.Add(liveness.ShortSilence))
	}
}

// plan makes a quick pass, or a full one if quick ones have left something out for a while, and posts the plan.
func (s *Scheduler) plan(now time.Time) *schedule.Plan {
	pause, depth := fullPassInterval, schedule.Quick
	if len(s.waiters) > 0 {
		pause = watchedPassInterval
	}
	if s.unsure && !now.Before(s.lastFull.Add(pause)) {
		depth, s.lastFull = schedule.Full, now
	}
	began := time.Now()
	plan := s.queue.Pass(now, depth)
	s.metrics.PassSeconds.Observe(time.Since(began).Seconds())
	if !plan.Partial {
		s.metrics.SetWaitingGangs(plan.Waiting)
	}
	s.unsure = plan.Unsure && (depth == schedule.Quick || plan.Partial)
	if s.unsure {
		s.wakeAt(wait.Later(s.lastFull.Add(pause), now))
	}
	s.wakeAt(plan.Later)
	if plan.Partial && depth == schedule.Quick { // Questions are about the whole queue.
		s.publish(plan, s.queue, nil)
	} else {
		s.publish(plan, s.queue, s.waiters)
		s.waiters = nil
	}
	return plan
}

// commit proposes a plan, and reports whether gangs have started by it.
func (s *Scheduler) commit(ctx context.Context, plan *schedule.Plan, now time.Time) (started bool) {
	if len(plan.Placements) > 0 {
		s.term.Config().Faults.At(fault.StepPlaced, fault.Whenever)
		_, err := s.term.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: plan.Placements}}})
		if err != nil { // A plan that the state has outrun is made again.
			s.term.Logger().Debug("placements rejected", "error", err)
			s.wakeAt(now.Add(wait.RetryInterval))
			return false
		}
	}
	if len(plan.Preemptions) > 0 {
		if _, err := s.term.Execute(ctx, state.Preemptions(plan)); err != nil {
			s.term.Logger().Info("preemptions rejected", "error", err)
		}
		s.wakeAt(now.Add(wait.RetryInterval)) // The entry wakes no pass, since the state may have passed over all of it.
	}
	return len(plan.Placements) > 0
}

// recordUsage keeps past use for the next leader.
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

// recordHeads lets the next leader know for whom room has been kept.
func (s *Scheduler) recordHeads(ctx context.Context, now time.Time) {
	heads := s.queue.Heads()
	if !slices.Equal(heads.Gangs, s.heads) {
		s.heads, s.headsSince = heads.Gangs, now
	}
	if len(s.heads) == 0 || s.headsSince.IsZero() { // Those that have started need not be taken off the record.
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
	if !s.term.Has(state.RuleQueue) {
		return
	}
	if _, err := s.term.Execute(ctx, entry); err != nil && ctx.Err() == nil {
		s.term.Logger().Info("cannot save the queue state for the next leader", "error", err)
	}
}

// queueBoard is where the scheduler posts its plans for those who show the queue. They are kept in memory only.
type queueBoard struct {
	mu       sync.Mutex // guards the fields below
	snapshot *Snapshot
	waiters  []chan<- *Snapshot // each has room for the answer
}

// Snapshot is the queue at one moment. It does not change.
type Snapshot struct {
	// newest is the last plan, and whole the last one that has all waiting gangs.
	newest, Whole *IndexedPlan
	// Shares are there only in answers to questions.
	Shares []*weirv1.Share
}

// IndexedPlan finds gangs by their keys, and by those of their steps or deployments.
type IndexedPlan struct {
	*schedule.Plan
	index func() map[string]int
}

func indexed(plan *schedule.Plan) *IndexedPlan {
	return &IndexedPlan{plan, sync.OnceValue(func() map[string]int {
		index := make(map[string]int, len(plan.Waiting))
		for i := len(plan.Waiting) - 1; i >= 0; i-- {
			index[plan.Waiting[i].Work()] = i
		}
		return index
	})}
}

// find returns the first gang of a step or deployment, and the plan that has it; nil if it does not wait.
func (v *Snapshot) find(work string) (*schedule.Plan, *schedule.Waiting) {
	for _, plan := range []*IndexedPlan{v.newest, v.Whole} {
		if i, found := plan.index()[work]; found {
			return plan.Plan, &plan.Waiting[i]
		}
	}
	return nil, nil
}

// reason says why a step or deployment has no room; empty if it does not wait for any.
func (v *Snapshot) reason(work string) string {
	if plan, w := v.find(work); w != nil && w.Cause != weirv1.WaitCause_WAIT_CAUSE_PAUSE {
		return plan.Reason(w)
	}
	return ""
}

func newqueueBoard() *queueBoard {
	empty := indexed(new(schedule.Plan))
	return &queueBoard{snapshot: &Snapshot{newest: empty, Whole: empty}}
}

func (b *queueBoard) current() *Snapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.snapshot
}

func (b *queueBoard) addWaiter(answer chan<- *Snapshot) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiters = append(b.waiters, answer)
}

func (b *queueBoard) hasWaiters() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiters) > 0
}

func (b *queueBoard) takeWaiters() (asked []chan<- *Snapshot) {
	b.mu.Lock()
	defer b.mu.Unlock()
	asked, b.waiters = b.waiters, nil
	return asked
}

// publish posts a plan, answers those who have asked for one, and wakes those who show a run that waits for another cause.
func (s *Scheduler) publish(plan *schedule.Plan, queue *schedule.Queue, asked []chan<- *Snapshot) {
	b := s.board
	view := &Snapshot{newest: indexed(plan), Whole: b.current().Whole}
	if !plan.Partial {
		view.Whole = view.newest
	}
	if len(asked) > 0 {
		view.Shares = queue.Shares()
	}
	b.mu.Lock()
	b.snapshot = view
	b.mu.Unlock()
	s.obstacles.SetQueue(view.reason)
	for _, answer := range asked {
		answer <- view
	}
	for _, key := range plan.Changed {
		s.obstacles.Notify(key)
	}
}

// FreshSnapshot returns the queue after a pass that knows of all entries so far.
func (s *Scheduler) FreshSnapshot(ctx context.Context) (*Snapshot, error) {
	answer := make(chan *Snapshot, 1)
	s.board.addWaiter(answer)
	s.store.Wake(fsm.TopicCapacity)
	select {
	case view := <-answer:
		return view, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// ProbableEnd returns a function that says when a training will end by its pace; zero for other holders.
func (s *Scheduler) ProbableEnd(now time.Time) func(*schedule.Holder) time.Time {
	return func(h *schedule.Holder) time.Time {
		run, step, _ := strings.Cut(h.Key, "/")
		for _, p := range s.progress.Reports(run) {
			if p.Step == step && p.Version > 0 && p.TotalVersions >= p.Version {
				took := now.Sub(h.Started) + h.Worked
				return now.Add(time.Duration(float64(took) * float64(p.TotalVersions-p.Version) / float64(p.Version)))
			}
		}
		return time.Time{}
	}
}

// DefaultLimit is how many nodes and waiting steps an answer has unless more are asked for.
const DefaultLimit = 200

// MaxExpected is the number of gangs at the front of the queue whose start time is estimated.
const MaxExpected = 2000

// GrantedPriority returns the priority that a run has in the queue. One that is not in the state yet is of the caller's team.
func GrantedPriority(t *leader.Term, run *weirv1.Run) (priority weirv1.Priority) {
	t.View(func(m *state.Machine) {
		priority = schedule.Granted(m.QueueSettings(), TeamOf(t, run), run.User, run.Priority)
	})
	return priority
}

// TeamOf returns the team of a run. A run that is not in the state yet belongs to the caller's team.
func TeamOf(t *leader.Term, run *weirv1.Run) string {
	if run.Number == 0 {
		return cmp.Or(run.Team, t.Team(), rbac.DefaultTeam)
	}
	return cmp.Or(run.Team, rbac.DefaultTeam)
}

// LastFullPlan returns the most recent plan that covers all waiting gangs.
func (s *Scheduler) LastFullPlan() *schedule.Plan { return s.board.current().Whole.Plan }
