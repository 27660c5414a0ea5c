package explain

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func at(seconds float64) *timestamppb.Timestamp {
	return timestamppb.New(noon.Add(time.Duration(seconds * float64(time.Second))))
}

// task returns a task that exited end seconds after noon. id has the form step/attempt/role/index/incarnation.
func task(id string, end float64, exit *weirv1.Exit) *weirv1.Task {
	parts := strings.Split(id, "/")
	t := &weirv1.Task{Id: "R/" + id, Role: weirv1.Role(weirv1.Role_value["ROLE_"+strings.ToUpper(parts[2])]), Node: "b3", Exit: exit, EndedAt: at(end), Resources: &weirv1.Resources{MemoryBytes: 4 << 30}}
	fmt.Sscan(parts[3], &t.Index)
	return t
}

func lostEvent(t *weirv1.Task) *weirv1.Event {
	return &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, Step: "train", TaskId: t.Id, Exit: t.Exit, Time: t.EndedAt, Message: ProcessName(t.Role, t.Index) + " on b3 ended"}
}

// failedRun returns a run whose only step has failed.
func failedRun(step *weirv1.Step, failure *weirv1.Failure, events ...*weirv1.Event) *weirv1.Run {
	step.State, failure.Step = weirv1.StepState_STEP_STATE_FAILED, step.Name
	return &weirv1.Run{Id: "R", Number: 7, State: weirv1.RunState_RUN_STATE_FAILED, Steps: []*weirv1.Step{step}, Failure: failure, Events: events, StartedAt: at(0), EndedAt: at(60)}
}

func logEndingWith(text string) ([]*weirv1.NumberedLine, int) {
	return []*weirv1.NumberedLine{{Number: 40, Text: "epoch 1"}, {Number: 41, Text: text}}, 1
}

