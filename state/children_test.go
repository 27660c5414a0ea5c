package state_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// sweepStep returns a step that starts count child runs, with at most limit of them running concurrently.
func sweepStep(count, limit int) *weirv1.Step {
	values := make([]string, count)
	for i := range values {
		values[i] = fmt.Sprint(i + 1)
	}
	return &weirv1.Step{
		Name: "sweep", Operator: "workflow", Config: fmt.Sprintf(`{"each": [%s]}`, strings.Join(values, ",")),
		Children: &weirv1.Children{Loop: true, AtMost: uint32(limit), Body: "#sweep", Wanted: []string{"x"}},
	}
}

// startChildren starts child runs in all open slots, as the leader does, and returns their ids.
func (l *log) startChildren(t testing.TB) (ids []string) {
	t.Helper()
	for _, open := range stateview.OpenSteps(l.Machine, 100) {
		childRuns := new(weirv1.ChildRuns)
		for _, index := range open.Slots {
			parent := fmt.Sprintf("%s/%s/%d", open.Parent.Id, open.Step, index)
			if previous := open.Previous[index]; previous != nil {
				steps := []*weirv1.Step{commandStep("x")}
				steps[0].State, steps[0].MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
				retry := &weirv1.RunRetry{RunId: previous.Id, Steps: steps}
				if previous.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
					retry.Step = "x"
				}
				childRuns.Runs = append(childRuns.Runs, &weirv1.ChildRun{Parent: parent, Begin: &weirv1.ChildRun_Retry{Retry: retry}})
				ids = append(ids, previous.Id)
				continue
			}
			child := submit(fmt.Sprintf("%s-%d", open.Parent.Id, index), commandStep("x")).GetSubmit()
			child.Parent, child.Results = parent, map[string]string{"x": "${steps.x.x}"}
			child.Fraction = workflow.Fraction(open.Parent.Steps[0].Children, open.Parent.Steps[0].Children.List[index])
			childRuns.Runs = append(childRuns.Runs, &weirv1.ChildRun{Parent: parent, Begin: &weirv1.ChildRun_Run{Run: child}})
			ids = append(ids, child.Id)
		}
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_ChildRuns{ChildRuns: childRuns}})
	}
	return ids
}

// endCommand makes the command of a run succeed or fail.
func (l *log) endCommand(t testing.TB, runID string, succeeded bool) {
	t.Helper()
	for _, spec := range stateview.Desired(l.Machine) {
		if !strings.HasPrefix(spec.TaskId, runID+"/") {
			continue
		}
		if succeeded {
			l.mustApply(t, taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_ENDED, nil, map[string]string{"x": "1"}))
		} else {
			l.mustApply(t, taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Code: 1}, nil))
		}
		return
	}
	t.Fatalf("run %s has no task: %v", runID, l.run(t, runID))
}

func TestChildRunsRespectConcurrencyLimit(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", sweepStep(3, 2)))
	wantIDs(t, l.startChildren(t), "A-0", "A-1")
	wantIDs(t, l.startChildren(t))
	l.start(t)
	l.endCommand(t, "A-1", true)
	wantIDs(t, l.startChildren(t), "A-2")
	l.start(t)
	l.endCommand(t, "A-0", true)
	l.endCommand(t, "A-2", true)
	run := l.run(t, "A")
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].Children.List[2].Outputs["x"] != "1" {
		t.Errorf("after all child runs finished: %v", run)
	}
	if last, err := l.FindRun("last"); err != nil || last.Id != "A" {
		t.Errorf("the last top-level run is %s, %v; want A", last.GetId(), err)
	}
}

func TestCancelPropagatesToChildRuns(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", sweepStep(3, 2)))
	l.startChildren(t)
	late := submit("late", commandStep("x")).GetSubmit()
	late.Parent = "A/sweep/2"
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: "A"}})
	for _, id := range []string{"A", "A-0", "A-1"} {
		if run := l.run(t, id); run.State != weirv1.RunState_RUN_STATE_CANCELLED {
			t.Errorf("run %s is %v", id, run.State)
		}
	}
	// The leader compiled this child concurrently with the cancellation.
	begin := &weirv1.ChildRuns{Runs: []*weirv1.ChildRun{{Parent: late.Parent, Begin: &weirv1.ChildRun_Run{Run: late}}}}
	if result := l.apply(&weirv1.Entry{Command: &weirv1.Entry_ChildRuns{ChildRuns: begin}}); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("child run of a canceled step: got %v, want ErrStale", result.Err)
	}
}

func TestRetryRestartsOnlyFailedChildRuns(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	sweep := sweepStep(3, 0)
	l.mustApply(t, submit("A", proto.CloneOf(sweep)))
	l.startChildren(t)
	l.start(t)
	l.endCommand(t, "A-0", true)
	l.endCommand(t, "A-1", false)
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Fatalf("one failed child ended the parent: %v", run)
	}
	l.endCommand(t, "A-2", true)
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.Failure.Message, "1 of 3 runs") {
		t.Fatalf("after one child failed: %v", run)
	}
	sweep.State, sweep.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A", Steps: []*weirv1.Step{sweep}}}})
	wantIDs(t, l.startChildren(t), "A-1")
	l.start(t)
	l.endCommand(t, "A-1", true)
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Errorf("after the retry: %v", run)
	}
}

