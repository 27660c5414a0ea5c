package intervals

import (
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/access"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// IsBackfillActive reports whether a backfill exists and has not ended.
func IsBackfillActive(b *weirv1.Backfill) bool { return b != nil && b.EndedAt == nil }

// HasTimesLeft reports whether a backfill, which may be nil, has yet to process some of its times.
func HasTimesLeft(b *weirv1.Backfill) bool {
	return b != nil && b.Stopped == "" && (b.Cursor == nil || b.Cursor.AsTime().Before(b.Last.AsTime()))
}

// Accepts reports whether b has this id and may move its cursor to the given time.
func Accepts(b *weirv1.Backfill, id uint64, to *timestamppb.Timestamp) bool {
	at := to.AsTime()
	return HasTimesLeft(b) && b.Id == id && to != nil && !at.Before(b.First.AsTime()) && !at.After(b.Last.AsTime()) &&
		(b.Cursor == nil || at.After(b.Cursor.AsTime()))
}

// AnyFiring matches every firing.
func AnyFiring(*weirv1.Firing) bool { return true }

// IsDueToRun reports whether an active run caused a drop.
func IsDueToRun(drop *weirv1.Drop) bool {
	return drop.Reason == weirv1.DropReason_DROP_REASON_OVERLAP || drop.Reason == weirv1.DropReason_DROP_REASON_BACKLOG
}

// DropReasonOfStop returns the reason for the drops of a paused or suspended schedule.
func DropReasonOfStop(s *weirv1.Schedule) weirv1.DropReason {
	if s.Suspended != "" {
		return weirv1.DropReason_DROP_REASON_SUSPENDED
	}
	return weirv1.DropReason_DROP_REASON_PAUSED
}

// MaxCatchingUp limits the pending firings of a schedule with "catch_up: all". Further times stay ahead of
// Schedule.decided, so a backlog of any length takes constant space and none of it is dropped.
const MaxCatchingUp = 100

// CatchesUp reports whether a schedule runs times that pass while it is paused or suspended.
func CatchesUp(s *weirv1.Schedule) bool {
	return s.CatchUp == workflow.CatchUpAll || s.CatchUp == workflow.CatchUpLatest
}

// EqualStarts reports whether two lists of start conditions are equal.
func EqualStarts(a, b []*weirv1.Start) bool {
	return slices.EqualFunc(a, b, func(a, b *weirv1.Start) bool { return proto.Equal(a, b) })
}

// DeadlineAfter returns when a deadline of ms milliseconds expires, or nil if ms is 0.
func DeadlineAfter(start time.Time, ms uint64) *timestamppb.Timestamp {
	if ms == 0 {
		return nil
	}
	return timestamppb.New(start.Add(time.Duration(ms) * time.Millisecond))
}

// Suspension describes why a schedule is suspended and how to restart it. It returns "" for other schedules.
func Suspension(s *weirv1.Schedule) string {
	if s.GetSuspended() == "" {
		return ""
	}
	return fmt.Sprintf("%s; take it over with 'weir schedule take-over %s'", s.Suspended, s.Name)
}

// MaxBackfillConcurrency limits the active runs of a backfill.
const MaxBackfillConcurrency = 100

// FollowsRunsOf reports whether the runs of a workflow trigger a schedule.
func FollowsRunsOf(s *weirv1.Schedule, workflow string) bool {
	return slices.ContainsFunc(s.Starts, Trigger{Kind: KindRun, Name: workflow}.Matches)
}

// Trigger is an event that can fire schedules: a new version, a moved alias or a succeeded run.
type Trigger struct {
	Kind, Name string // Kind is a kind of name from package access, or KindRun
	Version    uint64
	Alias      string // empty for a new version
}

// KindRun is the Trigger.Kind of a run that has succeeded.
const KindRun = "run"

func (o Trigger) String() string {
	switch {
	case o.Kind == KindRun:
		return fmt.Sprintf("run %d of %s", o.Version, o.Name)
	case o.Alias != "":
		return fmt.Sprintf("%s %s@%s, which is version %d now", access.KindNouns[o.Kind], o.Name, o.Alias, o.Version)
	}
	return fmt.Sprintf("%s %s@%d", access.KindNouns[o.Kind], o.Name, o.Version)
}

// Matches reports whether a start condition of a schedule matches the trigger.
func (o Trigger) Matches(start *weirv1.Start) bool {
	triggerName := map[string]string{access.KindData: start.GetData(), access.KindModel: start.GetModel(), KindRun: start.GetRun()}[o.Kind]
	name, alias, _ := strings.Cut(triggerName, "@")
	if alias == workflow.Latest {
		alias = ""
	}
	return triggerName != "" && name == o.Name && alias == o.Alias
}
