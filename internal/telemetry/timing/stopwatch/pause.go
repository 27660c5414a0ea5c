package stopwatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

const (
	// If the next heartbeat takes longer than pauseAfter, the excess time counts as a pause. The margin covers Go's own
	// time slices.
	heartbeat  = 20 * time.Millisecond
	pauseAfter = 50 * time.Millisecond
)

// pauses is the state of WatchPauses at a heartbeat.
type pauses struct {
	at    time.Time
	total time.Duration
}

// lastBeat is global because a pause affects the whole process. It is nil unless WatchPauses runs.
var lastBeat atomic.Pointer[pauses]

// WatchPauses detects the periods in which this process does not run because it is stopped, throttled, swapped out or
// short of CPU. Meters count that time as Paused, whichever phase it interrupted (TM2). WatchPauses returns when ctx is
// done.
func WatchPauses(ctx context.Context) {
	ticker := time.NewTicker(heartbeat)
	defer ticker.Stop()
	defer lastBeat.Store(nil)
	for wait.Tick(ctx, ticker.C) {
		now := time.Now()
		lastBeat.Store(&pauses{now, pausedUntil(now)})
	}
}

// pausedUntil returns the length of all pauses so far, including one that the heartbeat has yet to notice.
func pausedUntil(now time.Time) time.Duration {
	last := lastBeat.Load()
	if last == nil {
		return 0
	}
	return last.total + max(now.Sub(last.at)-pauseAfter, 0)
}
