// Package wait provides small primitives for signaling between goroutines and for waits that can be canceled.
package wait

import (
	"context"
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
