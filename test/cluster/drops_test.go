package cluster_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// grid describes the intervals of a schedule, newest first.
func (n nightly) grid(name string) string {
	var cells []string
	for _, row := range orFatal(n.api.ListIntervals(n.t.Context(), &weirv1.ListIntervalsRequest{Name: name}))(n.t).Intervals {
		outcome := strings.TrimPrefix(row.State.String(), "RUN_STATE_")
		if row.Runs == 0 {
			outcome = strings.TrimPrefix(row.Dropped.String(), "DROP_REASON_")
		}
		cells = append(cells, fmt.Sprintf("%s-%s %s", row.LogicalTime.IntervalStart[8:16], row.LogicalTime.IntervalEnd[8:16], strings.ToLower(outcome)))
	}
	return strings.Join(cells, ", ")
}

func (n nightly) wantGrid(name, want string) {
	n.t.Helper()
	if got := n.grid(name); got != want {
		n.t.Errorf("%s has the intervals\n%s, want\n%s", name, got, want)
	}
}

func TestMovedCronTimeContinuesTheIntervals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNightly(t, 1, `start: [{cron: "1 0 * * *"}], `+quickStep)
		time.Sleep(90 * time.Second)
		n.put(`start: [{cron: "3 0 * * *"}], ` + quickStep)
		time.Sleep(2 * time.Minute)
		n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-31"})
		n.awaitBackfill()
		n.wantGrid("nightly", "01T00:01-01T00:03 succeeded, 31T00:01-01T00:01 succeeded, 30T00:03-31T00:01 succeeded")
	})
}

func TestOutageIsNotifiedListedAndBackfilled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNightly(t, 1, `start: [{cron: "* * * * *"}], `+quickStep)
		oncall := n.addDestination("oncall", 1).listen(nil)
		n.put(`start: [{cron: "* * * * *"}], notify: [{to: oncall}], ` + quickStep)
		n.stop("c1")
		time.Sleep(3 * time.Minute)
		n.start(n.peers[0])
		time.Sleep(15 * time.Second)
		n.wantGrid("nightly", "01T00:02-01T00:03 succeeded, 01T00:01-01T00:02 missed, 01T00:00-01T00:01 missed")
		messages := oncall.messages()
		if len(messages) != 1 || !strings.HasSuffix(messages[0].Data.Cause, "'weir schedule backfill nightly --from 2000-01-01T00:01:00Z --to 2000-01-01T00:02:00Z'") {
			t.Fatalf("messages: %v", messages)
		}
		n.backfill(&weirv1.StartBackfillRequest{From: "2000-01-01T00:01:00Z", To: "2000-01-01T00:02:00Z"})
		if b := n.awaitBackfill(); b.Succeeded != 2 {
			t.Errorf("backfill: %v", b)
		}
	})
}

func TestBackfillReachesDownstreamSchedules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNightly(t, 1, `start: [{cron: "30 2 * * *"}], `+quickStep)
		downstream := map[string]string{"skips": "overlap: skip", "replaces": "overlap: replace", "hurries": "deadline: 15s", "paused": "overlap: queue"}
		for name, field := range downstream {
			spec := notifyingSpec(name, "start: [{run: nightly}]\n"+field, "work: {operator: command, with: {command: [sleep, 10s]}}")
			orFatal(n.api.PutSchedule(t.Context(), &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: &weirv1.SubmitRunRequest{SpecName: "a.yaml", Spec: spec}}))(t)
		}
		orFatal(n.api.ChangeSchedule(t.Context(), &weirv1.ChangeScheduleRequest{Name: "paused", Action: weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE}))(t)
		warnings := n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-05", To: "1999-12-07", Concurrency: 3}).Warnings
		if len(warnings) != 1 || !strings.HasPrefix(warnings[0], "schedule paused is paused") {
			t.Errorf("warnings: %q", warnings)
		}
		time.Sleep(time.Minute)
		const days = "06T02:30-07T02:30 %s, 05T02:30-06T02:30 %[1]s, 04T02:30-05T02:30 %[1]s"
		n.wantGrid("paused", fmt.Sprintf(days, "paused"))
		orFatal(n.api.StartBackfill(t.Context(), &weirv1.StartBackfillRequest{Name: "paused", From: "1999-12-01"}))(t)
		time.Sleep(time.Minute)
		for name := range downstream {
			n.wantGrid(name, fmt.Sprintf(days, "succeeded"))
		}
	})
}
