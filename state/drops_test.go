package state_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow/notify"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// scheduleHistory plays the leader and the users of a cron schedule "up", and of "down", which its runs trigger.
type scheduleHistory struct {
	*log
	t      *testing.T
	random *rand.Rand
	// runs has the logical times of each schedule's runs, backfilled those of the backfills of up, and succeeded those of
	// its runs that have triggered down.
	runs                  map[string][]*weirv1.LogicalTime
	backfilled, succeeded []*weirv1.LogicalTime
	active                []*weirv1.Run
	// replaced has the runs that a later trigger has canceled.
	replaced []*weirv1.Run
}

func pick[T any](h *scheduleHistory, choices ...T) T { return choices[h.random.IntN(len(choices))] }

// migratedSchedule returns an entry that adds a schedule with its authority, without which no backfill is due.
func migratedSchedule(name, overlap string, start *weirv1.Start) *weirv1.Entry {
	entry := putSchedule(name, overlap, start)
	entry.GetPutSchedule().Authority = &weirv1.ScheduleAuthority{}
	return entry
}

func (h *scheduleHistory) put(name string) {
	start := &weirv1.Start{Run: "up"}
	entry := migratedSchedule(name, pick(h, "queue", "skip", "replace"), start)
	s := entry.GetPutSchedule()
	s.Notify = onFailure("oncall")
	if name == "up" {
		start.Run, start.Zone = "", pick(h, "", "Europe/Berlin")
		start.Cron = fmt.Sprint(pick(h, 0, 2, 30), " ", pick(h, "3", "2", "*/8", "5,17"), " * * *")
		s.CatchUp = pick(h, "", "", "none", "latest", "all")
		if s.CatchUp == "all" {
			s.Overlap = "queue"
		}
	}
	h.mustApply(h.t, entry)
}

func (h *scheduleHistory) table(name string) timetable.Timetable {
	table, err := timetable.Of(h.Schedule(name))
	if err != nil {
		h.t.Fatal(err)
	}
	return table
}

func (h *scheduleHistory) submit(run *weirv1.Run) {
	entry := submit(fmt.Sprint("R", h.index), commandStep("x"))
	run.Id, run.Steps, run.State, run.Workflow = entry.GetSubmit().Id, entry.GetSubmit().Steps, entry.GetSubmit().State, run.Schedule
	h.mustApply(h.t, &weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: run}})
	h.active = append(h.active, run)
}

// lead proposes everything that is due.
func (h *scheduleHistory) lead() {
	for before := uint64(0); before != h.index; {
		before = h.index
		for _, s := range stateview.ActiveSchedules(h.Machine) {
			if reached := intervals.Next(s, h.table(s.Name), h.now); reached != nil {
				h.mustApply(h.t, &weirv1.Entry{Command: &weirv1.Entry_ScheduleInstant{ScheduleInstant: reached}})
			}
		}
		for _, due := range stateview.DueFirings(h.Machine) {
			if due.Replaces != "" {
				h.mustApply(h.t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: due.Replaces}})
				h.replaced = append(h.replaced, h.run(h.t, due.Replaces))
				h.active = slices.DeleteFunc(h.active, func(run *weirv1.Run) bool { return run.Id == due.Replaces })
				continue
			}
			logical := h.table(due.Schedule).At(due.Firing.Time.AsTime())
			if due.Firing.LogicalTime != nil {
				logical = intervals.Resolve(h.table(due.Schedule), due.Firing.LogicalTime)
			}
			h.submit(&weirv1.Run{Schedule: due.Schedule, Firing: due.Firing.Number, Chain: due.Firing.Chain, LogicalTime: logical})
			h.runs[due.Schedule] = append(h.runs[due.Schedule], logical)
		}
		for _, s := range stateview.DueBackfills(h.Machine) {
			after := s.Backfill.First.AsTime().Add(-time.Second)
			if s.Backfill.Cursor != nil {
				after = s.Backfill.Cursor.AsTime()
			}
			next := intervals.Backfillable(s, h.table("up"), after, s.Backfill.Last.AsTime(), 1)[0]
			logical := intervals.Resolve(h.table("up"), &weirv1.LogicalTime{Time: h.table("up").Format(next), Backfill: true})
			h.submit(&weirv1.Run{Schedule: "up", Backfill: s.Backfill.Id, FiredAt: timestamppb.New(next), Chain: []string{"up"}, LogicalTime: logical})
			h.backfilled = append(h.backfilled, logical)
		}
	}
}

