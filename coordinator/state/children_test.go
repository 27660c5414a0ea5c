package state_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// sweepStep starts a run for each number from 1 to count, most of them at once.
func sweepStep(count, most int) *weirv1.Step {
	values := make([]string, count)
	for i := range values {
		values[i] = fmt.Sprint(i + 1)
	}
	return &weirv1.Step{
		Name: "sweep", Operator: "workflow", Config: fmt.Sprintf(`{"each": [%s]}`, strings.Join(values, ",")),
		Children: &weirv1.Children{Loop: true, AtMost: uint32(most), Body: "#sweep", Wanted: []string{"x"}},
	}
}

// hatch begins runs in all places that are open, and returns their ids.
func (l *log) hatch(t testing.TB) (ids []string) {
	t.Helper()
	for _, open := range l.OpenSteps(100) {
		begin := new(weirv1.ChildRuns)
		for _, index := range open.Places {
			slot := fmt.Sprintf("%s/%s/%d", open.Parent.Id, open.Step, index)
			if earlier := open.Earlier[index]; earlier != nil {
				steps := []*weirv1.Step{commandStep("x")}
				steps[0].State, steps[0].MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
				retry := &weirv1.RunRetry{RunId: earlier.Id, Steps: steps}
				if earlier.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
					retry.Step = "x"
				}
				begin.Runs = append(begin.Runs, &weirv1.ChildRun{Parent: slot, Begin: &weirv1.ChildRun_Retry{Retry: retry}})
				ids = append(ids, earlier.Id)
				continue
			}
			child := submit(fmt.Sprintf("%s-%d", open.Parent.Id, index), commandStep("x")).GetSubmit()
			child.Parent, child.Results = slot, map[string]string{"x": "${steps.x.x}"}
			child.Fraction = workflow.Fraction(open.Parent.Steps[0].Children, open.Parent.Steps[0].Children.List[index])
			begin.Runs = append(begin.Runs, &weirv1.ChildRun{Parent: slot, Begin: &weirv1.ChildRun_Run{Run: child}})
			ids = append(ids, child.Id)
		}
		l.must(t, &weirv1.Entry{Command: &weirv1.Entry_ChildRuns{ChildRuns: begin}})
	}
	return ids
}

// endCommand lets the command of a run end, well or badly.
func (l *log) endCommand(t testing.TB, runID string, succeeded bool) {
	t.Helper()
	for _, spec := range l.Desired() {
		if !strings.HasPrefix(spec.TaskId, runID+"/") {
			continue
		}
		if succeeded {
			l.must(t, taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_ENDED, nil, map[string]string{"x": "1"}))
		} else {
			l.must(t, taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Code: 1}, nil))
		}
		return
	}
	t.Fatalf("run %s has no task: %v", runID, l.run(t, runID))
}

func TestStepStartsItsRunsAFewAtATime(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	l.must(t, submit("A", sweepStep(3, 2)))
	wantIDs(t, l.hatch(t), "A-0", "A-1")
	wantIDs(t, l.hatch(t))
	l.start(t)
	l.endCommand(t, "A-1", true)
	wantIDs(t, l.hatch(t), "A-2")
	l.start(t)
	l.endCommand(t, "A-0", true)
	l.endCommand(t, "A-2", true)
	run := l.run(t, "A")
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].Children.List[2].Outputs["x"] != "1" {
		t.Errorf("after all of its runs: %v", run)
	}
	if last, err := l.FindRun("last"); err != nil || last.Id != "A" {
		t.Errorf("the last run of a person is %s, %v", last.GetId(), err)
	}
}

func TestCancelledRunTakesThoseOfItsStepsWithIt(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	l.must(t, submit("A", sweepStep(3, 2)))
	l.hatch(t)
	late := submit("late", commandStep("x")).GetSubmit()
	late.Parent = "A/sweep/2"
	l.must(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: "A"}})
	for _, id := range []string{"A", "A-0", "A-1"} {
		if run := l.run(t, id); run.State != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Errorf("run %s is %v", id, run.State)
		}
	}
	// One was compiled while the wish was under way.
	begin := &weirv1.ChildRuns{Runs: []*weirv1.ChildRun{{Parent: late.Parent, Begin: &weirv1.ChildRun_Run{Run: late}}}}
	if result := l.apply(&weirv1.Entry{Command: &weirv1.Entry_ChildRuns{ChildRuns: begin}}); !errors.Is(result.Err, state.ErrStale) {
		t.Errorf("a run for a cancelled step: %v", result.Err)
	}
}

func TestRetryBeginsOnlyFailedRunsAgain(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	sweep := sweepStep(3, 0)
	l.must(t, submit("A", proto.CloneOf(sweep)))
	l.hatch(t)
	l.start(t)
	l.endCommand(t, "A-0", true)
	l.endCommand(t, "A-1", false)
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Fatalf("a failure ends the others: %v", run)
	}
	l.endCommand(t, "A-2", true)
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.Failure.Message, "1 of 3 runs") {
		t.Fatalf("after the failure of one: %v", run)
	}
	sweep.State, sweep.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.must(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A", Steps: []*weirv1.Step{sweep}}}})
	wantIDs(t, l.hatch(t), "A-1")
	l.start(t)
	l.endCommand(t, "A-1", true)
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Errorf("after the retry: %v", run)
	}
}

