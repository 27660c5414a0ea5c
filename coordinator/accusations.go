package coordinator

import (
	"context"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/fault"
)

// patience is how long a task may be accused before something is done, though it answers the leader (see roll.go): a network may carry one way
// only, or not between these two.
const patience = 3 * time.Second

// distrustTime is how long a process carries nothing that others could not reach, though it answers the leader. It doubles with each time.
const distrustTime = 5 * time.Second

// accusations remembers who does not answer whom in each training, since the last version that it made.
type accusations struct {
	mu         sync.Mutex // guards byTraining
	byTraining map[string]*complaints
}

func newAccusations() *accusations { return &accusations{byTraining: make(map[string]*complaints)} }

// complaints are those under one fence.
type complaints struct {
	fence uint64
	// since is when the accuser first named the accused.
	since map[accusation]time.Time
}

type accusation struct{ accuser, accused string }

// add takes an accusation and returns the task to replace, or "" while it is too early.
func (a *accusations) add(training string, fence uint64, who accusation, now time.Time) (culprit string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.byTraining[training]
	if c == nil || c.fence < fence {
		c = &complaints{fence: fence, since: make(map[accusation]time.Time)}
		a.byTraining[training] = c
	}
	if fence < c.fence {
		return "" // about a gang that has changed since
	}
	if _, known := c.since[who]; !known {
		c.since[who] = now
	}
	if now.Sub(c.since[who]) < patience {
		return ""
	}
	return c.judge(who)
}

// clear forgets the accusations of a training that goes on.
func (a *accusations) clear(training string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.byTraining, training)
}

// judge decides between two tasks that cannot reach each other: one that alone complains about several is itself cut off.
func (c *complaints) judge(who accusation) (culprit string) {
	accused, supported := 0, false
	for other := range c.since {
		if other.accuser == who.accuser {
			accused++
		} else if other.accused == who.accused {
			supported = true
		}
	}
	if accused > 1 && !supported {
		return who.accuser
	}
	return who.accused
}

// takeAccusation looks at once whether the accused answers, and sets a task aside that others have not reached for too long.
func (t *term) takeAccusation(ctx context.Context, accuser string, report *weirv1.Accusation) error {
	t.cfg.Faults.At(fault.AccusationHeard, fault.Whenever)
	var assignment *weirv1.Assignment
	t.store.view(func(m *state.Machine) {
		if task, err := m.Task(accuser); err == nil {
			assignment = task.Assignment
		}
	})
	if assignment.GetFence().GetIndex() != report.GetFence().GetIndex() || assignment == nil {
		return nil // about a gang that has changed since
	}
	t.roll.suspect(assignment.Training)
	who := accusation{accuser, report.TaskId}
	culprit := t.accusations.add(assignment.Training, assignment.Fence.Index, who, time.Now())
	if culprit == "" {
		return nil
	}
	var watched state.Watched
	t.store.view(func(m *state.Machine) { watched, _ = m.Watch(assignment.Training) })
	for _, task := range watched.Tasks {
		if task.ID == culprit && task.LateSince.IsZero() {
			t.logger.Info("a task cannot reach another one", "accuser", accuser, "accused", report.TaskId, "reason", report.Reason)
			t.roll.distrust(culprit, time.Now().Add(distrustTime<<min(task.Lapses, maxLapses)))
			t.setAside(ctx, task, &weirv1.Exit{Message: "could not be reached: " + report.Reason})
		}
	}
	return nil
}
