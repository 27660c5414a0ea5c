package cluster_test

import (
	"crypto/rand"
	"fmt"
	random "math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
)

// nightly is a cluster with one schedule of that name. Virtual time starts on 2000-01-01 at midnight UTC.
type nightly struct {
	*cluster
	client *control.Client
	api    weirv1.ControlClient
}

// newNightly schedules a workflow that has the given top-level fields.
func newNightly(t *testing.T, size int, fields string) nightly {
	c := newCluster(t, size)
	c.startNode("n1")
	client := c.client(secret)
	n := nightly{c, client, client.Control()}
	c.awaitSchedulable(client, 1)
	n.put(fields)
	return n
}

func nightlySpec(fields string) string {
	return "{apiVersion: weir/v1, kind: Workflow, name: nightly, " + fields + "}"
}

func (n nightly) put(fields string) {
	request := &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: &weirv1.SubmitRunRequest{SpecName: "test.yaml", Spec: nightlySpec(fields)}}
	orFatal(n.api.PutSchedule(n.t.Context(), request))(n.t)
}

func (n nightly) change(action weirv1.ScheduleAction, time string) {
	orFatal(n.api.ChangeSchedule(n.t.Context(), &weirv1.ChangeScheduleRequest{RequestId: rand.Text(), Name: "nightly", Action: action, Time: time}))(n.t)
}

func (n nightly) backfill(request *weirv1.StartBackfillRequest) *weirv1.StartBackfillResponse {
	request.RequestId, request.Name = rand.Text(), "nightly"
	return orFatal(n.api.StartBackfill(n.t.Context(), request))(n.t)
}

func (n nightly) progress() *weirv1.Backfill {
	return orFatal(n.api.ListSchedules(n.t.Context(), &weirv1.ListSchedulesRequest{Name: "nightly"}))(n.t).Schedules[0].Backfill
}

// awaitBackfill returns the backfill after it has ended.
func (n nightly) awaitBackfill() *weirv1.Backfill {
	for range 600 {
		if b := n.progress(); b.EndedAt != nil {
			return b
		}
		<-time.After(time.Second)
	}
	n.t.Fatalf("the backfill has not ended: %v", n.progress())
	return nil
}

// runs returns all top-level runs in the order of their submission.
func (n nightly) runs() []*weirv1.Run {
	runs := orFatal(n.api.ListRuns(n.t.Context(), &weirv1.ListRunsRequest{Limit: 1000}))(n.t).Runs
	slices.SortFunc(runs, func(a, b *weirv1.Run) int { return int(a.Number) - int(b.Number) })
	return runs
}

// wantRuns checks the time of day and the state of each run.
func (n nightly) wantRuns(want string) {
	n.t.Helper()
	var got []string
	for _, run := range n.runs() {
		got = append(got, run.LogicalTime.Time[11:16]+" "+strings.ToLower(strings.TrimPrefix(run.State.String(), "RUN_STATE_")))
	}
	if strings.Join(got, ", ") != want {
		n.t.Errorf("got runs %s\nwant     %s", strings.Join(got, ", "), want)
	}
}

const quickStep = "steps: {x: {operator: command, with: {command: [output, '{}']}}}"

// Summer time in Berlin ended on 1999-10-31, so 02:30 occurred twice.
func TestBackfillRunsEachIntervalOnceDespiteLeaderChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNightly(t, 3, `start: [{cron: "30 2 * * *", zone: Europe/Berlin}],
			steps: {x: {operator: command, with: {command: [sleep, 2s, "${run.time}", "${run.interval_start}"]}}}`)
		n.network.SetLatency(5 * time.Millisecond)
		n.backfill(&weirv1.StartBackfillRequest{From: "1999-09-01", To: "1999-11-29", Concurrency: 3})
		rng := random.New(random.NewPCG(1, 0))
		for kill := range budget.Size(4, 20) {
			// Stop the leader just after a run has ended, while it is submitting the next one.
			for done := n.progress().Succeeded; n.progress().Succeeded == done && done < 90; {
				<-time.After(50 * time.Millisecond)
			}
			if b := n.progress(); b.EndedAt != nil || len(b.Active) > 3 {
				t.Fatalf("before kill %d: %v", kill, b)
			}
			leader := n.leader()
			<-time.After(time.Duration(rng.IntN(30)) * time.Millisecond)
			n.stop(leader)
			n.start(n.peers[slices.IndexFunc(n.peers, func(p coordinator.Peer) bool { return p.ID == leader })])
		}
		b, runs := n.awaitBackfill(), n.runs()
		if b.Succeeded != 90 || len(runs) != 90 {
			t.Fatalf("%d runs: %v", len(runs), b)
		}
		scheduled := func(day int) string {
			date, offset := time.Date(1999, 9, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly), "+02:00"
			if date > "1999-10-31" {
				offset = "+01:00"
			}
			return date + "T02:30:00" + offset
		}
		for day, run := range runs {
			if want := fmt.Sprintf("%q,%q", scheduled(day), scheduled(day-1)); !strings.Contains(run.Steps[0].Config, want) {
				t.Errorf("run %d has the settings %s, want %s", run.Number, run.Steps[0].Config, want)
			}
		}
	})
}

