//go:build planted

package planted

import "sync/atomic"

// Built says whether bugs can be planted.
const Built = true

var current atomic.Int64

// Is reports whether a bug is planted.
func Is(b Bug) bool { return Bug(current.Load()) == b }

// Plant plants a bug in place of the one before; None takes it out.
func Plant(b Bug) { current.Store(int64(b)) }

var restless atomic.Bool

// Restless reports whether the coordinators move partitions without a reason.
func Restless() bool { return restless.Load() }

// SetRestless is no bug: the protocol has to stand any move. Moves there and back, which processes may miss, are too rare otherwise.
func SetRestless(is bool) { restless.Store(is) }
