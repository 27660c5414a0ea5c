package state_test

import (
	"time"

	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
)

// plan returns what a new leader would decide, and its reasons by step or deployment.
func (l *log) plan(now time.Time) (*schedule.Plan, func(work string) string) {
	q := schedule.New()
	demand := new(state.Feed).Read(l.Machine, now, func(string) bool { return false })
	q.SetNodes(demand.Nodes)
	demand.Tell(q)
	plan := q.Pass(now, schedule.Full)
	return plan, func(work string) string {
		for i, w := range plan.Waiting {
			if w.Work() == work {
				return plan.Reason(&plan.Waiting[i])
			}
		}
		return ""
	}
}
