package state_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"
)

// Leaders of any term may propose anything that was valid for them, in any order.
func TestBackfillAcceptsEachTimeOnceWithinItsConcurrency(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l := newLog()
		l.mustApply(t, putSchedule("nightly", "queue", &weirv1.Start{Cron: "0 0 * * *"}))
		day := func(n int) *timestamppb.Timestamp { return timestamppb.New(time.Unix(int64(n)*86400, 0)) }
		start := &weirv1.BackfillChange_Start{Start: &weirv1.Backfill{First: day(1), Last: day(5), Concurrency: 2}}
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_ChangeBackfill{ChangeBackfill: &weirv1.BackfillChange{
			Schedule: "nightly", CreatedAt: l.Schedule("nightly").CreatedAt, Change: start,
		}}})
		id := l.Schedule("nightly").Backfill.Id
		var accepted []int
		for i, n := range rapid.SliceOfN(rapid.IntRange(-1, 6), 0, 20).Draw(rt, "days, or -1 to end a run") {
			if active := l.Schedule("nightly").Backfill.Active; n < 0 && len(active) > 0 {
				l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: active[0]}})
				l.Machine = restore(rt, l)
				continue
			}
			entry := submit(fmt.Sprint("run-", i), commandStep("x"))
			run := entry.GetSubmit()
			run.Schedule, run.Backfill, run.FiredAt = "nightly", id, day(n)
			if l.apply(entry).Err == nil {
				if n < 1 || n > 5 || (len(accepted) > 0 && n <= slices.Max(accepted)) {
					rt.Fatalf("day %d was accepted after %v", n, accepted)
				}
				accepted = append(accepted, n)
			}
		}
		b := l.Schedule("nightly").Backfill
		if len(b.Active) > 2 || len(b.Active)+int(b.Cancelled) != len(accepted) || (b.EndedAt != nil) != (slices.Contains(accepted, 5) && len(b.Active) == 0) {
			rt.Fatalf("after days %v: %v", accepted, b)
		}
	})
}

func TestCatchUpLosesNoTimeToItsBacklogOrToAPause(t *testing.T) {
	l := newLog()
	entry := putSchedule("nightly", "queue", &weirv1.Start{Cron: "0 * * * *"})
	entry.GetPutSchedule().CatchUp = "all"
	l.mustApply(t, entry)
	first := l.now.Add(time.Hour)
	for at := first; len(stateview.ActiveSchedules(l.Machine)) > 0; at = at.Add(time.Hour) {
		l.mustApply(t, instantEntry("nightly", at, 0))
		if l.Schedule("nightly").Dropped > 0 {
			t.Fatalf("a firing was dropped at %v", at)
		}
	}
	l.mustApply(t, changeSchedule("nightly", weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE))
	wantCauses(t, l.submitDue(t))
	l.mustApply(t, changeSchedule("nightly", weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME))
	l.mustApply(t, instantEntry("nightly", first, 0))
	wantCauses(t, l.submitDue(t), "nightly")
}