// A run that was out of the race can be tried again, but what the others were chosen from, and used by, stays as it was.
func TestStepKeepsWhatItHasChosenFrom(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	sweep := sweepStep(2, 0)
	sweep.Children.Best, sweep.Children.Score = "highest", "x"
	l.must(t, submit("A", sweep))
	l.hatch(t)
	l.start(t)
	l.endCommand(t, "A-0", false)
	l.endCommand(t, "A-1", true)
	before := proto.CloneOf(l.run(t, "A"))
	if before.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Fatalf("one of two has succeeded: %v", before)
	}
	again := commandStep("x")
	again.State, again.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.must(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A-0", Steps: []*weirv1.Step{again}}}})
	l.start(t)
	l.endCommand(t, "A-0", true)
	if run := l.run(t, "A-0"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Errorf("after the retry: %v", run)
	}
	if after := l.run(t, "A"); !proto.Equal(after.Steps[0].Children, before.Steps[0].Children) {
		t.Errorf("the step has now chosen from %v", after.Steps[0].Children.List)
	}
}

func TestTimeLimitEndsATry(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	slow := commandStep("slow")
	slow.TimeoutMs = 5000
	l.must(t, submit("A", slow))
	if id, _ := l.Alarm(); id != "" {
		t.Errorf("the time of a step that waits for room runs already")
	}
	l.start(t)
	id, at := l.Alarm()
	if began := l.run(t, "A").Steps[0].StartedAt.AsTime(); id != "A" || at.Sub(began).Seconds() != 5 {
		t.Fatalf("run %q shall be looked at after %v", id, at.Sub(began))
	}
	l.now = at
	l.must(t, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "A"}})
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.Failure.Message, "5s") || len(l.Desired()) != 0 {
		t.Errorf("after its time: %v", run)
	}
	if id, _ := l.Alarm(); id != "" {
		t.Errorf("run %s is looked at for ever", id)
	}
}

func TestParentSaysWhyItsRunsWait(t *testing.T) {
	l := newLog()
	l.must(t, submit("A", sweepStep(2, 0)))
	l.hatch(t)
	run := l.run(t, "A")
	l.Explain(run, state.Obstacles{Room: func(work string) string { return map[string]string{"A-1/x": "no node is connected"}[work] }})
	if got := run.Steps[0].Reason; got != "run 3: no node is connected" {
		t.Errorf("it says %q", got)
	}
}

func TestRunsGoOnInRounds(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	sweep := sweepStep(6, 1)
	sweep.Children.Halving, sweep.Children.Best, sweep.Children.Score = true, "highest", "x"
	l.must(t, submit("A", sweep))
	for i := range 6 {
		wantIDs(t, l.hatch(t), fmt.Sprint("A-", i))
		l.start(t)
		l.endCommand(t, fmt.Sprint("A-", i), true)
	}
	// All are equal, so the first two of six go on, one at a time.
	wantIDs(t, l.hatch(t), "A-0")
	if run := l.run(t, "A-0"); run.Fraction != 3 {
		t.Errorf("in the second round one of %d parts is trained, want 3", run.Fraction)
	}
	// Meanwhile a person tries the other one again. That is still the work of the first round, and does not count for the second.
	again := commandStep("x")
	again.State, again.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.must(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A-1", Step: "x", Steps: []*weirv1.Step{again}}}})
	l.start(t)
	l.endCommand(t, "A-1", true)
	l.endCommand(t, "A-0", true)
	wantIDs(t, l.hatch(t), "A-1")
	l.start(t)
	l.endCommand(t, "A-1", true)
	wantIDs(t, l.hatch(t), "A-0")
	if run := l.run(t, "A-0"); run.Fraction != 0 {
		t.Errorf("in the last round one of %d parts is trained, want all", run.Fraction)
	}
	l.start(t)
	l.endCommand(t, "A-0", true)
	run := l.run(t, "A")
	if best := workflow.BestChild(run.Steps[0].Children); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || best != 0 {
		t.Errorf("the best one is %d: %v", best, run)
	}
	var progress []string
	for _, event := range run.Events {
		if strings.Contains(event.Message, "go on") {
			progress = append(progress, event.Message)
		}
	}
	if got := strings.Join(progress, "; "); got != "sweep lets the best 2 of 6 runs go on to a third; sweep lets the best 1 of 6 runs go on to the end" {
		t.Errorf("it tells: %s", got)
	}
}

func TestRetryGivesARunAllItsTimeAgain(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	entry := submit("A", commandStep("slow"))
	entry.GetSubmit().TimeoutMs = 5000
	l.must(t, entry)
	l.start(t)
	_, l.now = l.Alarm()
	l.must(t, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "A"}})
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED {
		t.Fatalf("after its time: %v", run)
	}
	again := commandStep("slow")
	again.State, again.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.must(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A", Steps: []*weirv1.Step{again}}}})
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Errorf("when it is tried again: %v", run)
	}
}
