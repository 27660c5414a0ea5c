package intervals

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// MaxBackfillConcurrency limits the active runs of a backfill.
const MaxBackfillConcurrency = 100

// IsBackfillActive reports whether a backfill exists and has not ended.
func IsBackfillActive(b *weirv1.Backfill) bool { return b != nil && b.EndedAt == nil }

// HasTimesLeft reports whether a backfill, which may be nil, has yet to process some of its times.
func HasTimesLeft(b *weirv1.Backfill) bool {
	return b != nil && b.Stopped == "" && (b.Cursor == nil || b.Cursor.AsTime().Before(b.Last.AsTime()))
}

// AcceptsCursor reports whether b has this id and may move its cursor to the given time.
func AcceptsCursor(b *weirv1.Backfill, id uint64, to *timestamppb.Timestamp) bool {
	at := to.AsTime()
	return HasTimesLeft(b) && b.Id == id && to != nil && !at.Before(b.First.AsTime()) && !at.After(b.Last.AsTime()) &&
		(b.Cursor == nil || at.After(b.Cursor.AsTime()))
}

// Backfillable returns the first limit times in (after, through] that a backfill covers: the scheduled times, and those
// of dropped triggers.
func Backfillable(s *weirv1.Schedule, table timetable.Timetable, after, through time.Time, limit int) []time.Time {
	times := table.First(after, through, limit)
	for at := range DroppedTriggers(s, after, through) {
		times = append(times, time.Unix(at, 0))
	}
	slices.SortFunc(times, time.Time.Compare)
	times = slices.CompactFunc(times, time.Time.Equal)
	return times[:min(len(times), limit)]
}

// DroppedTriggers returns the logical times in (after, through] of the dropped triggers that are not scheduled times, by
// Unix time.
func DroppedTriggers(s *weirv1.Schedule, after, through time.Time) map[int64]*weirv1.LogicalTime {
	dropped := make(map[int64]*weirv1.LogicalTime)
	for _, drop := range s.Drops {
		if at := drop.First.AsTime(); drop.LogicalTime != nil && at.After(after) && !at.After(through) {
			dropped[at.Unix()] = drop.LogicalTime
		}
	}
	return dropped
}
