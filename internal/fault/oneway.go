package fault

import (
	"path"
	"strings"
	"time"
)

// holdPoll is the polling interval of Hold.
const holdPoll = 5 * time.Millisecond

// Drops reports whether a OneWay fault currently blocks messages from the given task.
func (p *Plan) Drops(taskID string) bool {
	if p == nil || !p.oneWay.Load() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for peer, until := range p.dropped {
		if strings.HasSuffix(path.Dir(taskID), "/"+peer) && p.env.Now().Before(until) {
			return true
		}
	}
	return false
}

// Hold blocks while Drops is true for a task, or until giveUp returns true. A receiver calls it before reading, with a
// giveUp that mirrors the read's own cancellation, because the receiver must still time out, report its peer and follow
// a new assignment. As with TCP, messages are delayed rather than lost.
func (p *Plan) Hold(taskID string, giveUp func() bool) {
	for p.Drops(taskID) && !giveUp() {
		p.env.Sleep(holdPoll)
	}
}