func TestFailureReportsRootCause(t *testing.T) {
	outOfMemory := task("train/3/worker/1/1", 50, &weirv1.Exit{Code: 137, Signal: "SIGKILL", OutOfMemory: true, PeakMemoryBytes: 4 << 30 * 99 / 100})
	collateral := task("train/3/ps/0/1", 51, &weirv1.Exit{Code: 1, Message: "the connection to worker 1 is lost"})
	groups := []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_WORKER, Resources: outOfMemory.Resources}}
	keyError, errorLine := logEndingWith("KeyError: 'age'")
	inner := failedRun(&weirv1.Step{Name: "clean", Operator: "command"}, &weirv1.Failure{Attempt: 1, Task: task("clean/1/command/0/1", 9, &weirv1.Exit{Code: 1, Message: "KeyError: 'age'"})})
	inner.Id, inner.Number = "S", 8
	sweep := &weirv1.Step{Name: "trial", Children: &weirv1.Children{Loop: true, List: []*weirv1.Child{
		{RunId: "A", Number: 5, State: weirv1.RunState_RUN_STATE_SUCCEEDED, Each: `{"rate":0.1}`}, {RunId: "S", Number: 8, State: weirv1.RunState_RUN_STATE_FAILED, Each: `{"rate":0.2}`},
	}}}
	for _, c := range []struct {
		name        string
		facts       Facts
		kind        string
		summary     string
		firstAdvice string // command of the first advice
	}{
		{
			"an out-of-memory worker takes down a server",
			Facts{Run: failedRun(&weirv1.Step{Name: "train", Operator: "train", MaxAttempts: 3, Groups: groups}, &weirv1.Failure{Attempt: 3, Task: collateral}, lostEvent(outOfMemory), lostEvent(collateral)), ErrorLine: -1},
			kindMemory, "train failed: worker 1 on b3 ran out of memory (4.0 of 4.0 GiB), third attempt", "weir run retry 7 --set train.resources.memory=8GiB",
		},
		{
			"an out-of-memory server",
			Facts{ErrorLine: -1, Run: failedRun(&weirv1.Step{Name: "train", Operator: "train", Groups: groups},
				&weirv1.Failure{Attempt: 1, Task: task("train/1/ps/0/1", 9, outOfMemory.Exit)})},
			kindMemory, "train failed: server 0 on b3 ran out of memory (4.0 of 4.0 GiB)", "weir run retry 7 --set train.resources.servers.memory=8GiB",
		},
		{
			"an exception in a script",
			Facts{Run: failedRun(&weirv1.Step{Name: "clean", Operator: "command"}, &weirv1.Failure{Attempt: 1, Task: inner.Failure.Task}), Lines: keyError, ErrorLine: errorLine, Location: "clean.py:12"},
			kindExit, "clean failed: KeyError: 'age' (clean.py:12)", "weir submit FILE --from-run 7",
		},
		{
			"a command without an error message",
			Facts{Run: failedRun(&weirv1.Step{Name: "check", Operator: "command", Config: `{"command": ["test", "-f", "x"]}`}, &weirv1.Failure{Attempt: 1, Task: task("check/1/command/0/1", 9, &weirv1.Exit{Code: 1})}), ErrorLine: -1},
			kindExit, "check failed: 'test -f x' exited with code 1 and no error message", "weir submit FILE --from-run 7",
		},
		{
			"a timeout",
			Facts{Run: failedRun(&weirv1.Step{Name: "slow", TimeoutMs: 90_000}, &weirv1.Failure{Attempt: 1, Message: "it took longer than its timeout of 1m30s"}), ErrorLine: -1},
			kindTimeout, "slow failed: it took longer than its timeout of 1m30s", "weir run retry 7 --set slow.timeout=3m0s",
		},
		{
			"an external kill",
			Facts{Run: failedRun(&weirv1.Step{Name: "fit", Operator: "command"}, &weirv1.Failure{Attempt: 1, Task: task("fit/1/command/0/1", 9, &weirv1.Exit{Signal: "SIGKILL"})}), ErrorLine: -1},
			kindSignal, "fit failed: the command on b3 was killed by SIGKILL, which Weir did not send", "weir run retry 7",
		},
		{
			"a string in a numeric column",
			Facts{Run: &weirv1.Run{Number: 7, State: weirv1.RunState_RUN_STATE_FAILED, Inputs: map[string]string{"table": `"/srv/days.csv"`}, Steps: []*weirv1.Step{{Name: "split", Operator: "split"}}, Failure: &weirv1.Failure{
				Step: "split", Attempt: 1, Task: task("split/1/worker/0/1", 9, &weirv1.Exit{Code: 1, Permanent: true, Message: `split: days.csv:17: column age: "old" is not a number`}),
			}}, ErrorLine: -1},
			kindData, `split failed: days.csv:17: column age: "old" is not a number`, "weir run retry 7 -p table=FILE",
		},
		{
			"a learning rate that is too high",
			Facts{Run: failedRun(&weirv1.Step{Name: "train", Operator: "train", Config: `{"optimizer": {"rate": 0.3}}`}, &weirv1.Failure{Attempt: 1, Task: task("train/1/ps/0/1", 9, &weirv1.Exit{Code: 1, Permanent: true, Message: "the gradient is not finite"})}), ErrorLine: -1},
			kindNonFinite, "train failed: the gradient is not finite", "weir run retry 7 --set train.optimizer.learning_rate=0.03",
		},
		{
			"a lost checkpoint",
			Facts{ErrorLine: -1, Run: failedRun(&weirv1.Step{Name: "train", Operator: "train"}, &weirv1.Failure{
				Attempt: 1, Task: task("train/1/ps/0/1", 9, &weirv1.Exit{Code: 1, LostCheckpoint: true, Permanent: true, Message: "not found"}),
			})},
			kindExit, "train failed: not found", "weir submit --from-run 7 --fresh",
		},
		{
			"a command whose node has restarted",
			Facts{Run: failedRun(&weirv1.Step{Name: "fetch", Operator: "command"}, &weirv1.Failure{Attempt: 1, Task: task("fetch/1/command/0/1", 9, &weirv1.Exit{Message: "was lost when its node restarted", WithNode: true})}), ErrorLine: -1},
			kindNode, "fetch failed: the command on b3 was lost when its node restarted", "weir run retry 7",
		},
		{
			"a command that its agent killed while it stopped",
			Facts{Run: failedRun(&weirv1.Step{Name: "fetch", Operator: "command"}, &weirv1.Failure{Attempt: 1, Task: task("fetch/1/command/0/1", 9, &weirv1.Exit{Signal: "SIGTERM", Message: "the node's agent was stopped", WithNode: true})}), ErrorLine: -1},
			kindNode, "fetch failed: the command on b3 was lost: the node's agent was stopped", "weir run retry 7",
		},
		{
			"some runs of a sweep",
			Facts{Run: failedRun(sweep, &weirv1.Failure{Attempt: 1, Message: "1 of 2 runs did not succeed"}), Failed: inner, Path: []string{"trial"}, Lines: keyError, ErrorLine: errorLine},
			kindExit, "trial failed in 1 of 2 runs, first in run 8 with rate 0.2: clean failed: KeyError: 'age'", "weir submit FILE --from-run 7",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := Explain(c.facts)
			if r.Sentence != c.summary || r.Cause.Kind != c.kind {
				t.Errorf("got %q (%s), want %q (%s)", r.Sentence, r.Cause.Kind, c.summary, c.kind)
			}
			if r.Advice[0].Command != c.firstAdvice {
				t.Errorf("the first advice is %q, want %q", r.Advice[0].Command, c.firstAdvice)
			}
			if isLog := func(a *weirv1.Advice) bool { return a.Kind == "log" && a.Line == 41 }; len(c.facts.Lines) > 0 && !slices.ContainsFunc(r.Advice, isLog) {
				t.Errorf("no advice links to line 41: %v", r.Advice)
			}
		})
	}
}

