package intervals

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
)

// A clock that was ahead leaves Schedule.decided in the future. A rewind moves it back to the present (CL4). It is a
// ScheduleInstant whose instant precedes its field after. If a drop spans the instant, missed is the number of its times up
// to the instant, and previous is the last of them.

// Rewind returns the entry that rewinds a schedule to now.
func Rewind(s *weirv1.Schedule, table timetable.Timetable, now time.Time) *weirv1.ScheduleInstant {
	rewind := &weirv1.ScheduleInstant{Schedule: s.Name, After: s.Decided, Instant: timestamppb.New(now)}
	for _, drop := range s.Drops {
		if !spans(drop, now) {
			continue
		}
		times := table.First(drop.First.AsTime(), now, int(drop.Count))
		rewind.Missed = uint64(len(times)) + 1
		rewind.Previous = drop.First
		if len(times) > 0 {
			rewind.Previous = timestamppb.New(times[len(times)-1])
		}
	}
	return rewind
}

// IsRewind reports whether an entry moves a schedule back.
func IsRewind(entry *weirv1.ScheduleInstant) bool {
	return entry.GetAfter() != nil && entry.GetInstant() != nil && entry.Instant.AsTime().Before(entry.After.AsTime())
}

// ApplyRewind forgets the firings and drops of the scheduled times after the rewind's instant, so that each is processed
// when it is due.
func ApplyRewind(s *weirv1.Schedule, rewind *weirv1.ScheduleInstant) {
	now := rewind.Instant.AsTime()
	clamp := func(t *timestamppb.Timestamp) *timestamppb.Timestamp {
		if t != nil && t.AsTime().After(now) {
			return timestamppb.New(now)
		}
		return t
	}
	s.Decided = clamp(s.Decided)
	s.CreatedAt = clamp(s.CreatedAt)
	s.RestoredAt = clamp(s.RestoredAt)
	for _, earlier := range s.Earlier {
		earlier.Since, earlier.Until = clamp(earlier.Since), clamp(earlier.Until)
	}
	s.Waiting = slices.DeleteFunc(s.Waiting, func(f *weirv1.Firing) bool { return IsScheduled(f) && f.Time.AsTime().After(now) })

	var forgotten uint64
	var kept []*weirv1.Drop
	for _, drop := range s.Drops {
		if drop.LogicalTime == nil && drop.First.AsTime().After(now) {
			forgotten += drop.Count
			continue
		}
		if spans(drop, now) && rewind.Previous != nil && rewind.Missed < drop.Count {
			forgotten += drop.Count - rewind.Missed
			drop.Count, drop.Last = rewind.Missed, timestamppb.New(rewind.Previous.AsTime())
		}
		kept = append(kept, drop)
	}
	s.Drops = kept
	s.Dropped -= min(forgotten, s.Dropped)
}

// spans reports whether a drop has scheduled times both up to and after a time.
func spans(drop *weirv1.Drop, at time.Time) bool {
	return drop.LogicalTime == nil && !drop.First.AsTime().After(at) && drop.Last.AsTime().After(at)
}
