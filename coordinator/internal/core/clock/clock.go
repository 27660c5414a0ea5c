// Package clock keeps the leader from making irreversible decisions with a wrong wall clock (CL1 to CL3).
//
// Guard.Now supplies the time of every log entry. It detects a jump at the moment of the reading, compares the clock with
// those of the other coordinators, and transfers leadership if they contradict it (compare.go). Guard.DeletionTime supplies
// the time by which data expires, which follows a jump only after a delay (history.go).
//
// A process has one Clock, and each term one Guard.
package clock

import (
	"sync/atomic"
	"time"
)

// jumpThreshold is the smallest change of the wall clock, relative to the monotonic clock, that counts as a jump.
const jumpThreshold = 5 * time.Second

// Clock is the wall clock of a process. It is safe for concurrent use.
type Clock struct {
	started time.Time
	shift   atomic.Int64 // nanoseconds; see Shift
	// lastDrift is reading.drift at the last comparison with the other coordinators.
	lastDrift atomic.Int64
}

// New returns the clock of this machine.
func New() *Clock { return &Clock{started: time.Now()} }

// Now returns the wall time, without any check.
func (c *Clock) Now() time.Time { return c.read().wall }

// Shift sets the offset from the machine's clock. It is for tests, because virtual time cannot jump.
func (c *Clock) Shift(offset time.Duration) { c.shift.Store(int64(offset)) }

// reading is the wall clock and the monotonic clock at one moment.
type reading struct {
	wall time.Time // has no monotonic part
	// drift is how much further the wall clock has moved than the monotonic clock since the process started. It changes
	// when the clock is set, and when the machine sleeps.
	drift time.Duration
}

func (c *Clock) read() reading {
	now := time.Now()
	wall := now.Round(0).Add(time.Duration(c.shift.Load()))
	return reading{wall: wall, drift: wall.Sub(c.started) - now.Sub(c.started)}
}

func (r reading) hasJumpedSince(earlier reading) bool {
	return (r.drift - earlier.drift).Abs() >= jumpThreshold
}