func TestActiveRunReportsProgress(t *testing.T) {
	run := &weirv1.Run{Number: 7, State: weirv1.RunState_RUN_STATE_RUNNING, Steps: []*weirv1.Step{
		{Name: "train", State: weirv1.StepState_STEP_STATE_RUNNING, StartedAt: at(0)},
		{Name: "other", State: weirv1.StepState_STEP_STATE_QUEUED, QueuedAt: at(5), Reason: "needs 2 CPU: run 3 has them"},
	}}
	r := Explain(Facts{Run: run, Progress: []*weirv1.Progress{{Step: "train", Version: 4810, TotalVersions: 10_000, Loss: 0.5}}, Now: noon.Add(481 * time.Second)})
	if r.Sentence != "train is at step 4,810 of 10,000, about 8 min 39 s left" || r.Headway[0].GetLoss() != 0.5 || len(r.Waits) != 1 {
		t.Errorf("got %v", r)
	}
	if r := Explain(Facts{Run: run, Progress: []*weirv1.Progress{{Step: "train", Version: 1, TotalVersions: 2}}, Now: noon}); r.Headway[0].Loss != nil {
		t.Errorf("a custom loop without a loss has the progress %v", r.Headway[0])
	}
	run.Steps = run.Steps[1:]
	if r := Explain(Facts{Run: run, Now: noon}); r.Sentence != "other is waiting: needs 2 CPU: run 3 has them" || r.Step != "other" || r.Advice[0].Run != 3 {
		t.Errorf("got %v", r)
	}
}

func TestInspectionReportsItsOwnProgress(t *testing.T) {
	run := &weirv1.Run{
		State: weirv1.RunState_RUN_STATE_RUNNING, Steps: []*weirv1.Step{{Name: "train", State: weirv1.StepState_STEP_STATE_RUNNING, StartedAt: at(0)}},
		Fork: &weirv1.Fork{Step: "train", At: 5099, Inspects: true, Checkpoint: &weirv1.Checkpoint{Version: 5000}},
	}
	for version, want := range map[uint64]string{
		0:    "train has replayed 0 of 100 steps",
		5025: "train has replayed 25 of 100 steps, about 30 s left",
		5100: "train has replayed 100 of 100 steps",
	} {
		progress := []*weirv1.Progress{{Step: "train", Version: version, TotalVersions: 1_000_000}}
		if r := Explain(Facts{Run: run, Progress: progress, Now: noon.Add(10 * time.Second)}); r.Sentence != want {
			t.Errorf("at step %d: got %q, want %q", version, r.Sentence, want)
		}
	}
}

func TestSuccessfulRunIsComparedWithEarlierRun(t *testing.T) {
	run := &weirv1.Run{Number: 7, State: weirv1.RunState_RUN_STATE_SUCCEEDED, Steps: []*weirv1.Step{{Name: "evaluate", Outputs: map[string]string{"log_loss": "0.25"}}}}
	facts := Facts{
		Run: run, Earlier: &weirv1.RunSummary{Number: 4, Metrics: map[string]float64{"evaluate.log_loss": 0.5}}, Comparable: true,
		Models: []*weirv1.MadeModel{{Model: "digits", Version: 3, Deployments: []string{"web"}}},
	}
	if r := Explain(facts); r.Sentence != "Succeeded with log loss 0.25, better than run 4 (0.5); registered digits@3, deployed as web" || r.ComparedWith != 4 {
		t.Errorf("got %v", r)
	}
	facts.Comparable = false
	if r := Explain(facts); r.Outcome.EarlierRun != 0 || strings.Contains(r.Sentence, "run 4") {
		t.Errorf("runs with different test sets were compared: %v", r)
	}
}

// An error location may be in a library or in code passed as a string, which the user cannot fix.
func TestAdviceNamesOnlyUserFiles(t *testing.T) {
	for location, want := range map[string]string{
		"train.py:12": "train.py", "<string>:1": "the workflow", "/usr/lib/python3/site-packages/torch/nn.py:7": "the workflow", "": "the workflow",
	} {
		run := failedRun(&weirv1.Step{Name: "train"}, &weirv1.Failure{Step: "train", Message: "no luck"})
		advice := Explain(Facts{Run: run, ErrorLine: -1, Location: location}).Advice
		if got := advice[0].Text; got != "Fix "+want+" and resubmit" {
			t.Errorf("%s: %s", location, got)
		}
	}
}
