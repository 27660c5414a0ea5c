package state_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"
)

func putSchedule(name, overlap string, starts ...*weirv1.Start) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_PutSchedule{PutSchedule: &weirv1.Schedule{
		Name: name, Overlap: overlap, Starts: starts, Request: &weirv1.SubmitRunRequest{Spec: name},
	}}}
}

func changeSchedule(name string, action weirv1.ScheduleAction) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeSchedule{ChangeSchedule: &weirv1.ChangeScheduleRequest{Name: name, Action: action}}}
}

func instantEntry(name string, at time.Time, missed uint64) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_ScheduleInstant{ScheduleInstant: &weirv1.ScheduleInstant{
		Schedule: name, Instant: timestamppb.New(at), Missed: missed,
	}}}
}

// submitDue submits the run of every due firing, as the leader does, and returns their causes.
func (l *log) submitDue(t testing.TB) (causes []string) {
	t.Helper()
	for _, due := range stateview.DueFirings(l.Machine) {
		if due.Replaces != "" {
			l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: due.Replaces}})
			continue
		}
		entry := submit(fmt.Sprintf("%s-%d", due.Schedule, due.Firing.Number), commandStep("x"))
		run := entry.GetSubmit()
		run.Workflow, run.Schedule, run.Firing, run.Chain = due.Schedule, due.Schedule, due.Firing.Number, due.Firing.Chain
		l.mustApply(t, entry)
		causes = append(causes, strings.TrimSpace(due.Schedule+" "+due.Firing.Cause))
	}
	return causes
}

// finish makes the command of a run succeed.
func (l *log) finish(t testing.TB, runID string) {
	t.Helper()
	l.start(t)
	l.mustApply(t, taskStatus(runID+"/x/1/command/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
}

func wantCauses(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("started by %q, want %q", got, want)
	}
}

func TestScheduledTimesFireOnceAndInOrder(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, putSchedule("nightly", "queue", &weirv1.Start{Cron: "0 3 * * *"}))
	fireTime := l.now.Add(time.Hour)
	l.mustApply(t, instantEntry("nightly", fireTime, 0))
	for _, repeated := range []time.Time{fireTime, fireTime.Add(-time.Minute)} {
		if result := l.apply(instantEntry("nightly", repeated, 0)); result.Err == nil {
			t.Errorf("%v was accepted after %v", repeated, fireTime)
		}
	}
	wantCauses(t, l.submitDue(t), "nightly")
	wantCauses(t, l.submitDue(t))
	l.mustApply(t, instantEntry("nightly", fireTime.Add(72*time.Hour), 2))
	wantCauses(t, l.submitDue(t)) // The first run is still active.
	l.finish(t, "nightly-1")
	wantCauses(t, l.submitDue(t), "nightly")
	if s := stateview.Schedules(l.Machine, "nightly")[0]; s.Firings != 4 || s.Dropped != 2 || s.RunNumber != 2 {
		t.Errorf("the schedule is %v", s)
	}
}

func TestLastPrefersUserSubmittedRuns(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, putSchedule("nightly", "queue", &weirv1.Start{Cron: "0 3 * * *"}))
	fire := func() {
		l.mustApply(t, instantEntry("nightly", l.now.Add(time.Hour), 0))
		l.submitDue(t)
	}
	fire()
	if ids, number := l.MatchRuns("last", ""); !slices.Equal(ids, []string{"nightly-1"}) || number != 0 {
		t.Errorf("with only scheduled runs, the last one is %v, %d", ids, number)
	}
	l.mustApply(t, submit("mine", commandStep("x")))
	l.finish(t, "nightly-1")
	fire()
	if ids, number := l.MatchRuns("last", ""); !slices.Equal(ids, []string{"mine"}) || number != 2 {
		t.Errorf("the last run is %v, %d", ids, number)
	}
}

func TestOverlapPolicies(t *testing.T) {
	for overlap, want := range map[string]string{"queue": "1 2 3", "skip": "1", "replace": "1 3"} {
		t.Run(overlap, func(t *testing.T) {
			l := newLog()
			l.mustApply(t, nodeJoined("n1"))
			l.mustApply(t, putSchedule("s", overlap, &weirv1.Start{Data: "clicks"}))
			l.mustApply(t, addVersion("data", "clicks", "1"))
			l.submitDue(t)
			l.mustApply(t, addVersion("data", "clicks", "2"))
			l.mustApply(t, addVersion("data", "clicks", "3"))
			for range 3 {
				l.submitDue(t)
				for _, run := range stateview.Runs(l.Machine, 10) {
					if run.State == weirv1.RunState_RUN_STATE_RUNNING {
						l.finish(t, run.Id)
					}
				}
			}
			var runs []string
			for _, run := range slices.Backward(stateview.Runs(l.Machine, 10)) {
				runs = append(runs, strings.TrimPrefix(run.Id, "s-"))
			}
			if got := strings.Join(runs, " "); got != want {
				t.Errorf("the firings %s have a run, want %s", got, want)
			}
			if first := l.run(t, "s-1").State; (first == weirv1.RunState_RUN_STATE_CANCELLED) != (overlap == "replace") {
				t.Errorf("the first run is %v", first)
			}
		})
	}
}

