package workflow

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// startRun compiles a workflow with the given steps and starts a run of it.
func startRun(t interface {
	Helper()
	Fatal(...any)
}, steps string,
) *weirv1.Run {
	t.Helper()
	w, err := Compile("spec.yaml", "apiVersion: weir/v1\nkind: Workflow\nname: x\ninputs: {least: {type: number, default: 0.95}}\nsteps:\n"+steps, Options{})
	if err != nil {
		t.Fatal(err)
	}
	run := &weirv1.Run{Id: "r", State: weirv1.RunState_RUN_STATE_PENDING, Steps: w.Steps(), Inputs: w.Values()}
	Proceed(run, epoch)
	return run
}

// states formats the states of a run and its steps, as in "running: a succeeded, b queued".
func states(run *weirv1.Run) string {
	steps := make([]string, len(run.Steps))
	for i, step := range run.Steps {
		steps[i] = step.Name + " " + stateName(step.State)
	}
	return runStateName(run.State) + ": " + strings.Join(steps, ", ")
}

func TestAdvance(t *testing.T) {
	const steps = `
  a: {operator: command, with: {command: [make]}}
  b: {operator: command, when: steps.a.accuracy >= inputs.least, with: {command: [use, "${steps.a.model}"]}}
  c: {operator: command, after: [b], with: {command: [tell]}}
  d: {operator: command, with: {command: [other]}}
`
	succeed := func(name string, outputs map[string]string) func(*weirv1.Run) error {
		return func(run *weirv1.Run) error { return SucceedStep(run, name, outputs, epoch) }
	}
	good := map[string]string{"accuracy": "0.97", "model": `"m1"`}
	for _, test := range []struct {
		name   string
		events []func(*weirv1.Run) error
		want   string
		step   string
		reason string
	}{
		{"steps without dependencies are queued immediately", nil, "running: a queued, b waiting, c waiting, d queued", "a", ""},
		{
			"a step is queued when its condition is true",
			[]func(*weirv1.Run) error{succeed("a", good)},
			"running: a succeeded, b queued, c waiting, d queued", "b", "",
		},
		{
			"a false condition skips the dependents, and the run succeeds",
			[]func(*weirv1.Run) error{succeed("a", map[string]string{"accuracy": "0.91"}), succeed("d", nil)},
			"succeeded: a succeeded, b skipped, c skipped, d succeeded", "b", "accuracy 0.91 >= least 0.95 is false",
		},
		{
			"a missing output fails the step that needs it",
			[]func(*weirv1.Run) error{succeed("a", map[string]string{"accuracy": "1"})},
			"failed: a succeeded, b failed, c cancelled, d cancelled", "b", `step a has no output "model"; it has accuracy`,
		},
		{
			"a condition over a value of another type fails",
			[]func(*weirv1.Run) error{succeed("a", map[string]string{"accuracy": `"high"`, "model": "1"})},
			"failed: a succeeded, b failed, c cancelled, d cancelled", "b",
			`condition "steps.a.accuracy >= inputs.least": invalid operation: string >= number`,
		},
		{
			"a failed step cancels the others",
			[]func(*weirv1.Run) error{
				func(run *weirv1.Run) error { return StartStep(run, "d", epoch) },
				func(run *weirv1.Run) error {
					return FailStep(run, "a", &weirv1.Failure{Step: "a", Message: "exit code 1"}, epoch)
				},
			},
			"failed: a failed, b cancelled, c cancelled, d cancelled", "d", "step a failed",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			run := startRun(t, steps)
			for _, event := range test.events {
				if err := event(run); err != nil {
					t.Fatal(err)
				}
				Proceed(run, epoch)
			}
			if got := states(run); got != test.want {
				t.Errorf("got  %s\nwant %s", got, test.want)
			}
			if step, err := findStep(run, test.step); err != nil || step.Reason != test.reason {
				t.Errorf("reason of %s is %q, want %q", test.step, step.GetReason(), test.reason)
			}
		})
	}
}

func TestReferencesAreResolvedWhenTheStepIsQueued(t *testing.T) {
	for _, test := range []struct{ setting, want string }{
		{`command: [echo, "${steps.a.number}"]`, `{"command":["echo","12345678901234567890"]}`},
		{`command: [echo, "<${steps.a.text}> of ${steps.a.list}"]`, `{"command":["echo","<x & \"y\"> of [1,2]"]}`},
		{`command: [echo, "$${HOME} ${inputs.least}"]`, `{"command":["echo","${HOME} 0.95"]}`},
		{`command: [echo, "$${steps.a.text} ${steps.a.odd}"]`, `{"command":["echo","${steps.a.text} ${steps.a.text} $${"]}`},
		{`command: [echo], environment: {N: "${steps.a.number}"}`, `{"command":["echo"],"environment":{"N":"12345678901234567890"}}`},
		{`command: [echo, "${steps.a.list}"]`, `command[1] must be a string, got a list`},
	} {
		run := startRun(t, "  a: {operator: command, with: {command: [ls]}}\n  b: {operator: command, after: [a], with: {"+test.setting+"}}\n")
		outputs := map[string]string{"number": "12345678901234567890", "text": `"x & \"y\""`, "list": "[1, 2]", "odd": `"${steps.a.text} $${"`}
		if err := SucceedStep(run, "a", outputs, epoch); err != nil {
			t.Fatal(err)
		}
		Proceed(run, epoch)
		got := run.Steps[1].Config
		if run.Steps[1].State == weirv1.StepState_STEP_STATE_FAILED {
			got = run.Steps[1].Reason
		}
		if got != test.want {
			t.Errorf("%s\ngot  %s\nwant %s", test.setting, got, test.want)
		}
	}
}

