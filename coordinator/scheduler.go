package coordinator

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/fault"
)

const (
	// fullPassPause is the time between two passes over a whole queue that is too long for a quick one.
	fullPassPause = time.Second
	// usagePause is the time between two records of past use while work runs. A change of leader forgets as much.
	usagePause = 2 * time.Minute
)

// scheduler is the leader's loop around a schedule.Queue: it feeds it, lets it plan, and proposes the plans. One goroutine owns it.
type scheduler struct {
	*term
	queue *schedule.Queue
	feed  *state.Feed
	known results

	// room are the nodes that take new processes, and hanging the names of those among them that have not been heard for a moment.
	room    []schedule.Node
	hanging []string

	// nextFull is the earliest time for a full pass, which is due if unsure is set.
	nextFull time.Time
	unsure   bool
	// nextRecord is when past use is recorded; zero while there has been none since the last time.
	nextRecord time.Time
	// later is when the round under way wants the next one; zero for never.
	later time.Time
}

// schedule places waiting gangs, whenever one may find room and when a pause ends, until ctx ends.
func (t *term) schedule(ctx context.Context) {
	feed, stop := t.store.followQueue()
	defer stop()
	defer t.metrics.countWaiting(nil)
	s := &scheduler{term: t, queue: schedule.New(), feed: feed}
	for ctx.Err() == nil {
		began := time.Now()
		changed, acted := s.round(ctx, began)
		if acted {
			continue
		}
		took := time.Since(began)
		if !wait(ctx, changed, s.later) && took > time.Millisecond {
			rest(ctx, began, took)
		}
	}
}

// round makes a plan and carries it out. It reports whether that has changed the state; if not, the channel is closed when another one is due.
func (s *scheduler) round(ctx context.Context, now time.Time) (changed <-chan struct{}, acted bool) {
	var demand state.Demand
	var lost []*weirv1.TaskStatus
	var unbegun []state.StepResult
	mayLive := s.mayLive()
	changed = s.store.watch(aboutRoom, func(m *state.Machine) {
		demand = s.feed.Read(m, now, mayLive)
		lost, s.later = m.Stranded(now)
		unbegun = s.known.unbegun(m, demand.Sources)
	})
	asked := s.obstacles.queue.takeQuestions()
	s.wakeAt(demand.Later)
	demand.Tell(s.queue)
	s.offerNodes(demand, now)
	if len(lost) > 0 {
		if err := s.observe(ctx, lost...); err != nil {
			s.logger.Info("tasks not given up yet", "error", err)
			wait(ctx, nil, now.Add(retryPause))
		}
	}
	if reused := s.reuse(ctx, &s.known, unbegun); reused || len(lost) > 0 {
		s.obstacles.queue.ask(asked...)
		return nil, true
	}
	plan := s.plan(now)
	s.publish(plan, s.queue, asked)
	s.recordUsage(ctx, now)
	return changed, s.carryOut(ctx, plan, now)
}

func (s *scheduler) wakeAt(at time.Time) {
	if !at.IsZero() && (s.later.IsZero() || at.Before(s.later)) {
		s.later = at
	}
}

// offerNodes tells the queue of the nodes whose agents answer, if these are others than before.
func (s *scheduler) offerNodes(demand state.Demand, now time.Time) {
	if demand.NewNodes {
		s.room = demand.Nodes
	}
	var hanging []string
	if s.queue.Wants() {
		for _, node := range s.room {
			if s.hangs(node) {
				hanging = append(hanging, node.Name)
			}
		}
	}
	if len(hanging) > 0 {
		s.wakeAt(now.Add(shortSilence))
	}
	if demand.NewNodes || !slices.Equal(hanging, s.hanging) {
		s.hanging = hanging
		s.queue.SetNodes(slices.DeleteFunc(slices.Clone(s.room), func(node schedule.Node) bool {
			_, hangs := slices.BinarySearch(hanging, node.Name)
			return hangs
		}))
	}
}

// plan makes a quick pass, or a full one if quick ones have left something out for a while.
func (s *scheduler) plan(now time.Time) *schedule.Plan {
	depth := schedule.Quick
	if s.unsure && !now.Before(s.nextFull) {
		depth, s.nextFull = schedule.Full, now.Add(fullPassPause)
	}
	began := time.Now()
	plan := s.queue.Pass(now, depth)
	s.metrics.passSeconds.Observe(time.Since(began).Seconds())
	if !plan.Partial {
		s.metrics.countWaiting(plan.Waiting)
	}
	if s.unsure = plan.Unsure && (depth == schedule.Quick || plan.Partial); s.unsure {
		s.wakeAt(later(s.nextFull, now))
	}
	s.wakeAt(plan.Later)
	return plan
}

// carryOut proposes a plan, and reports whether gangs have started by it.
func (s *scheduler) carryOut(ctx context.Context, plan *schedule.Plan, now time.Time) (started bool) {
	if len(plan.Placements) > 0 {
		s.cfg.Faults.At(fault.StepPlaced, fault.Whenever)
		_, err := s.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: plan.Placements}}})
		if err != nil { // A plan that the state has outrun is made again.
			s.logger.Debug("placements refused", "error", err)
			s.wakeAt(now.Add(retryPause))
			return false
		}
	}
	if len(plan.Preemptions) > 0 {
		if _, err := s.execute(ctx, state.Preemptions(plan)); err != nil {
			s.logger.Info("preemptions refused", "error", err)
		}
		s.wakeAt(now.Add(retryPause)) // The state passes over those that are out of date, and may then wake no one.
	}
	return len(plan.Placements) > 0
}

// recordUsage keeps past use for the next leader.
func (s *scheduler) recordUsage(ctx context.Context, now time.Time) {
	if !s.nextRecord.IsZero() && !now.Before(s.nextRecord) {
		s.nextRecord = time.Time{}
		if s.has(state.RuleQueue) {
			if _, err := s.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Usage{Usage: s.queue.Usage()}}); err != nil {
				s.logger.Info("past use is not recorded", "error", err)
			}
		}
	}
	if s.nextRecord.IsZero() && s.queue.InUse() {
		s.nextRecord = now.Add(usagePause)
	}
	s.wakeAt(s.nextRecord)
}

// followQueue returns a feed that hears of every entry until stop is called. Its reader holds the lock of view.
func (s *store) followQueue() (feed *state.Feed, stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.feed = new(state.Feed)
	return s.feed, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.feed = nil
	}
}

// rouse wakes those who wait for a topic, although nothing has changed.
func (s *store) rouse(about topic) {
	s.watching.Lock()
	defer s.watching.Unlock()
	s.wake(about)
}
