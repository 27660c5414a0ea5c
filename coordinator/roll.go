package coordinator

import (
	"time"

	"github.com/weir-ml/weir/coordinator/state"
)

// A training that makes no versions waits for something: a long step, a store, or a process that is frozen or cut off. Nobody but the process
// itself can tell which, so the leader asks all of them, and takes for late those that say nothing while others answer.

const (
	// standsAfter is how long a training may make no version before its processes are asked, at least. A question costs nothing else.
	standsAfter = 500 * time.Millisecond
	// answerTime is how long a process may take for its answer, at least. It doubles with each of its lapses.
	answerTime = 500 * time.Millisecond
	maxLapses  = 4
	// costlyTime bounds how much longer a process may take without which the training goes back to a checkpoint.
	costlyTime = 10 * time.Second
	// lateTime is how long a process keeps its place that does not answer.
	lateTime = time.Minute
)

// roll is what a leader knows of the processes that it asks. Its methods take the time.
type roll struct {
	// asked is when a process was asked that has not answered since.
	asked map[string]time.Time
	heard map[string]time.Time
}

func newRoll() *roll {
	return &roll{asked: make(map[string]time.Time), heard: make(map[string]time.Time)}
}

// ask notes a question that leaves now. One that is still open counts from its own time.
func (r *roll) ask(task string, now time.Time) {
	if r.asked[task].IsZero() {
		r.asked[task] = now
	}
}

// hear notes that a process has said something, whatever it is.
func (r *roll) hear(task string, now time.Time) {
	delete(r.asked, task)
	r.heard[task] = now
}

// forget is called when the leader can ask a process no more.
func (r *roll) forget(task string) {
	delete(r.asked, task)
	delete(r.heard, task)
}

// excuse gives everybody the time back for which the leader itself stood still.
func (r *roll) excuse(pause time.Duration) {
	for task, at := range r.asked {
		r.asked[task] = at.Add(pause)
	}
}

// silent returns the processes of a training that do not answer, and for how long. usual is the time between two versions. It returns none if
// nobody has answered: then it is the leader that is cut off, or a machine with all of them.
func (r *roll) silent(w state.Watched, usual time.Duration, now time.Time) map[string]time.Duration {
	late, others := make(map[string]time.Duration), false
	for _, task := range w.Tasks {
		asked, open := r.asked[task.ID]
		if !open {
			others = others || !r.heard[task.ID].IsZero()
			continue
		}
		if silence := now.Sub(asked); task.LateSince.IsZero() && silence >= patienceWith(task, w, usual, now) {
			late[task.ID] = silence
		}
	}
	if !others {
		return nil
	}
	return late
}

// patienceWith returns how long a process may take for an answer: about as long as it would cost to go on without it.
func patienceWith(task state.WatchedTask, w state.Watched, usual time.Duration, now time.Time) time.Duration {
	patience := max(answerTime<<min(task.Lapses, maxLapses), usual/2)
	if !task.Spared { // It would end.
		patience *= 2
	}
	if task.Costly {
		patience = max(patience, min(now.Sub(w.Saved)/4, costlyTime))
	}
	return patience
}

// patienceAfterHangUp is patienceWith for a process that has closed its stream together with its agent. If it lived it would be back at once, however
// long its training steps are. So it gets more time only if its state would be lost.
func patienceAfterHangUp(task state.WatchedTask, w state.Watched, usual time.Duration, now time.Time) time.Duration {
	if task.Costly {
		return patienceWith(task, w, usual, now)
	}
	return answerTime << min(task.Lapses, maxLapses)
}
