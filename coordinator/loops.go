package coordinator

import (
	"context"
	"time"
)

// retryPause follows a proposal that failed while this coordinator still leads.
const retryPause = 100 * time.Millisecond

// rest keeps a loop that looks at the whole state after every change from taking more than a fifth of a processor when changes
// come thick and fast. The last look began at began and lasted for took. Time that has passed since counts as rest, so a
// change after a quiet moment is seen at once.
func rest(ctx context.Context, began time.Time, took time.Duration) {
	const longest = 100 * time.Millisecond
	wait(ctx, nil, began.Add(took+min(4*took, longest)))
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