func (h *scheduleHistory) finishRun() {
	if len(h.active) == 0 {
		return
	}
	i := h.random.IntN(len(h.active))
	run := h.active[i]
	h.active = slices.Delete(h.active, i, i+1)
	h.mustApply(h.t, &weirv1.Entry{Command: &weirv1.Entry_Reuses{Reuses: &weirv1.Reuses{Steps: []*weirv1.Reuse{{RunId: run.Id, Step: "x", Attempt: 1, From: "1/x"}}}}})
	if got := h.run(h.t, run.Id).State; got != weirv1.RunState_RUN_STATE_SUCCEEDED {
		h.t.Fatalf("run %s is %v", run.Id, got)
	}
	if run.Schedule == "up" {
		h.succeeded = append(h.succeeded, run.LogicalTime)
	}
}

func (h *scheduleHistory) act() {
	name := pick(h, "up", "up", "down")
	switch h.random.IntN(12) {
	case 0:
		h.put(name)
	case 1:
		h.mustApply(h.t, changeSchedule(name, weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE))
	case 2, 3:
		h.mustApply(h.t, changeSchedule(name, weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME))
	case 4: // an outage
		h.now = h.now.Add(time.Duration(h.random.IntN(4*24*60)) * time.Minute)
		if h.random.IntN(4) == 0 {
			h.mustApply(h.t, recovery(&weirv1.Recovery{Coordinator: member("c1", "host", true)}))
		}
	case 5:
		s := h.Schedule("up")
		times := h.table("up").Last(s.Decided.AsTime().AddDate(0, 0, -20), s.Decided.AsTime().AddDate(0, 0, -h.random.IntN(15)), 3)
		start := &weirv1.BackfillChange_Start{Start: &weirv1.Backfill{First: timestamppb.New(times[2]), Last: timestamppb.New(times[0]), Concurrency: 2}}
		h.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeBackfill{ChangeBackfill: &weirv1.BackfillChange{Schedule: "up", CreatedAt: s.CreatedAt, Change: start}}})
	case 6, 7, 8:
		h.finishRun()
	default:
		h.now = h.table("up").Next(h.now)
	}
}

// Through pauses, outages, restores, edits and backfills, the intervals of a schedule tile time, and each of them, like
// each trigger of the schedule after it, has exactly one run or one alert (V13, V14).
func TestEveryIntervalHasOneRunOrOneAlert(t *testing.T) {
	t.Parallel()
	histories, backfilled := soak.Size(budget.Size(30, 200), 1000), 0
	for seed := range uint64(histories) {
		h := &scheduleHistory{log: newLog(), t: t, random: rand.New(rand.NewPCG(seed, 0)), runs: make(map[string][]*weirv1.LogicalTime)}
		h.now = time.Date(2026, 3, 20, 0, 0, 0, 0, time.UTC) // The clocks change on March 29.
		h.mustApply(t, putDestination("oncall"))
		h.put("up")
		h.put("down")
		first := h.table("up").Next(h.now)
		h.now = first
		h.lead()
		for range 30 {
			h.act()
			if h.random.IntN(4) > 0 {
				h.lead()
			}
		}
		for _, name := range []string{"up", "down"} {
			h.mustApply(t, changeSchedule(name, weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME))
		}
		for h.lead(); len(h.active) > 0; h.lead() {
			h.finishRun()
		}
		scheduled := h.table("up").First(first.Add(-time.Second), h.Schedule("up").Decided.AsTime(), 10_000)
		var triggered []time.Time
		for _, logical := range h.succeeded {
			triggered = append(triggered, timetable.Instant(logical))
		}
		h.checkAccounts("up", scheduled)
		h.checkAccounts("down", triggered)
		h.checkTiling()
		if t.Failed() {
			t.Fatalf("seed %d: %v", seed, h.Schedule("up"))
		}
		backfilled += len(h.backfilled)
	}
	if backfilled < histories {
		t.Errorf("the histories backfilled only %d intervals", backfilled)
	}
}

