package intervals

import (
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// MaxCatchingUp limits the pending firings of a schedule with "catch_up: all". Further times stay ahead of
// Schedule.decided, so a backlog of any length takes constant space and none of it is dropped.
const MaxCatchingUp = 100

// CatchesUp reports whether a schedule runs times that pass while it is paused or suspended.
func CatchesUp(s *weirv1.Schedule) bool {
	return s.CatchUp == workflow.CatchUpAll || s.CatchUp == workflow.CatchUpLatest
}

// IsStopped reports whether a schedule is paused or suspended.
func IsStopped(s *weirv1.Schedule) bool { return s.Paused || s.Suspended != "" }

// Suspension describes why a schedule is suspended and how to restart it. It returns "" for other schedules.
func Suspension(s *weirv1.Schedule) string {
	if s.GetSuspended() == "" {
		return ""
	}
	return fmt.Sprintf("%s; take it over with 'weir schedule take-over %s'", s.Suspended, s.Name)
}

// DropReasonOfStop returns the reason for the drops of a paused or suspended schedule.
func DropReasonOfStop(s *weirv1.Schedule) weirv1.DropReason {
	if s.Suspended != "" {
		return weirv1.DropReason_DROP_REASON_SUSPENDED
	}
	return weirv1.DropReason_DROP_REASON_PAUSED
}

// IsDueToRun reports whether an active run caused a drop.
func IsDueToRun(drop *weirv1.Drop) bool {
	return drop.Reason == weirv1.DropReason_DROP_REASON_OVERLAP || drop.Reason == weirv1.DropReason_DROP_REASON_BACKLOG
}

// AnyFiring matches every firing.
func AnyFiring(*weirv1.Firing) bool { return true }

// DeadlineAfter returns when a deadline of ms milliseconds expires, or nil if ms is 0.
func DeadlineAfter(start time.Time, ms uint64) *timestamppb.Timestamp {
	if ms == 0 {
		return nil
	}
	return timestamppb.New(start.Add(time.Duration(ms) * time.Millisecond))
}

// Trigger is an event that can fire schedules: a new version, a moved alias or a succeeded run.
type Trigger struct {
	Kind, Name string // Kind is one of the kinds of package access
	Version    uint64
	Alias      string // empty for a new version
}

func (t Trigger) String() string {
	switch {
	case t.Kind == access.KindRun:
		return fmt.Sprintf("run %d of %s", t.Version, t.Name)
	case t.Alias != "":
		return fmt.Sprintf("%s %s@%s, which is version %d now", access.KindNouns[t.Kind], t.Name, t.Alias, t.Version)
	}
	return fmt.Sprintf("%s %s@%d", access.KindNouns[t.Kind], t.Name, t.Version)
}

// Matches reports whether a start condition of a schedule matches the trigger.
func (t Trigger) Matches(start *weirv1.Start) bool {
	triggerName := map[string]string{access.KindData: start.GetData(), access.KindModel: start.GetModel(), access.KindRun: start.GetRun()}[t.Kind]
	name, alias, _ := strings.Cut(triggerName, "@")
	if alias == workflow.Latest {
		alias = ""
	}
	return triggerName != "" && name == t.Name && alias == t.Alias
}

// FollowsRunsOf reports whether the runs of the named workflow trigger a schedule.
func FollowsRunsOf(s *weirv1.Schedule, name string) bool {
	return slices.ContainsFunc(s.Starts, Trigger{Kind: access.KindRun, Name: name}.Matches)
}

// EqualStarts reports whether two lists of start conditions are equal.
func EqualStarts(a, b []*weirv1.Start) bool {
	return slices.EqualFunc(a, b, func(a, b *weirv1.Start) bool { return proto.Equal(a, b) })
}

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

// Backfillable returns up to limit of the earliest times in (after, through] that a backfill covers. These are the
// scheduled times and the times of dropped triggers.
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
