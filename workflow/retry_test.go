package workflow

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

func TestRetry(t *testing.T) {
	const steps = `
  a: {operator: command, with: {command: [make]}}
  b: {operator: command, retries: 1, with: {command: [use, "${steps.a.model}"]}}
  c: {operator: command, after: [b], with: {command: [tell]}}
  d: {operator: command, with: {command: [other]}}
`
	succeed := func(t *testing.T, run *weirv1.Run, name string) {
		t.Helper()
		if err := SucceedStep(run, name, map[string]string{"model": `"m1"`}, epoch); err != nil {
			t.Fatal(err)
		}
		Proceed(run, epoch)
	}
	failed := func(t *testing.T, run *weirv1.Run) {
		succeed(t, run, "a")
		succeed(t, run, "d")
		for range 2 {
			if err := FailStep(run, "b", &weirv1.Failure{Step: "b", Message: "no luck"}, epoch); err != nil {
				t.Fatal(err)
			}
		}
		Proceed(run, epoch)
	}
	succeeded := func(t *testing.T, run *weirv1.Run) {
		for _, name := range []string{"a", "b", "c", "d"} {
			succeed(t, run, name)
		}
	}
	for _, test := range []struct {
		name  string
		setup func(*testing.T, *weirv1.Run)
		step  string
		want  string // or the error
	}{
		{"failed and cancelled steps", failed, "", "running: a succeeded, b queued, c waiting, d succeeded"},
		{"a step that succeeded, with its dependents", failed, "a", "running: a queued, b waiting, c waiting, d succeeded"},
		{"a step that is independent of the failed one", failed, "d", "running: a succeeded, b queued, c waiting, d queued"},
		{"a cancelled run", func(t *testing.T, run *weirv1.Run) {
			succeed(t, run, "a")
			if err := Cancel(run, epoch); err != nil {
				t.Fatal(err)
			}
		}, "", "running: a succeeded, b queued, c waiting, d queued"},
		{"an active run", func(*testing.T, *weirv1.Run) {}, "", "run 7 is running: only a finished run can be retried"},
		{"an unknown step", failed, "x", `run r has no step "x"`},
		{"a run that succeeded", succeeded, "", "run 7 succeeded; specify the step to retry from"},
		{"a step of a run that succeeded", succeeded, "a", "running: a queued, b waiting, c waiting, d succeeded"},
	} {
		t.Run(test.name, func(t *testing.T) {
			run := startRun(t, steps)
			run.Number = 7
			submitted := proto.CloneOf(startRun(t, steps)).Steps
			for _, step := range submitted {
				step.State, step.Attempt = weirv1.StepState_STEP_STATE_WAITING, 0
			}
			test.setup(t, run)
			before := proto.CloneOf(run)
			if err := Retry(run, submitted, test.step); err != nil {
				if err.Error() != test.want || !proto.Equal(run, before) {
					t.Errorf("got %v, want %s", err, test.want)
				}
				return
			}
			Proceed(run, epoch)
			if got := states(run); got != test.want || run.Failure != nil || run.EndedAt != nil {
				t.Errorf("got  %s, failure %v\nwant %s", got, run.Failure, test.want)
			}
		})
	}
}