func TestTriggersFireMatchingSchedules(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, putSchedule("any-model", "queue", &weirv1.Start{Model: "m"}))
	l.mustApply(t, putSchedule("champions", "queue", &weirv1.Start{Model: "m@champion"}))
	l.mustApply(t, putSchedule("after-any", "queue", &weirv1.Start{Run: "any-model"}))
	l.mustApply(t, putSchedule("data", "queue", &weirv1.Start{Data: "m"}))
	l.exportAs(t, "A", "")
	wantCauses(t, l.submitDue(t), "any-model model m@1")
	l.mustApply(t, setAlias("model", "m", "champion", 1))
	l.mustApply(t, setAlias("model", "m", "champion", 1)) // changes nothing
	wantCauses(t, l.submitDue(t), "champions model m@champion, which is version 1 now")
	l.finish(t, "any-model-1")
	wantCauses(t, l.submitDue(t), "after-any run 2 of any-model")
}

func TestSchedulesCannotTriggerInCycles(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, putSchedule("a", "queue", &weirv1.Start{Run: "b"}, &weirv1.Start{Run: "a"}))
	l.mustApply(t, putSchedule("b", "queue", &weirv1.Start{Run: "a"}))
	l.mustApply(t, changeSchedule("a", weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER))
	wantCauses(t, l.submitDue(t), "a a person")
	l.finish(t, "a-1")
	wantCauses(t, l.submitDue(t), "b run 1 of a")
	l.finish(t, "b-1")
	wantCauses(t, l.submitDue(t))
}

func TestPausedSchedulesIgnoreTriggers(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, putSchedule("s", "queue", &weirv1.Start{Data: "clicks"}, &weirv1.Start{Cron: "* * * * *"}))
	l.mustApply(t, addVersion("data", "clicks", "1"))
	l.mustApply(t, changeSchedule("s", weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE))
	l.mustApply(t, addVersion("data", "clicks", "2"))
	l.mustApply(t, instantEntry("s", l.now.Add(time.Minute), 0))
	if l.Schedule("s").Dropped != 3 {
		t.Errorf("a paused schedule did not drop its triggers: %v", l.Schedule("s"))
	}
	l.mustApply(t, changeSchedule("s", weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME))
	wantCauses(t, l.submitDue(t))
	l.mustApply(t, addVersion("data", "clicks", "3"))
	wantCauses(t, l.submitDue(t), "s data set clicks@3")
}

func TestFailedFiringRecordsProblem(t *testing.T) {
	l := newLog()
	l.mustApply(t, putSchedule("s", "queue", &weirv1.Start{Data: "clicks"}))
	l.mustApply(t, addVersion("data", "clicks", "1"))
	failure := &weirv1.Entry{Command: &weirv1.Entry_ScheduleFailure{ScheduleFailure: &weirv1.ScheduleFailure{Schedule: "s", Firing: 1, Problem: "no such column"}}}
	l.mustApply(t, failure)
	if result := l.apply(failure); result.Err == nil {
		t.Error("a firing failed twice")
	}
	if s := stateview.Schedules(l.Machine, "s")[0]; s.Problem != "no such column" || len(s.Waiting) != 0 {
		t.Errorf("the schedule is %v", s)
	}
}

// randomNamed draws an entry for names or schedules, or submits the run of a due firing.
func randomNamed(t *rapid.T, l *log, number uint64) *weirv1.Entry {
	name := rapid.SampledFrom([]string{"m", "s", ""}).Draw(t, "name")
	kind := rapid.SampledFrom([]string{"model", "data", "workflow", ""}).Draw(t, "kind")
	switch rapid.IntRange(0, 7).Draw(t, "named") {
	case 0:
		return addVersion(kind, name, strconv.FormatUint(number, 10))
	case 1:
		return setAlias(kind, name, rapid.SampledFrom([]string{"champion", "latest", ""}).Draw(t, "alias"), number)
	case 2:
		return removeVersion(kind, name, number)
	case 3:
		overlap := rapid.SampledFrom([]string{"queue", "skip", "replace"}).Draw(t, "overlap")
		return putSchedule(name, overlap, &weirv1.Start{Data: "m"}, &weirv1.Start{Model: "m@champion"}, &weirv1.Start{Run: "s"})
	case 4:
		return changeSchedule(name, weirv1.ScheduleAction(number))
	case 5:
		return instantEntry(name, l.now.Add(time.Duration(number)*time.Second), number)
	case 6:
		return &weirv1.Entry{Command: &weirv1.Entry_ScheduleFailure{ScheduleFailure: &weirv1.ScheduleFailure{Schedule: name, Firing: number}}}
	}
	entry := submit(fmt.Sprintf("S%d", l.index), commandStep("x"))
	for _, due := range stateview.DueFirings(l.Machine) {
		if due.Replaces != "" {
			return &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: due.Replaces}}
		}
		run := entry.GetSubmit()
		run.Workflow, run.Schedule, run.Firing, run.Chain = due.Schedule, due.Schedule, due.Firing.Number, due.Firing.Chain
	}
	return entry
}
