//go:build planted

package planted

import "sync/atomic"

// Built reports whether this build supports planted bugs.
const Built = true

var current atomic.Int64

// Is reports whether b is the enabled bug.
func Is(b Bug) bool { return Bug(current.Load()) == b }

// Plant enables b and disables the previous bug. None disables all bugs.
func Plant(b Bug) { current.Store(int64(b)) }

var restless atomic.Bool

// Restless reports whether the coordinators move partitions unnecessarily, as a stress test.
func Restless() bool { return restless.Load() }

// SetRestless enables unnecessary partition moves. This is not a bug, since the protocol must tolerate any move. It
// exercises moves away and back, which a process may miss and which are otherwise too rare.
func SetRestless(enabled bool) { restless.Store(enabled) }