// A retried step must get all its attempts again, with new attempt numbers.
func TestRetryContinuesAttemptNumbers(t *testing.T) {
	const steps = "  a: {operator: command, retries: 2, with: {command: [make]}}\n"
	run := startRun(t, steps)
	run.Steps[0].Checkpoint = &weirv1.Checkpoint{Version: 50}
	for want := uint32(3); want <= 9; want += 3 {
		for run.State == weirv1.RunState_RUN_STATE_RUNNING {
			if err := FailStep(run, "a", &weirv1.Failure{Message: "no luck"}, epoch); err != nil {
				t.Fatal(err)
			}
			Proceed(run, epoch)
		}
		if got := run.Steps[0].Attempt; got != want {
			t.Errorf("failed in attempt %d, want %d", got, want)
		}
		w, err := Compile("spec.yaml", "apiVersion: weir/v1\nkind: Workflow\nname: x\nsteps:\n"+steps, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := Retry(run, w.Steps(), ""); err != nil {
			t.Fatal(err)
		}
		Proceed(run, epoch)
		if got := run.Steps[0].Attempt; got != want+1 {
			t.Errorf("attempt %d follows attempt %d", got, want)
		}
	}
	if run.Steps[0].Checkpoint.GetVersion() != 50 {
		t.Error("the step has lost its checkpoint")
	}
}

// A failed loop keeps its child runs when it is retried, unless the user names the step.
func TestRetriedLoopKeepsItsRuns(t *testing.T) {
	const steps = "  a: {each: [1, 2], steps: {inner: {operator: command, with: {command: [make]}}}}\n"
	for name, want := range map[string]int{"": 2, "a": 0} {
		run, submitted := startRun(t, steps), startRun(t, steps).Steps
		submitted[0].Children.List = nil
		run.Steps[0].Children.List = []*weirv1.Child{{RunId: "R1"}, {RunId: "R2"}}
		if err := FailStep(run, "a", &weirv1.Failure{Message: "no luck"}, epoch); err != nil {
			t.Fatal(err)
		}
		Proceed(run, epoch)
		if err := Retry(run, nil, name); err == nil {
			t.Error("Retry accepts a step that was not submitted")
		}
		if err := Retry(run, submitted, name); err != nil {
			t.Fatal(err)
		}
		if got := len(run.Steps[0].Children.List); got != want {
			t.Errorf("after a retry from %q, the loop has %d runs, want %d", name, got, want)
		}
	}
}

// A run that is based on an earlier one with other inputs repeats only the affected steps.
func TestOnlyAffectedStepsRerun(t *testing.T) {
	const spec = `apiVersion: weir/v1
kind: Workflow
name: x
inputs: {rate: {type: number, default: 0.1}, least: {type: number, default: 1}, folder: {type: string, default: a}}
steps:
  a: {operator: command, with: {command: [make]}}
  b: {operator: command, with: {command: [use, "${steps.a.x}", "${inputs.rate}"]}}
  c: {operator: command, when: steps.a.x >= inputs.least, with: {command: [tell]}}
  d: {operator: command, with: {command: [tell, "${steps.b.x}"]}}
  e: {each: [1, 2], steps: {inner: {operator: command, with: {command: [tell, "${inputs.folder}"]}}}}
`
	compile := func(inputs map[string]string) *Workflow {
		w, err := Compile("spec.yaml", spec, Options{Inputs: inputs})
		if err != nil {
			t.Fatal(err)
		}
		return w
	}
	for input, want := range map[string]string{
		"rate":   "pending: a succeeded, b waiting, c succeeded, d waiting, e succeeded",
		"least":  "pending: a succeeded, b succeeded, c waiting, d succeeded, e succeeded",
		"folder": "pending: a succeeded, b succeeded, c succeeded, d succeeded, e waiting",
	} {
		from := &weirv1.Run{Number: 4}
		compile(nil).Fill(from)
		for _, step := range from.Steps {
			step.State = weirv1.StepState_STEP_STATE_SUCCEEDED
		}
		value := "0.5"
		if input == "folder" {
			value = `"b"`
		}
		after := compile(map[string]string{input: value})
		run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_PENDING}
		after.Fill(run)
		TakeOver(run, from, Changed(compile(nil), after, nil, nil))
		if got := states(run); got != want {
			t.Errorf("another %s:\n%s\nwant\n%s", input, got, want)
		}
	}
}

