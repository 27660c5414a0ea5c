package intervals

import (
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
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