// A step must not be queued with settings that its operator cannot use.
func TestOutputsOfCommandsAreChecked(t *testing.T) {
	for _, test := range []struct{ setting, output, want string }{
		{"epochs", `5`, ""},
		{"epochs", `0`, "epochs must be from 1 to 1048576, got 0"},
		{"epochs", `"many"`, `epochs must be an integer, got "many"`},
		{"epochs", `null`, "epochs must be an integer, got nothing"},
		{"epochs", `5 6`, "${steps.pick.it} is not JSON: more than one value"},
		{"model", `{"layers": [{"type": "dense", "units": 8, "activation": "tanh"}], "loss": "cross_entropy"}`, ""},
		{"model", `{"layers": [{"type": "dense", "units": 0}]}`, "model.layers[0].units must be from 1 to 1048576, got 0"},
		{"model", `[1]`, "model must be a mapping with layers, image, factors, pairs, loss, class, command, arguments, code, group, got a list"},
	} {
		w, err := Compile("spec.yaml", `
apiVersion: weir/v1
kind: Workflow
name: x
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  pick: {operator: command, with: {command: [pick]}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}, `+test.setting+`: "${steps.pick.it}"}}
`, Options{})
		if err != nil {
			t.Fatal(err)
		}
		run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_PENDING, Steps: w.Steps(), Inputs: w.Values()}
		Proceed(run, epoch)
		for name, outputs := range map[string]map[string]string{"split": {"train": `{"files": []}`}, "pick": {"it": test.output}} {
			if err := SucceedStep(run, name, outputs, epoch); err != nil {
				t.Fatal(err)
			}
		}
		Proceed(run, epoch)
		train, err := findStep(run, "train")
		if err != nil {
			t.Fatal(err)
		}
		if queued := train.State == weirv1.StepState_STEP_STATE_QUEUED; queued != (test.want == "") || train.Reason != test.want {
			t.Errorf("%s %s: %s, %s\nwant %s", test.setting, test.output, stateName(train.State), train.Reason, test.want)
		}
	}
}

// TestEveryRunEnds applies random events to random workflows. Only legal transitions may occur, final states must not
// change, Proceed must be idempotent, and the run must end.
func TestEveryRunEnds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		run := startRun(t, drawSteps(t))
		now := epoch
		for events := 0; !RunEnded(run.State); events++ {
			if events > 200 {
				t.Fatalf("the run has not ended after %d events: %s", events, states(run))
			}
			now = now.Add(time.Second)
			before := proto.CloneOf(run)
			applyRandomEvent(t, run, now)
			Proceed(run, now)
			checkChange(t, before, run)
			replayed := proto.CloneOf(run)
			Proceed(replayed, now.Add(time.Hour))
			if !proto.Equal(run, replayed) {
				t.Fatalf("a second Proceed changed %s to %s", states(run), states(replayed))
			}
		}
		checkEnd(t, run)
	})
}

// drawSteps returns up to 8 steps, each of which may reference any earlier one.
func drawSteps(t *rapid.T) string {
	var text strings.Builder
	for i := range rapid.IntRange(1, 8).Draw(t, "steps") {
		needs := []string{"ls"}
		when := "true"
		for j := range i {
			switch rapid.IntRange(0, 5).Draw(t, "need") {
			case 0:
				needs = append(needs, fmt.Sprintf(`"${steps.s%d.x}"`, j))
			case 1:
				when = fmt.Sprintf("steps.s%d.x > 3", j)
			}
		}
		fmt.Fprintf(&text, "  s%d: {operator: command, when: %q, retries: %d, with: {command: [%s]}}\n",
			i, when, rapid.IntRange(0, 2).Draw(t, "retries"), strings.Join(needs, ", "))
	}
	return text.String()
}