// A step also depends on the seed, the content of files, and the bodies of its child runs.
func TestChangedCoversSeedFilesAndBodies(t *testing.T) {
	const spec = `apiVersion: weir/v1
kind: Workflow
name: x
seed: 1
inputs: {raw: {type: file, default: /data/a.csv}, rest: {type: file, default: /data/b.csv}}
steps:
  reads: {operator: transform, with: {data: "${inputs.raw}", where: x > 1}}
  shell: {operator: command, with: {command: [sh, -c, "wc -l < ${inputs.raw}"]}}
  other: {operator: command, with: {command: [make]}}
  loop: {each: [1, 2], steps: {inner: {operator: command, with: {command: [tell, "${each}"]}}}}
  file: {operator: ./inner.yaml, with: {from: "${inputs.raw}"}}
  apart: {operator: ./inner.yaml, with: {from: "${inputs.rest}"}}
`
	const inner = `apiVersion: weir/v1
kind: Workflow
name: inner
inputs: {from: {type: file}}
steps:
  a: {operator: command, with: {command: [tell, "${inputs.from}"]}}
`
	type source struct{ spec, inner, content string }
	original := source{spec, inner, "1"}
	compile := func(s source) (*Workflow, []*weirv1.InputFile) {
		w, err := Compile("spec.yaml", s.spec, Options{Workflows: map[string]string{"inner.yaml": s.inner}})
		if err != nil {
			t.Fatal(err)
		}
		return w, []*weirv1.InputFile{{Path: "/data/a.csv", Sha256: s.content}, {Path: "/data/b.csv", Sha256: "1"}}
	}
	for change, c := range map[string]struct {
		changed source
		want    string
	}{
		"nothing":           {original, ""},
		"a comment":         {source{spec + "# more\n", inner, "1"}, ""},
		"the file":          {source{spec, inner, "2"}, "reads shell file"},
		"the seed":          {source{edit.First(spec, "seed: 1", "seed: 2"), inner, "1"}, "reads shell other loop file apart"},
		"a step of a loop":  {source{edit.First(spec, `[tell, "${each}"]`, `[say, "${each}"]`), inner, "1"}, "loop"},
		"the file of steps": {source{spec, edit.First(inner, "tell", "say"), "1"}, "loop file apart"},
	} {
		before, oldFiles := compile(original)
		after, newFiles := compile(c.changed)
		changed := Changed(before, after, oldFiles, newFiles)
		want := strings.Fields(c.want)
		slices.Sort(changed)
		slices.Sort(want)
		if !slices.Equal(changed, want) {
			t.Errorf("another version of %s changes %v, want %v", change, changed, want)
		}
	}
}

func TestChangedCodeIsPerDirectory(t *testing.T) {
	const spec = `apiVersion: weir/v1
kind: Workflow
name: x
steps:
  here: {operator: command, with: {command: [make]}}
  lib: {operator: command, with: {command: [make], code: lib}}
  none: {operator: command, with: {command: [make], code: none}}
  loop: {each: [1, 2], steps: {inner: {operator: command, with: {command: [make], code: lib}}}}
  file: {operator: ./inner.yaml}
`
	const inner = `apiVersion: weir/v1
kind: Workflow
name: inner
steps: {a: {operator: command, with: {command: [make], code: lib}}}
`
	workflows := map[string]string{"inner.yaml": inner}
	compiled, err := Compile("spec.yaml", spec, Options{Workflows: workflows})
	if err != nil {
		t.Fatal(err)
	}
	run := func(rootDigest, libDigest string) *weirv1.Run {
		return &weirv1.Run{Spec: spec, Workflows: workflows, Steps: compiled.Steps(), OwnFolders: true, Code: []*weirv1.CodeFolder{
			{Name: "", Content: &weirv1.Content{Digest: rootDigest}}, {Name: "lib", Content: &weirv1.Content{Digest: libDigest}},
		}}
	}
	for _, c := range []struct {
		rootDigest, libDigest string
		want                  []string
	}{
		{"1", "1", nil},
		{"2", "1", []string{"here"}},
		{"1", "2", []string{"lib", "loop", "file"}},
	} {
		if got := ChangedCode(run(c.rootDigest, c.libDigest), run("1", "1")); !slices.Equal(got, c.want) {
			t.Errorf("with other files (%s, %s) %v change, want %v", c.rootDigest, c.libDigest, got, c.want)
		}
	}
}
