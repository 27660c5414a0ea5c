// Package intervals accounts for the logical times of a schedule: each gets a run, or is recorded as dropped (V13).
//
// The package is pure. The leader calls Next and Backfillable, which need the time zone database. The replicated state
// calls RecordDrop and Notification, which do not.
package intervals

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/notify"
)

const (
	// MissedAfter is the delay beyond which a scheduled time counts as missed. It leaves time for an election or a restart.
	MissedAfter = 5 * time.Minute
	// maxDrops limits Schedule.drops. The oldest entries are forgotten.
	maxDrops = 1000
	// maxPassed limits the scheduled times that one entry processes.
	maxPassed = 10_000
)

// Next returns the entry that processes the scheduled times up to now according to the schedule's catch_up, or nil if
// none has passed. It may leave times for a further entry.
func Next(s *weirv1.Schedule, table timetable.Timetable, now time.Time) *weirv1.ScheduleInstant {
	first := table.Next(s.Decided.AsTime())
	if first.IsZero() || first.After(now) {
		return nil
	}
	reached := &weirv1.ScheduleInstant{Schedule: s.Name, After: s.Decided, First: timestamppb.New(first)}
	through := now
	if restoredAt := s.RestoredAt.AsTime(); !first.After(restoredAt) {
		through, reached.Skipped = restoredAt, true
	} else if s.CatchUp == workflow.CatchUpAll {
		through = first
	}
	times := table.First(s.Decided.AsTime(), through, maxPassed)
	last := times[len(times)-1]
	reached.Instant = timestamppb.New(last)
	reached.Missed = uint64(len(times) - 1)
	if reached.Missed > 0 {
		reached.Previous = timestamppb.New(times[reached.Missed-1])
	}
	isLatest := len(times) < maxPassed || table.Next(last).After(now)
	reached.Skipped = reached.Skipped || !isLatest || IsStopped(s) || (s.CatchUp == workflow.CatchUpNone && now.Sub(last) > MissedAfter)
	return reached
}

// TimeOf returns the logical time that the run of a firing has.
func TimeOf(firing *weirv1.Firing) time.Time {
	if firing.LogicalTime != nil {
		return timetable.Instant(firing.LogicalTime)
	}
	return firing.Time.AsTime().Truncate(time.Second)
}

// IsScheduled reports whether a firing is for a scheduled time, and not for an event or a user.
func IsScheduled(firing *weirv1.Firing) bool { return firing.Cause == "" }

// IsBackfill reports whether a run of a backfill has triggered a firing, directly or not.
func IsBackfill(firing *weirv1.Firing) bool { return firing.LogicalTime.GetBackfill() }

// DropOf returns the record of a firing that starts no run.
func DropOf(firing *weirv1.Firing, reason weirv1.DropReason) *weirv1.Drop {
	at := TimeOf(firing)
	drop := &weirv1.Drop{First: timestamppb.New(at), Last: timestamppb.New(at), Count: 1, Reason: reason, Firing: firing.Number}
	if !IsScheduled(firing) {
		drop.LogicalTime = cmp.Or(firing.LogicalTime, &weirv1.LogicalTime{Time: at.UTC().Format(time.RFC3339)})
	}
	return drop
}

// RecordDrop adds a drop to the schedule's list.
func RecordDrop(s *weirv1.Schedule, drop *weirv1.Drop) {
	if n := len(s.Drops); n > 0 {
		last := s.Drops[n-1]
		if last.LogicalTime == nil && drop.LogicalTime == nil && last.Reason == drop.Reason && last.Firing+drop.Count == drop.Firing {
			s.Drops[n-1] = Sum(last, drop)
			return
		}
	}
	s.Drops = append(s.Drops[max(len(s.Drops)+1-maxDrops, 0):], proto.CloneOf(drop))
}

// Sum returns a drop that spans both a and b. a may be nil.
func Sum(a, b *weirv1.Drop) *weirv1.Drop {
	first, last := b.First.AsTime(), b.Last.AsTime()
	if a != nil && a.First.AsTime().Before(first) {
		first = a.First.AsTime()
	}
	if a != nil && a.Last.AsTime().After(last) {
		last = a.Last.AsTime()
	}
	return &weirv1.Drop{First: timestamppb.New(first), Last: timestamppb.New(last), Count: a.GetCount() + b.Count, Reason: b.Reason, Firing: b.Firing}
}

