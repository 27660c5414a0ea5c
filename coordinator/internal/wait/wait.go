// Package wait provides the context-aware waiting that the coordinator's loops share: for a change, a deadline, a lock
// or a group of loops. It also has their common retry interval and RPC timeout. Start with Until.
package wait

import (
	"context"
	"sync"
	"time"
)

// RetryInterval follows a proposal that failed while this coordinator still leads.
const RetryInterval = 100 * time.Millisecond

// Throttle keeps a loop that looks at the whole state after every change from taking more than a fifth of a processor when changes
// come thick and fast. The last look began at began and lasted for took. Time that has passed since counts as rest, so a
// change after a quiet moment is seen at once.
func Throttle(ctx context.Context, began time.Time, took time.Duration) {
	const longest = 100 * time.Millisecond
	Until(ctx, nil, began.Add(took+min(4*took, longest)))
}

// Until returns when changed is closed, at the time given (zero means never), or when ctx ends. It reports whether it was the
// time.
func Until(ctx context.Context, changed <-chan struct{}, until time.Time) (alarmed bool) {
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

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Mutex is a lock whose acquisition can be canceled. Create it with a capacity of one.
type Mutex chan struct{}

// Lock blocks until it holds the lock or ctx ends.
func (m Mutex) Lock(ctx context.Context) (unlock func(), err error) {
	select {
	case m <- struct{}{}:
		return func() { <-m }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// RPCTimeout bounds one exchange between coordinators, and with it the end of a coordinator that waits for one.
const RPCTimeout = 2 * time.Second

// All runs each loop in its own goroutine, and returns when all have returned.
func All(ctx context.Context, loops ...func(context.Context)) {
	var group sync.WaitGroup
	for _, loop := range loops {
		group.Go(func() { loop(ctx) })
	}
	group.Wait()
}