// A failed child can be retried, but that must not change the results from which the parent step has already chosen.
func TestChildRetryDoesNotChangeSucceededStep(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	sweep := sweepStep(2, 0)
	sweep.Children.Best, sweep.Children.Score = "highest", "x"
	l.mustApply(t, submit("A", sweep))
	l.startChildren(t)
	l.start(t)
	l.endCommand(t, "A-0", false)
	l.endCommand(t, "A-1", true)
	before := proto.CloneOf(l.run(t, "A"))
	if before.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Fatalf("with one of two children succeeded: %v", before)
	}
	retried := commandStep("x")
	retried.State, retried.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A-0", Steps: []*weirv1.Step{retried}}}})
	l.start(t)
	l.endCommand(t, "A-0", true)
	if run := l.run(t, "A-0"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Errorf("after the retry: %v", run)
	}
	if after := l.run(t, "A"); !proto.Equal(after.Steps[0].Children, before.Steps[0].Children) {
		t.Errorf("the children of the finished step changed to %v", after.Steps[0].Children.List)
	}
}

func TestTimeoutFailsAttempt(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	slow := commandStep("slow")
	slow.TimeoutMs = 5000
	l.mustApply(t, submit("A", slow))
	if id, _ := l.NextDeadline(); id != "" {
		t.Errorf("a queued step already has a deadline")
	}
	l.start(t)
	id, at := l.NextDeadline()
	if startedAt := l.run(t, "A").Steps[0].StartedAt.AsTime(); id != "A" || at.Sub(startedAt).Seconds() != 5 {
		t.Fatalf("run %q has a deadline after %v, want A after 5s", id, at.Sub(startedAt))
	}
	l.now = at
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "A"}})
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.Failure.Message, "5s") || len(stateview.Desired(l.Machine)) != 0 {
		t.Errorf("after the timeout: %v", run)
	}
	if id, _ := l.NextDeadline(); id != "" {
		t.Errorf("finished run %s still has a deadline", id)
	}
}

func TestParentShowsWaitReasonOfChildRuns(t *testing.T) {
	l := newLog()
	l.mustApply(t, submit("A", sweepStep(2, 0)))
	l.startChildren(t)
	run := l.run(t, "A")
	stateview.Explain(l.Machine, run, stateview.WaitReasons{Capacity: func(work string) string { return map[string]string{"A-1/x": "no node is connected"}[work] }})
	if got := run.Steps[0].Reason; got != "run 3: no node is connected" {
		t.Errorf("the reason is %q", got)
	}
}

func TestHalvingResumesBestRunsInRounds(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	sweep := sweepStep(6, 1)
	sweep.Children.Halving, sweep.Children.Best, sweep.Children.Score = true, "highest", "x"
	l.mustApply(t, submit("A", sweep))
	for i := range 6 {
		wantIDs(t, l.startChildren(t), fmt.Sprint("A-", i))
		l.start(t)
		l.endCommand(t, fmt.Sprint("A-", i), true)
	}
	// All scores are equal, so the first two of six advance, one at a time.
	wantIDs(t, l.startChildren(t), "A-0")
	if run := l.run(t, "A-0"); run.Fraction != 3 {
		t.Errorf("the fraction in the second round is 1/%d, want 1/3", run.Fraction)
	}
	// Meanwhile a user retries the other one. That repeats the first round, and does not count for the second.
	again := commandStep("x")
	again.State, again.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A-1", Step: "x", Steps: []*weirv1.Step{again}}}})
	l.start(t)
	l.endCommand(t, "A-1", true)
	l.endCommand(t, "A-0", true)
	wantIDs(t, l.startChildren(t), "A-1")
	l.start(t)
	l.endCommand(t, "A-1", true)
	wantIDs(t, l.startChildren(t), "A-0")
	if run := l.run(t, "A-0"); run.Fraction != 0 {
		t.Errorf("the fraction in the last round is 1/%d, want all", run.Fraction)
	}
	l.start(t)
	l.endCommand(t, "A-0", true)
	run := l.run(t, "A")
	if best := workflow.BestChild(run.Steps[0].Children); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || best != 0 {
		t.Errorf("the best one is %d: %v", best, run)
	}
	var messages []string
	for _, event := range run.Events {
		if wording.NextRound.In(event.Message) {
			messages = append(messages, wording.Sentence(event.Message))
		}
	}
	if got := strings.Join(messages, "; "); got != "sweep lets the best 2 of 6 runs go on to a third; sweep lets the best 1 of 6 runs go on to the end" {
		t.Errorf("round events: %s", got)
	}
}

func TestRetryResetsRunTimeout(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	entry := submit("A", commandStep("slow"))
	entry.GetSubmit().TimeoutMs = 5000
	l.mustApply(t, entry)
	l.start(t)
	_, l.now = l.NextDeadline()
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "A"}})
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED {
		t.Fatalf("after the timeout: %v", run)
	}
	again := commandStep("slow")
	again.State, again.MaxAttempts = weirv1.StepState_STEP_STATE_WAITING, 1
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "A", Steps: []*weirv1.Step{again}}}})
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Errorf("after the retry: %v", run)
	}
}
