package clock

import (
	"fmt"
	"time"

	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/internal/humanize"
)

const (
	// Tolerance is the largest difference at which two clocks agree. It is far above the duration of a status call.
	Tolerance = time.Minute
	// errorOffset is the difference above which an alarm is an error. A machine is refused admission at the same difference.
	errorOffset = 10 * time.Minute

	remedy = "correct the wrong clock, and enable NTP (timedatectl set-ntp true)"
)

// outcome is the result of a request for a peer's clock.
type outcome int

const (
	unreachable        outcome = iota
	measured                   // peer.offset is set
	invalidCertificate         // its certificate is not valid at the leader's time
)

// peer is another voter.
type peer struct {
	id      string
	outcome outcome
	offset  time.Duration // positive if its clock is ahead of the leader's
	isUnfit bool          // it reports a problem that keeps it from leading
}

func (p peer) agreesWith(offset time.Duration) bool {
	return p.outcome == measured && (p.offset-offset).Abs() <= Tolerance
}

func (p peer) contradictsLeader() bool { return p.outcome == measured && !p.agreesWith(0) }

// comparison holds the clocks of all other voters, relative to the leader's.
type comparison []peer

// support returns the number of clocks that agree with an offset, including the leader's.
func (c comparison) support(offset time.Duration) (count int) {
	if offset.Abs() <= Tolerance {
		count++
	}
	for _, p := range c {
		if p.agreesWith(offset) {
			count++
		}
	}
	return count
}

func (c comparison) isMajority(count int) bool { return 2*count > len(c)+1 }

// isDecided reports whether the peers that have not responded are too few to outvote the leader.
func (c comparison) isDecided() bool { return c.isMajority(c.support(0)) }

// successors returns the peers that should lead instead, if any. jump is how far the leader's clock has jumped since its
// last comparison.
//
// Leadership cannot circle: a successor either has strictly more support, or is chosen for a jump, which counts once.
func (c comparison) successors(jump time.Duration) []string {
	ownSupport := c.support(0)
	isUnconfirmedJump := jump.Abs() > Tolerance && ownSupport == 1
	var better, unknown []string
	for _, p := range c {
		switch {
		case p.isUnfit:
		case p.contradictsLeader() && c.support(p.offset) > ownSupport:
			better = append(better, p.id)
		case isUnconfirmedJump && p.agreesWith(-jump):
			better = append(better, p.id)
		case isUnconfirmedJump && p.outcome != measured:
			unknown = append(unknown, p.id)
		}
	}
	return append(better, unknown...)
}

// disputed returns how far the leader is ahead of the earliest clock that contradicts it, or 0 if a majority confirms it.
func (c comparison) disputed() (lead time.Duration) {
	if c.isMajority(c.support(0)) {
		return 0
	}
	for _, p := range c {
		if p.contradictsLeader() {
			lead = max(lead, -p.offset)
		}
	}
	return lead
}

// alarms returns an alarm for each peer whose clock differs from the leader's.
func (c comparison) alarms(leader string) (alarms []alarm.Alarm) {
	reference := "the clock of the leader " + leader
	if c.isMajority(c.support(0)) {
		reference = "the majority"
	}
	for _, p := range c {
		switch {
		case p.outcome == invalidCertificate:
			text := fmt.Sprintf("clock of coordinator %s: it differs so much from %s that its certificate is not valid; %s", p.id, reference, remedy)
			alarms = append(alarms, alarm.Alarm{Coordinator: p.id, Text: text})
		case p.contradictsLeader():
			direction := "ahead of"
			if p.offset < 0 {
				direction = "behind"
			}
			text := fmt.Sprintf("clock of coordinator %s: %s %s %s; %s", p.id, approximate(p.offset.Abs()), direction, reference, remedy)
			alarms = append(alarms, alarm.Alarm{Coordinator: p.id, Text: text, IsWarning: p.offset.Abs() <= errorOffset})
		}
	}
	return alarms
}

// approximate formats a duration with one unit, so that the text of an alarm stays the same between measurements.
func approximate(d time.Duration) string {
	unit, name := time.Minute, "minute"
	switch {
	case d >= 47*time.Hour+30*time.Minute:
		unit, name = 24*time.Hour, "day"
	case d >= 100*time.Minute:
		unit, name = time.Hour, "hour"
	}
	return humanize.Amount(int(d.Round(unit)/unit), name)
}
