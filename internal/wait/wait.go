// Package wait provides small primitives for signaling between goroutines and for waits that can be canceled.
package wait

import (
	"context"
	"sync"
	"time"
)

// Notify signals a channel of capacity one without blocking. Signals that are not received in between coalesce.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Sleep waits for d. It returns false if ctx is canceled first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Tick waits for the next tick. It returns false if ctx is canceled first.
func Tick(ctx context.Context, ticks <-chan time.Time) bool {
	select {
	case <-ctx.Done():
		return false
	case <-ticks:
		return true
	}
}

// IsClosed reports, without blocking, whether c is closed. Nothing may be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Throttle limits a loop to about a fifth of a CPU. It is for loops that scan the state after every change. start and
// elapsed are the start time and duration of the last iteration. The time since that iteration counts toward the pause,
// so a change after an idle period is handled immediately.
func Throttle(ctx context.Context, start time.Time, elapsed time.Duration) {
	const maxDelay = 100 * time.Millisecond
	Until(ctx, nil, start.Add(elapsed+min(4*elapsed, maxDelay)))
}

// Until blocks until changed is closed, the deadline passes (zero means none) or ctx is canceled. It reports whether
// the deadline passed.
func Until(ctx context.Context, changed <-chan struct{}, deadline time.Time) (expired bool) {
	var timeout <-chan time.Time
	if !deadline.IsZero() {
		timer := time.NewTimer(time.Until(deadline))
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-changed:
	case <-timeout:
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

// All runs each loop in its own goroutine, and returns when all have returned.
func All(ctx context.Context, loops ...func(context.Context)) {
	var group sync.WaitGroup
	for _, loop := range loops {
		group.Go(func() { loop(ctx) })
	}
	group.Wait()
}
