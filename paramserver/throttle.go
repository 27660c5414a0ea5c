package paramserver

import (
	"sync"
	"time"
)

// maxPause, and maxPauseSteps times the usual step, bound how long a throttle holds a checkpoint back in one training step. The
// step may never end, as after the last one.
const maxPause, maxPauseSteps = 50 * time.Millisecond, 4

// throttle pauses the CPU-bound work of checkpoints while a training step takes longer than usual, because they may compete for
// the same cores (H8). With spare cores, steps are on time and nothing pauses.
type throttle struct {
	mu      sync.Mutex // guards the fields below
	version uint64
	began   time.Time     // when version was published
	usual   time.Duration // the moving average of the steps that no checkpoint has disturbed, or 0
	// ended is closed at the end of the current step. It is nil until a checkpoint works during that step.
	ended chan struct{}
}

// notePublished is called when any partition has published a version.
func (t *throttle) notePublished(version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if version == t.version {
		return
	}
	took := time.Since(t.began)
	switch {
	case t.ended != nil:
		close(t.ended)
	case version != t.version+1 || t.began.IsZero():
	case t.usual == 0:
		t.usual = took
	default:
		t.usual += (took - t.usual) / 8
	}
	t.version, t.began, t.ended = version, time.Now(), nil
}

// yield returns when a checkpoint may do its next piece of work.
func (t *throttle) yield() {
	t.mu.Lock()
	if t.ended == nil {
		t.ended = make(chan struct{})
	}
	ended, usual, overdue := t.ended, t.usual, time.Since(t.began)-t.usual
	t.mu.Unlock()
	limit := min(maxPause, maxPauseSteps*usual)
	if overdue < 0 || overdue >= limit {
		return
	}
	select {
	case <-ended:
	case <-time.After(limit - overdue):
	}
}
