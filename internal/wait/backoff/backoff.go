// Package backoff computes the delays between attempts. It keeps no state and reads no clock, so pure packages may use
// it: the caller counts the attempts, waits, and adds jitter if it needs any.
package backoff

import "time"

// Exponential is a delay that doubles with each attempt, from Initial up to Max.
type Exponential struct{ Initial, Max time.Duration }

// Delay returns the delay after the given attempt, counted from 1. A lower number yields Initial too.
//
// The replicated state machine computes deadlines with it, so its results must not change.
func (e Exponential) Delay(attempt int) time.Duration {
	doublings := max(attempt, 1) - 1
	if e.Initial > e.Max>>doublings { // Shifting Initial instead could overflow.
		return e.Max
	}
	return e.Initial << doublings
}
