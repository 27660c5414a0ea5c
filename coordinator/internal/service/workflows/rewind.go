package workflows

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/clock"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/intervals"
)

// rewindInterval is how often the leader tries to rewind a schedule that is ahead of the clock.
const rewindInterval = 10 * time.Second

// isAhead reports whether a schedule has processed times that are still in the future. The clocks of two leaders that both
// agree with a third differ by less.
func isAhead(s *weirv1.Schedule, now time.Time) bool {
	return s.GetDecided().AsTime().Sub(now) > 2*clock.Tolerance
}

// rewindSchedule moves a schedule back to now. It does nothing while the clock may be behind, because past times would then
// run twice.
func (c *call) rewindSchedule(ctx context.Context, name string, table timetable.Timetable, now time.Time) {
	if c.Clock().MayBeBehind() {
		return
	}
	var s *weirv1.Schedule
	c.View(func(m *state.Machine) { s = m.Schedule(name) })
	if !isAhead(s, now) {
		return
	}
	rewind := intervals.Rewind(s, table, now)
	if err := c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScheduleInstant{ScheduleInstant: rewind}}); err != nil {
		c.Logger().Debug("schedule not rewound yet", "schedule", name, "error", err)
		return
	}
	c.Logger().Warn("schedule rewound, because a clock was ahead", "schedule", name, "from", s.Decided.AsTime())
}