// LastDropped returns the latest scheduled time that the schedule has dropped, or the zero time.
func LastDropped(s *weirv1.Schedule) (last time.Time) {
	for _, drop := range s.Drops {
		if drop.LogicalTime == nil && drop.Last.AsTime().After(last) {
			last = drop.Last.AsTime()
		}
	}
	return last
}

// ReasonAt returns why a schedule dropped a logical time, if it did.
func ReasonAt(s *weirv1.Schedule, at time.Time) weirv1.DropReason {
	for _, drop := range slices.Backward(s.Drops) {
		if !at.Before(drop.First.AsTime()) && !at.After(drop.Last.AsTime()) {
			return drop.Reason
		}
	}
	return weirv1.DropReason_DROP_REASON_UNSPECIFIED
}

// Resolve returns the logical time of a run for a trigger. A workflow without intervals inherits the interval of the
// triggering run.
func Resolve(table timetable.Timetable, given *weirv1.LogicalTime) *weirv1.LogicalTime {
	if given.Zone != "" && !table.HasCron() {
		return proto.CloneOf(given)
	}
	logical := table.At(timetable.Instant(given))
	logical.Backfill = given.Backfill
	return logical
}

var explanations = map[weirv1.DropReason]string{
	weirv1.DropReason_DROP_REASON_MISSED:        "the cluster was down or the schedule was paused, and 'catch_up' is not 'all'",
	weirv1.DropReason_DROP_REASON_OVERLAP:       "a run was still active, and 'overlap' is 'skip'",
	weirv1.DropReason_DROP_REASON_REPLACED:      "a later trigger arrived first, and 'overlap' is 'replace'",
	weirv1.DropReason_DROP_REASON_PAUSED:        "the schedule was paused",
	weirv1.DropReason_DROP_REASON_SUSPENDED:     "the schedule was suspended",
	weirv1.DropReason_DROP_REASON_BACKLOG:       "too many triggers were waiting",
	weirv1.DropReason_DROP_REASON_RESTORED:      "the cluster was restored, and runs may have started before",
	weirv1.DropReason_DROP_REASON_START_FAILURE: "the run could not start",
}

// Explain returns the cause of a drop, and the command that runs its times.
func Explain(schedule string, drop *weirv1.Drop) string {
	format := func(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.RFC3339) }
	return fmt.Sprintf("%s; run 'weir schedule backfill %s --from %s --to %s'", explanations[drop.Reason], schedule, format(drop.First), format(drop.Last))
}

// Notification returns the alert about a drop.
func Notification(s *weirv1.Schedule, drop *weirv1.Drop) *weirv1.Notification {
	return &weirv1.Notification{
		Event: notify.StartFailure, Title: fmt.Sprintf("Schedule %s started no run for %s", s.Name, humanize.Amount(int(drop.Count), "interval")),
		Cause: Explain(s.Name, drop), Team: s.Team, Workflow: s.Name, Schedule: s.Name,
		ScheduledAt: drop.First, Dropped: drop.Count, DroppedThrough: drop.Last,
	}
}

// Repetition returns the time of a schedule's run, and the command that runs that time again.
func Repetition(run *weirv1.Run) (at time.Time, command string) {
	at = run.FiredAt.AsTime()
	if run.LogicalTime != nil {
		at = timetable.Instant(run.LogicalTime)
	}
	command = "weir schedule trigger %s --time %s"
	if run.Cause == "" { // a scheduled time
		command = "weir schedule backfill %s --from %s --to %[2]s"
	}
	return at, fmt.Sprintf(command, run.Schedule, at.UTC().Format(time.RFC3339))
}

// ReplacedNotification returns the alert about a run that "overlap: replace" cancels.
func ReplacedNotification(s *weirv1.Schedule, run *weirv1.Run) *weirv1.Notification {
	at, command := Repetition(run)
	return &weirv1.Notification{
		Event: notify.StartFailure, Title: fmt.Sprintf("Schedule %s canceled run %d, so 1 interval has no result", s.Name, run.Number),
		Cause: "a later trigger arrived while it was active, and 'overlap' is 'replace'; run '" + command + "'",
		Team:  s.Team, Workflow: s.Name, Schedule: s.Name, ScheduledAt: timestamppb.New(at), Dropped: 1, DroppedThrough: timestamppb.New(at),
	}
}