// checkAccounts checks that each of the times is either run or dropped, and that the alerts cover exactly the drops and
// the replaced runs.
func (h *scheduleHistory) checkAccounts(name string, times []time.Time) {
	unaccounted, s := make(map[int64]int), h.Schedule(name)
	for _, at := range times {
		unaccounted[at.Unix()]++
	}
	for _, logical := range h.runs[name] {
		unaccounted[timetable.Instant(logical).Unix()]--
	}
	alerts, _ := h.Outboxes().Notifications("", "", 10_000)
	alerts = slices.DeleteFunc(alerts, func(n *weirv1.Notification) bool { return n.Schedule != name || n.Event != notify.StartFailure })
	var dropped, alerted uint64
	for _, alert := range alerts {
		alerted += alert.Dropped
	}
	for _, run := range h.replaced {
		if run.Schedule != name {
			continue
		}
		alerted--
		if !slices.ContainsFunc(alerts, func(n *weirv1.Notification) bool {
			return n.ScheduledAt.AsTime().Equal(timetable.Instant(run.LogicalTime)) && strings.Contains(n.Title, fmt.Sprintf("run %d,", run.Number))
		}) {
			h.t.Errorf("%s: no alert covers the replaced run %d", name, run.Number)
		}
	}
	for _, drop := range s.Drops {
		inDrop := []time.Time{drop.First.AsTime()}
		if drop.LogicalTime == nil {
			inDrop = h.table(name).First(drop.First.AsTime().Add(-time.Second), drop.Last.AsTime(), 10_000)
		}
		for _, at := range inDrop {
			unaccounted[at.Unix()]--
			if !slices.ContainsFunc(alerts, func(n *weirv1.Notification) bool {
				return !at.Before(n.ScheduledAt.AsTime()) && !at.After(n.DroppedThrough.AsTime())
			}) {
				h.t.Errorf("%s: no alert covers %v", name, at)
			}
			dropped++
		}
		if drop.LogicalTime.GetBackfill() && drop.Reason != weirv1.DropReason_DROP_REASON_PAUSED && drop.Reason != weirv1.DropReason_DROP_REASON_RESTORED {
			h.t.Errorf("%s dropped a trigger of a backfill: %v", name, drop)
		}
	}
	maps.DeleteFunc(unaccounted, func(_ int64, n int) bool { return n == 0 })
	if len(unaccounted) > 0 || dropped != alerted || dropped != s.Dropped {
		h.t.Errorf("%s: times less runs and drops: %v; %d dropped, %d counted, %d alerted", name, unaccounted, dropped, s.Dropped, alerted)
	}
}

// checkTiling checks that the interval that each run of up had is still one of its timetable, whose intervals tile time.
func (h *scheduleHistory) checkTiling() {
	parse := func(text string) time.Time { return timetable.Instant(&weirv1.LogicalTime{Time: text}) }
	for _, logical := range slices.Concat(h.runs["up"], h.backfilled) {
		start, end := parse(logical.IntervalStart), parse(logical.IntervalEnd)
		if bounds := h.table("up").First(start.Add(-time.Second), end, 3); len(bounds) != 2 || !bounds[0].Equal(start) || !bounds[1].Equal(end) {
			h.t.Errorf("the interval %v has the scheduled times %v", logical, bounds)
		}
	}
}

func TestBackfillWaitsForAFullDownstreamQueue(t *testing.T) {
	h := &scheduleHistory{log: newLog(), t: t, random: rand.New(rand.NewPCG(0, 0)), runs: make(map[string][]*weirv1.LogicalTime)}
	h.now = time.Date(2026, 3, 20, 1, 0, 0, 0, time.UTC)
	h.mustApply(t, migratedSchedule("up", "queue", &weirv1.Start{Cron: "0 0 * * *"}))
	h.mustApply(t, migratedSchedule("down", "skip", &weirv1.Start{Run: "up"}))
	last := h.now.Truncate(24 * time.Hour)
	start := &weirv1.BackfillChange_Start{Start: &weirv1.Backfill{First: timestamppb.New(last.AddDate(0, 0, -199)), Last: timestamppb.New(last), Concurrency: 1}}
	h.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_ChangeBackfill{ChangeBackfill: &weirv1.BackfillChange{Schedule: "up", CreatedAt: h.Schedule("up").CreatedAt, Change: start}}})
	isDown := func(run *weirv1.Run) bool { return run.Schedule == "down" }
	for h.lead(); len(h.active) > 0; h.lead() { // The run of down never ends.
		h.active = slices.DeleteFunc(h.active, isDown)
		h.finishRun()
	}
	if down, b := h.Schedule("down"), stateview.Schedules(h.Machine, "up")[0].Backfill; len(down.Waiting) != 100 || down.Dropped > 0 || b.WaitsFor != "down" {
		t.Errorf("%d triggers wait and %d were dropped; the backfill is %v", len(down.Waiting), down.Dropped, b)
	}
}

func TestEarlierFormatsRecordNoDrops(t *testing.T) {
	l := newLog()
	l.format = uint32(rules.Intervals) - 1
	l.mustApply(t, putSchedule("nightly", "skip", &weirv1.Start{Cron: "0 3 * * *"}))
	l.mustApply(t, instantEntry("nightly", l.now.Add(time.Hour), 2))
	l.mustApply(t, instantEntry("nightly", l.now.Add(2*time.Hour), 0))
	if s := l.Schedule("nightly"); s.Dropped != 3 || s.Firings != 4 || s.Drops != nil || s.Since != nil {
		t.Errorf("schedule: %v", s)
	}
}
