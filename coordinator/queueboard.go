package coordinator

import (
	"context"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
)

// queueBoard is where the scheduler posts its plans for those who show the queue. They are kept in memory only.
type queueBoard struct {
	mu    sync.Mutex // guards the fields below
	view  *queueView
	asked []chan<- *queueView // each has room for the answer
}

// queueView is the queue at one moment. It does not change.
type queueView struct {
	// newest is the last plan, and whole the last one that has all waiting gangs.
	newest, whole *indexedPlan
	// shares are there only in answers to questions.
	shares []*weirv1.Share
}

// indexedPlan finds gangs by their keys, and by those of their steps or deployments.
type indexedPlan struct {
	*schedule.Plan
	index func() map[string]int
}

func indexed(plan *schedule.Plan) *indexedPlan {
	return &indexedPlan{plan, sync.OnceValue(func() map[string]int {
		index := make(map[string]int, len(plan.Waiting))
		for i := len(plan.Waiting) - 1; i >= 0; i-- {
			index[plan.Waiting[i].Work()] = i
		}
		return index
	})}
}

// find returns the first gang of a step or deployment, and the plan that has it; nil if it does not wait.
func (v *queueView) find(work string) (*schedule.Plan, *schedule.Waiting) {
	for _, plan := range []*indexedPlan{v.newest, v.whole} {
		if i, found := plan.index()[work]; found {
			return plan.Plan, &plan.Waiting[i]
		}
	}
	return nil, nil
}

// reason says why a step or deployment has no room; empty if it does not wait for any.
func (v *queueView) reason(work string) string {
	if plan, w := v.find(work); w != nil && w.Cause != weirv1.WaitCause_WAIT_CAUSE_PAUSE {
		return plan.Reason(w)
	}
	return ""
}

func newQueueBoard() *queueBoard {
	empty := indexed(new(schedule.Plan))
	return &queueBoard{view: &queueView{newest: empty, whole: empty}}
}

func (b *queueBoard) now() *queueView {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.view
}

func (b *queueBoard) ask(answer chan<- *queueView) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked = append(b.asked, answer)
}

func (b *queueBoard) isAsked() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.asked) > 0
}

func (b *queueBoard) takeQuestions() (asked []chan<- *queueView) {
	b.mu.Lock()
	defer b.mu.Unlock()
	asked, b.asked = b.asked, nil
	return asked
}

// publish posts a plan, answers those who have asked for one, and wakes those who show a run that waits for another cause.
func (t *term) publish(plan *schedule.Plan, queue *schedule.Queue, asked []chan<- *queueView) {
	b := t.obstacles.queue
	view := &queueView{newest: indexed(plan), whole: b.now().whole}
	if !plan.Partial {
		view.whole = view.newest
	}
	if len(asked) > 0 {
		view.shares = queue.Shares()
	}
	b.mu.Lock()
	b.view = view
	b.mu.Unlock()
	for _, answer := range asked {
		answer <- view
	}
	for _, key := range plan.Changed {
		t.wakeWatchers(key)
	}
}

// freshQueue returns the queue after a pass that knows of all entries so far.
func (t *term) freshQueue(ctx context.Context) (*queueView, error) {
	answer := make(chan *queueView, 1)
	t.obstacles.queue.ask(answer)
	t.store.rouse(aboutRoom)
	select {
	case view := <-answer:
		return view, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// probableEnd returns a function that says when a training will end by its pace; zero for other holders.
func (t *term) probableEnd(now time.Time) func(*schedule.Holder) time.Time {
	return func(h *schedule.Holder) time.Time {
		run, step, _ := strings.Cut(h.Key, "/")
		for _, p := range t.progress.reports(run) {
			if p.Step == step && p.Version > 0 && p.TotalVersions >= p.Version {
				took := now.Sub(h.Started) + h.Worked
				return now.Add(time.Duration(float64(took) * float64(p.TotalVersions-p.Version) / float64(p.Version)))
			}
		}
		return time.Time{}
	}
}
