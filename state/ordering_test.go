package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func cancel(id string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: id}}
}

func cleanStep(needs ...string) *weirv1.Step {
	step := commandStep("clean", needs...)
	step.OutlivesFailure, step.When = true, "always"
	return step
}

// A cleanup step must not start while the step whose files it removes is still writing.
func TestCleanupStepWaitsForProcessesToExit(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", commandStep("work"), cleanStep("work")))
	wantIDs(t, l.start(t), "A/work/1/command/0/1")
	l.mustApply(t, cancel("A"))
	wantIDs(t, l.start(t))
	l.mustApply(t, taskStatus("A/work/1/command/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	wantIDs(t, l.start(t), "A/clean/1/command/0/1")
}

func TestCleanupStepWaitsForChildCleanup(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", sweepStep(1, 0), cleanStep("sweep")))
	child := submit("B", commandStep("x"), cleanStep("x")).GetSubmit()
	child.Parent = "A/sweep/0"
	begin := &weirv1.ChildRuns{Runs: []*weirv1.ChildRun{{Parent: child.Parent, Begin: &weirv1.ChildRun_Run{Run: child}}}}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_ChildRuns{ChildRuns: begin}})
	wantIDs(t, l.start(t), "B/x/1/command/0/1")
	l.mustApply(t, cancel("A"))
	wantIDs(t, l.start(t))
	l.mustApply(t, taskStatus("B/x/1/command/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	wantIDs(t, l.start(t), "B/clean/1/command/0/1")
	l.mustApply(t, taskStatus("B/clean/1/command/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	wantIDs(t, l.start(t), "A/clean/1/command/0/1")
}

func TestScheduledRunWaitsForPreviousRunToExit(t *testing.T) {
	for _, overlap := range []string{"queue", "replace"} {
		l := newLog()
		l.mustApply(t, nodeJoined("n1"))
		l.mustApply(t, putSchedule("s", overlap, &weirv1.Start{Data: "clicks"}))
		l.mustApply(t, addVersion("data", "clicks", "1"))
		wantCauses(t, l.submitDue(t), "s data set clicks@1")
		wantIDs(t, l.start(t), "s-1/x/1/command/0/1")
		l.mustApply(t, addVersion("data", "clicks", "2"))
		if overlap == "queue" {
			l.mustApply(t, cancel("s-1"))
		}
		for range 2 {
			wantCauses(t, l.submitDue(t))
		}
		if state := l.run(t, "s-1").State; state != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Errorf("%s: the first run is %v", overlap, state)
		}
		l.mustApply(t, taskStatus("s-1/x/1/command/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
		if !l.Changes().Schedules {
			t.Errorf("%s: the change does not wake the schedule loop", overlap)
		}
		wantCauses(t, l.submitDue(t), "s data set clicks@2")
	}
}