func TestBackfillRepeatsOnlyFailedAndMissingIntervals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const start = `start: [{cron: "0 3 * * *"}], `
		n := newNightly(t, 1, start+`steps: {x: {operator: command, when: 'run.backfill && run.date == "1999-12-03"', with: {command: [fail, broken]}}}`)
		n.change(weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER, "1999-12-02")
		n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-01", To: "1999-12-04"})
		if b := n.awaitBackfill(); b.Succeeded != 2 || b.Failed != 1 || b.Skipped != 1 {
			t.Errorf("first backfill: %v", b)
		}
		n.backfill(&weirv1.StartBackfillRequest{From: "1999-01-01", To: "1999-07-19", Concurrency: 100}) // These 200 runs move the others to the archive.
		n.awaitBackfill()
		<-time.After(time.Minute)
		n.put(start + quickStep)
		page := orFatal(n.api.ListIntervals(t.Context(), &weirv1.ListIntervalsRequest{Name: "nightly", From: "1999-01-01", To: "1999-12-05", Limit: 3}))(t)
		if rows := page.Intervals; len(rows) != 3 || rows[0].Runs != 0 || rows[2].Steps["x"] != weirv1.StepState_STEP_STATE_FAILED || page.NextTo != "1999-12-02T03:00:00Z" {
			t.Errorf("intervals: %v", page)
		}
		page = orFatal(n.api.ListIntervals(t.Context(), &weirv1.ListIntervalsRequest{Name: "nightly", Limit: 5}))(t)
		if rows := page.Intervals; len(rows) != 5 || slices.ContainsFunc(rows, func(row *weirv1.Interval) bool { return row.Runs == 0 }) {
			t.Errorf("empty times from before the schedule are listed by default: %v", page)
		}
		plan := n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-01", To: "1999-12-05", DryRun: true})
		if len(plan.Planned) != 2 || plan.Planned[0].Time != "1999-12-03T03:00:00Z" || plan.Backfill.Skipped != 3 || len(n.runs()) != 204 {
			t.Errorf("dry run: %v", plan)
		}
		n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-01", To: "1999-12-05", Concurrency: 4})
		if b := n.awaitBackfill(); b.Succeeded != 2 || b.Skipped != 3 {
			t.Errorf("second backfill: %v", b)
		}
		n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-01", To: "1999-12-02", Rerun: true})
		if b := n.awaitBackfill(); b.Succeeded != 2 || !n.runs()[207].Fresh {
			t.Errorf("rerun: %v", b)
		}
	})
}

func TestBackfillDoesNotDelayTheScheduleAndCanBeCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNightly(t, 1, `start: [{cron: "2 * * * *"}], steps: {x: {operator: command, when: run.backfill, with: {command: [sleep, 1h]}}}`)
		if started := n.backfill(&weirv1.StartBackfillRequest{From: "1998-01-01", To: "2000-01-01", Concurrency: 2}); started.Backfill.Total != 2*365*24 || len(started.Warnings) != 1 {
			t.Errorf("started %v", started)
		}
		if rows := orFatal(n.api.ListIntervals(t.Context(), &weirv1.ListIntervalsRequest{Name: "nightly", Limit: 1}))(t).Intervals; len(rows) != 1 || !rows[0].Queued {
			t.Errorf("queued intervals: %v", rows)
		}
		if _, err := n.api.StartBackfill(t.Context(), &weirv1.StartBackfillRequest{Name: "nightly", From: "1999-12-31"}); !strings.Contains(fmt.Sprint(err), "in progress") {
			t.Errorf("a second backfill: %v", err)
		}
		<-time.After(3 * time.Minute)
		orFatal(n.api.CancelBackfill(t.Context(), &weirv1.CancelBackfillRequest{Name: "nightly"}))(t)
		<-time.After(time.Minute)
		n.wantRuns("00:02 cancelled, 01:02 cancelled, 00:02 succeeded")
		if b := n.progress(); b.Cancelled != 2 || b.EndedAt == nil || n.runs()[0].Priority != weirv1.Priority_PRIORITY_LOW {
			t.Errorf("after the cancellation: %v", b)
		}
	})
}

