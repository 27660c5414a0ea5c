package schedule

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// SetQuarantined sets the nodes that were omitted from SetNodes because of faults. They are used only in wait reasons.
// The caller must not modify the slice afterwards.
func (q *Queue) SetQuarantined(nodes []Node) { q.quarantined = nodes }

// Reason explains why a gang of the plan waits, and mentions quarantined nodes that it could otherwise use.
func (p *Plan) Reason(w *Waiting) string {
	reason := p.cause(w)
	switch w.Cause {
	case weirv1.WaitCause_WAIT_CAUSE_PAUSE, weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT, weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:
		return reason // More nodes would not help.
	}
	if quarantine := p.quarantineOf(w.Gang); quarantine != "" && len(w.nodes) == 0 {
		reason = quarantine
	} else if quarantine != "" {
		reason += "; " + quarantine
	}
	if w.Note != "" {
		reason += "; " + w.Note
	}
	return reason
}

// quarantineOf describes the quarantined nodes that a gang could otherwise use, or returns "".
func (p *Plan) quarantineOf(gang *Gang) (text string) {
	numOthers := 0
	for i := range p.quarantined {
		node := &p.quarantined[i]
		switch {
		case !node.accepts(gang) || !Matches(node.Record, gang.Where):
		case text == "":
			text = fmt.Sprintf("node %s is quarantined: %s", node.Name, node.Record.GetFault().GetReason())
		default:
			numOthers++
		}
	}
	if numOthers > 0 {
		text += fmt.Sprintf(" (and %d more; see 'weir node ls')", numOthers)
	}
	return text
}