// applyRandomEvent cancels the run, or starts, fails or completes one of its active steps.
func applyRandomEvent(t *rapid.T, run *weirv1.Run, now time.Time) {
	var active []string
	for _, step := range run.Steps {
		if step.State == weirv1.StepState_STEP_STATE_QUEUED || step.State == weirv1.StepState_STEP_STATE_RUNNING {
			active = append(active, step.Name)
		}
	}
	if len(active) == 0 {
		t.Fatalf("the run is stuck: %s", states(run))
	}
	name := rapid.SampledFrom(active).Draw(t, "step")
	var err error
	switch rapid.IntRange(0, 20).Draw(t, "event") {
	case 0:
		err = Cancel(run, now)
	case 1, 2:
		permanent := rapid.Bool().Draw(t, "permanent")
		err = FailStep(run, name, &weirv1.Failure{Step: name, Task: &weirv1.Task{Exit: &weirv1.Exit{Permanent: permanent}}}, now)
	case 3, 4, 5, 6, 7:
		_ = StartStep(run, name, now) // This fails if the step is already running.
	default:
		err = SucceedStep(run, name, map[string]string{"x": fmt.Sprint(rapid.IntRange(0, 9).Draw(t, "x"))}, now)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func checkChange(t *rapid.T, before, after *weirv1.Run) {
	for i, step := range after.Steps {
		old := before.Steps[i]
		if StepEnded(old.State) && !proto.Equal(old, step) {
			t.Fatalf("%s had ended as %v and became %v", step.Name, old, step)
		}
		if !reachable(old.State, step.State) {
			t.Fatalf("%s went from %s to %s", step.Name, stateName(old.State), stateName(step.State))
		}
		for _, name := range step.Needs {
			dep, err := findStep(after, name)
			if err != nil {
				t.Fatal(err)
			}
			started := step.State == weirv1.StepState_STEP_STATE_QUEUED || step.State == weirv1.StepState_STEP_STATE_RUNNING
			if started && dep.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
				t.Fatalf("%s is %s before %s has succeeded", step.Name, stateName(step.State), name)
			}
		}
		if strings.Contains(step.Config, "${") && step.State == weirv1.StepState_STEP_STATE_QUEUED {
			t.Fatalf("%s is queued with %s", step.Name, step.Config)
		}
	}
}

// reachable reports whether at most two legal transitions lead to a state. One event and Advance can cause two.
func reachable(from, to weirv1.StepState) bool {
	if from == to || slices.Contains(stepTransitions[from], to) {
		return true
	}
	return slices.ContainsFunc(stepTransitions[from], func(via weirv1.StepState) bool { return slices.Contains(stepTransitions[via], to) })
}

func checkEnd(t *rapid.T, run *weirv1.Run) {
	hasFailure := false
	for _, step := range run.Steps {
		if !StepEnded(step.State) || step.EndedAt == nil {
			t.Fatalf("the run ended before %s: %s", step.Name, states(run))
		}
		hasFailure = hasFailure || step.State == weirv1.StepState_STEP_STATE_FAILED || step.State == weirv1.StepState_STEP_STATE_CANCELLED
	}
	if succeeded := run.State == weirv1.RunState_RUN_STATE_SUCCEEDED; succeeded == hasFailure || run.EndedAt == nil {
		t.Fatalf("wrong final state: %s", states(run))
	}
}

// TestHandlersRunAfterFailures applies random events to random workflows with failure handlers and "on_failure:
// continue". Every run must end, and every step with "when: always" must run.
func TestHandlersRunAfterFailures(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var text strings.Builder
		for i := range rapid.IntRange(1, 8).Draw(t, "steps") {
			var after []string
			for j := range i {
				if rapid.IntRange(0, 3).Draw(t, "after") == 0 {
					after = append(after, fmt.Sprint("s", j))
				}
			}
			when := rapid.SampledFrom([]string{"true", "true", "true", "always", "failed", "false"}).Draw(t, "when")
			fmt.Fprintf(&text, "  s%d: {operator: command, when: %q, after: [%s], with: {command: [x]}}\n", i, when, strings.Join(after, ", "))
		}
		run := startRun(t, text.String())
		run.GoesOn = rapid.Bool().Draw(t, "goes on")
		cancelled := false
		for events := 0; !RunEnded(run.State); events++ {
			active := slices.DeleteFunc(slices.Clone(run.Steps), func(s *weirv1.Step) bool { return s.State != weirv1.StepState_STEP_STATE_QUEUED })
			if events > 50 || len(active) == 0 {
				t.Fatalf("the run does not end: %s", states(run))
			}
			step := active[rapid.IntRange(0, len(active)-1).Draw(t, "step")]
			var err error
			switch event := rapid.IntRange(0, 9).Draw(t, "event"); {
			case event == 0 && !cancelled:
				cancelled = true
				err = Cancel(run, epoch)
			case event < 4:
				err = FailStep(run, step.Name, &weirv1.Failure{Step: step.Name}, epoch)
			default:
				err = SucceedStep(run, step.Name, nil, epoch)
			}
			if err != nil {
				t.Fatal(err)
			}
			Proceed(run, epoch)
		}
		failed := false
		for _, step := range run.Steps {
			failed = failed || step.State == weirv1.StepState_STEP_STATE_FAILED
			if step.When == "always" && step.State != weirv1.StepState_STEP_STATE_SUCCEEDED && step.State != weirv1.StepState_STEP_STATE_FAILED {
				t.Fatalf("%s has 'when: always' but did not run: %s", step.Name, states(run))
			}
		}
		want := weirv1.RunState_RUN_STATE_SUCCEEDED
		if failed {
			want = weirv1.RunState_RUN_STATE_FAILED
		}
		if cancelled {
			want = weirv1.RunState_RUN_STATE_CANCELLED
		}
		if run.State != want {
			t.Fatalf("wrong final state: %s", states(run))
		}
	})
}