func TestCatchUp(t *testing.T) {
	t.Parallel()
	const all, latest = "00:01 succeeded, 00:02 succeeded, 00:03 succeeded", "00:03 succeeded"
	for _, test := range []struct{ fields, stop, want string }{
		{"catch_up: all, deadline: 1m, ", "outage", all},
		{"catch_up: none, ", "outage", ""},
		{"catch_up: all, ", "pause", all},
		{"catch_up: latest, ", "pause", latest},
		{"", "pause", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			fields := test.fields + `start: [{cron: "1-3 0 * * *"}], ` + quickStep
			n := newNightly(t, 1, fields)
			if test.stop == "pause" {
				n.change(weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE, "")
				<-time.After(9 * time.Minute)
				n.put(fields) // A replacement keeps the backlog.
				n.change(weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME, "")
			} else {
				n.stop("c1")
				<-time.After(9 * time.Minute)
				n.start(n.peers[0])
			}
			<-time.After(30 * time.Second)
			n.wantRuns(test.want)
		})
	}
}

func TestDeadlineIncludesTheWaitForCapacityAndForThePreviousRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The step never gets a node, and the handler of the first run keeps that run active beyond the second deadline.
		n := newNightly(t, 1, `start: [{cron: "1,2 0 * * *"}], deadline: 90s, steps: {
			x: {operator: command, where: {zone: nowhere}, with: {command: [output, '{}']}},
			tell: {operator: command, when: 'failed && run.time == "2000-01-01T00:01:00Z"', with: {command: [sleep, 2m, "${failure.reason}"]}}}`)
		<-time.After(4 * time.Minute)
		n.wantRuns("00:01 running, 00:02 failed")
		<-time.After(time.Minute)
		runs := n.runs()
		for _, run := range runs {
			if !run.DeadlineMissed || run.Failure.GetMessage() != "the run missed its deadline of 1m30s" {
				t.Errorf("%s", describe(run))
			}
		}
		if ended := runs[1].EndedAt.AsTime().Format(time.TimeOnly); ended != "00:03:30" || !strings.Contains(runs[0].Steps[1].Config, "missed its deadline") {
			t.Errorf("the second run ended at %s, and the handler of the first had %s", ended, runs[0].Steps[1].Config)
		}
		retried := orFatal(n.api.RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: runs[1].Id}))(t).Run
		if retried.EndedAt != nil || retried.DeadlineMissed || retried.LogicalTime.Time != "2000-01-01T00:02:00Z" {
			t.Errorf("after a retry: %v", retried)
		}
	})
}

func TestDerivedRunsKeepTheTimeAndTheCacheRespectsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNightly(t, 1, `start: [{cron: "0 3 * * *"}], `+quickStep)
		spec := nightlySpec(`steps: {
			variable: {operator: command, with: {command: [getenv, WEIR_RUN_DATE]}},
			cached: {operator: command, cache: true, with: {command: [output, '{"value": "${run.date}"}']}},
			loop: {operator: command, each: [1], with: {command: [getenv, WEIR_RUN_DATE, "${run.date}"]}}},
			outputs: {variable: "${steps.variable.value}", cached: "${steps.cached.value}", loop: "${steps.loop.value}"}`)
		for _, test := range []struct {
			request *weirv1.SubmitRunRequest
			want    string
		}{
			{&weirv1.SubmitRunRequest{Spec: spec, Time: "1999-05-01", OwnFolders: true}, "1999-05-01"},
			{&weirv1.SubmitRunRequest{Spec: spec, Time: "1999-05-02", OwnFolders: true}, "1999-05-02"},
			{&weirv1.SubmitRunRequest{Like: "1", Anew: true}, "1999-05-01"},
			{&weirv1.SubmitRunRequest{Like: "1", Time: "1999-05-03"}, "1999-05-03"},
		} {
			run := n.watch(n.client, orFatal(n.api.SubmitRun(t.Context(), test.request))(t).Run.Id, nil)
			if got, want := fmt.Sprint(run.Outputs), fmt.Sprintf("map[cached:%q loop:[%[1]q] variable:%[1]q]", test.want); got != want {
				t.Errorf("got %s, want %s\n%s", got, want, describe(run))
			}
		}
		n.schedule(t.Context(), n.client, "downstream", "{run: nightly}")
		n.change(weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER, "1999-06-01")
		<-time.After(10 * time.Second)
		if last := n.runs()[5]; last.Workflow != "downstream" || last.LogicalTime.IntervalStart != "1999-05-31T03:00:00Z" {
			t.Errorf("the triggered run of %s has the time %v", last.Workflow, last.LogicalTime)
		}
	})
}
