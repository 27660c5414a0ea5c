// Package overload extends the timeouts of failure detectors on a machine that is short of CPU, where a starved process
// looks like a dead one (L8 in coordinator/DESIGN.md).
//
// All detectors share one rule: a timeout is extended by the sum of the delays that the detector has recently observed. A
// delay is a stall of the detector itself, or a wait that looked like a failure but was not. This is the local health
// multiplier of Lifeguard (Dadgar, Phillips and Currey, 2018), but as a sum instead of a factor, so that it suits
// timeouts of any length.
//
// The package reads no clock and takes no lock; the caller serializes. Start with Delays.
package overload

import (
	"slices"
	"time"
)

const (
	// Window is how long a delay counts.
	Window = 10 * time.Second
	// MinDelay is the shortest delay that counts. Shorter ones occur on healthy machines.
	MinDelay = 100 * time.Millisecond
	// MaxDelay is the most that one delay adds. A single outage, however long, is no sign of overload, and the next
	// failure must still be handled within two seconds (I10).
	MaxDelay = 500 * time.Millisecond
	// MaxSlack is the most that a timeout is extended.
	MaxSlack = 5 * time.Second
)

// Delays holds the recent delays of one detector. The zero value has none.
type Delays struct {
	recent []delay // oldest first; at most MaxSlack/MinDelay
}

type delay struct {
	length  time.Duration
	expires time.Time
}

// Add records a delay that ended at now.
func (d *Delays) Add(length time.Duration, now time.Time) {
	if length < MinDelay {
		return
	}
	if len(d.recent) == int(MaxSlack/MinDelay) { // The others reach MaxSlack without the oldest.
		d.recent = slices.Delete(d.recent, 0, 1)
	}
	d.recent = append(d.recent, delay{min(length, MaxDelay), now.Add(Window)})
}

// Slack returns the time to add to a timeout. It is 0 once Window has passed since the last delay.
func (d Delays) Slack(now time.Time) time.Duration {
	var sum time.Duration
	for _, recent := range slices.Backward(d.recent) {
		if !now.Before(recent.expires) {
			break
		}
		sum += recent.length
	}
	return min(sum, MaxSlack)
}

// CheckInterval is the longest time between two calls of Stalls.Check in a process that is not stalled.
const CheckInterval = 100 * time.Millisecond

// Stalls detects the delays of the calling process from the gaps between its readings of the clock. The zero value is
// ready for use.
type Stalls struct {
	delays    Delays
	lastCheck time.Time
}

// Check records that the process is running, and returns the slack for its stalls. A detector calls it again before it
// declares a failure, because after a stall, the failure timeout may fire before the periodic check.
func (s *Stalls) Check(now time.Time) time.Duration {
	if !s.lastCheck.IsZero() {
		s.delays.Add(now.Sub(s.lastCheck)-CheckInterval, now)
	}
	s.lastCheck = now
	return s.delays.Slack(now)
}
