// Package wait has the small blocking and signaling primitives that the agent's packages share.
package wait

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Notify signals a channel of capacity one without blocking. Signals that are not received in between coalesce.
func Notify(c chan struct{}) {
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

// Flock takes an exclusive flock on a file. It waits at most timeout for another holder to release it.
func Flock(file *os.File, timeout time.Duration) error {
	const interval = 20 * time.Millisecond
	for deadline := time.Now().Add(timeout); ; time.Sleep(interval) {
		err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err != unix.EINTR && (err != unix.EWOULDBLOCK || !time.Now().Before(deadline)) {
			return err
		}
	}
}
