package coordinator

import (
	"context"
	"time"
)

// retryPause follows a proposal that failed while this coordinator still leads.
const retryPause = 100 * time.Millisecond

// rest keeps a loop that looks at the whole state after every change from taking more than a fifth of a processor when changes
// come thick and fast. took is how long the last look was.
func rest(ctx context.Context, took time.Duration) {
	const longest = 100 * time.Millisecond
	wait(ctx, nil, time.Now().Add(min(4*took, longest)))
}

// wait returns when changed is closed, at the time given (zero means never), or when ctx ends. It reports whether it was the
// time.
func wait(ctx context.Context, changed <-chan struct{}, until time.Time) (alarmed bool) {
	var alarm <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		alarm = timer.C
	}
	select {
	case <-changed:
	case <-alarm:
		return true
	case <-ctx.Done():
	}
	return false
}
