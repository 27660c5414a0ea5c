package workflow

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// simulator executes a workflow in process. Commands complete immediately with the result of work, and child runs are
// executed recursively.
type simulator struct {
	t *testing.T
	// execute returns the outputs of a command as JSON by name, or its failure.
	execute func(run *weirv1.Run, command []string) (map[string]string, error)
	runs    []*weirv1.Run
	// order chooses one of the open slots of a step. If it is nil, the first is used.
	order func(slots []int) int
	// format is the log format of the runs.
	format uint32
	// current holds all settings of the command that execute is called for.
	current CommandConfig
}

// run executes a workflow, with the files that it references, to completion.
func (sim *simulator) run(spec string, files map[string]string) *weirv1.Run {
	sim.t.Helper()
	run, err := sim.submit("apiVersion: weir/v1\nkind: Workflow\nname: x\n"+spec, Options{Workflows: files})
	if err != nil {
		sim.t.Fatal(err)
	}
	return run
}

// submit executes a complete spec, unless it is invalid.
func (sim *simulator) submit(spec string, o Options) (*weirv1.Run, error) {
	sim.t.Helper()
	w, err := Compile("spec.yaml", spec, o)
	if err != nil {
		return nil, err
	}
	run := &weirv1.Run{Id: "r1", Number: 1, State: weirv1.RunState_RUN_STATE_PENDING, Packs: true, Spec: spec, LogFormat: sim.format}
	w.Fill(run)
	sim.runs = []*weirv1.Run{run}
	sim.finish(run, run)
	return run, nil
}

func (sim *simulator) finish(run, origin *weirv1.Run) {
	sim.t.Helper()
	for Proceed(run, epoch); !RunEnded(run.State); Proceed(run, epoch) {
		progressed := false
		for _, step := range run.Steps {
			if step.State == weirv1.StepState_STEP_STATE_QUEUED {
				progressed = true
				sim.step(run, origin, step)
				break
			}
		}
		if !progressed {
			sim.t.Fatalf("the run is stuck: %s", states(run))
		}
	}
}

func (sim *simulator) step(run, origin *weirv1.Run, step *weirv1.Step) {
	sim.t.Helper()
	if step.Children == nil {
		var config CommandConfig
		if err := json.Unmarshal([]byte(step.Config), &config); err != nil {
			sim.t.Fatal(err)
		}
		sim.current = config
		outputs, err := sim.execute(run, config.Command)
		if err == nil {
			err = SucceedStep(run, step.Name, outputs, epoch)
		} else {
			err = FailStep(run, step.Name, &weirv1.Failure{Step: step.Name, Message: err.Error()}, epoch)
		}
		if err != nil {
			sim.t.Fatal(err)
		}
		return
	}
	var open []int
	for i, slot := range step.Children.List {
		if slot.State == weirv1.RunState_RUN_STATE_PENDING {
			open = append(open, i)
		}
	}
	index := open[0]
	if sim.order != nil {
		index = sim.order(open)
	}
	slot := step.Children.List[index]
	child, err := NewChild(run, step, index)
	var w *Workflow
	if err == nil {
		w, err = CompileRun(child, origin, nil)
	}
	if err != nil {
		slot.State, slot.Reason = weirv1.RunState_RUN_STATE_FAILED, err.Error()
		return
	}
	w.Fill(child)
	child.Packs = run.Packs
	sim.runs = append(sim.runs, child)
	child.Id, child.Number = fmt.Sprint("r", len(sim.runs)), uint64(len(sim.runs))
	slot.RunId, slot.Number = child.Id, child.Number
	sim.finish(child, origin)
	Report(step, slot, child)
}

// echo returns its arguments as the output "said", and also as "value" if they are valid JSON. The command "fail"
// fails.
func echo(_ *weirv1.Run, command []string) (map[string]string, error) {
	text := strings.Join(command[1:], " ")
	if command[0] == "fail" {
		return nil, errors.New(text)
	}
	outputs := map[string]string{"said": syntax.EncodeJSON(text)}
	if _, err := syntax.DecodeJSON(text); err == nil {
		outputs["value"] = text
	}
	return outputs, nil
}

// lastEcho returns the arguments of the last command of a run.
func lastEcho(run *weirv1.Run) string {
	last := run.Steps[len(run.Steps)-1]
	text, _ := syntax.DecodeJSON(last.Outputs["said"])
	return fmt.Sprint(text)
}

const childFile = `apiVersion: weir/v1
kind: Workflow
name: child
inputs: {who: {type: string, default: world}, n: {type: integer, default: 1}}
steps:
  hello: {operator: command, with: {command: [echo, "hello ${inputs.who} ${inputs.n}"]}}
  second: {operator: command, when: inputs.n > 1, with: {command: [echo, "${steps.hello.said}"]}}
outputs: {greeting: "${steps.hello.said}", again: "${steps.second.said}"}
`

func TestChildRuns(t *testing.T) {
	for _, test := range []struct{ name, spec, want string }{
		{"a loop over an operator gives lists in the order of each", `
steps:
  a: {operator: command, each: [3, 1, 2], with: {command: [echo, "${each}"]}}
  z: {operator: command, with: {command: [echo, "=${steps.a.value}"]}}`, "=[3,1,2]"},
		{"a list as a whole argument", `
steps:
  a: {operator: command, each: [3, 1], with: {command: [echo, "${each}"]}}
  z: {operator: command, with: {command: [echo, "${steps.a.value}"]}}`, "[3,1] "},
		{"a command's output as a whole argument", `
steps:
  a: {operator: command, with: {command: [echo, '[{"x": 3}, 1]']}}
  z: {operator: command, with: {command: [echo, "${steps.a.value}"]}}`, `[{"x":3},1]`},
		{"all combinations, the last name changing fastest", `
steps:
  a: {operator: command, each: {x: [a, b], n: 1..3}, with: {command: [echo, "${each.x}${each.n}"]}}
  z: {operator: command, with: {command: [echo, "=${steps.a.said}"]}}`, `=["a1","a2","a3","b1","b2","b3"]`},
		{"the best run of an inline workflow, with its loop value", `
steps:
  a: {operator: command, with: {command: [echo, "7"]}}
  t:
    each: {n: [1, 5, 3]}
    best: highest score.value
    steps:
      score: {operator: command, with: {command: [echo, "${each.n}${steps.a.value}"]}}
      tell: {operator: command, when: steps.score.value > 30 and each.n < 9, with: {command: [echo, "${steps.score.value} of ${steps.a.value}"]}}
  z: {operator: command, with: {command: [echo, "${steps.t.best.tell.said}; ${steps.t.best.each.n}; ${steps.t.tell.said}"]}}`, `57 of 7; 5; [null,"57 of 7","37 of 7"]`},
		{"a condition that reads fields of a list's item twice", `
steps:
  t:
    each: [{n: 1}, {n: 2}, {n: 3}]
    steps:
      tell: {operator: command, when: each.n == 1 or each.n == 3, with: {command: [echo, hi]}}
  z: {operator: command, with: {command: [echo, "=${steps.t.tell.said}"]}}`, `=["hi",null,"hi"]`},
		{"the lowest score, and the first in a tie", `
steps:
  t: {operator: command, each: {n: [4, 2, 9, 2], m: [x]}, best: lowest value, with: {command: [echo, "${each.n}"]}}
  z: {operator: command, with: {command: [echo, "${steps.t.best.value} ${steps.t.best.each.m}"]}}`, "2 x"},
		{"a workflow in another file", `
steps:
  a: {operator: ./child.yaml, with: {who: you}}
  z: {operator: command, with: {command: [echo, "${steps.a.greeting}!"]}}`, "hello you 1!"},
		{"a step that reads an output of a skipped step is skipped", `
steps:
  a: {operator: ./child.yaml}
  b: {operator: command, with: {command: [echo, "${steps.a.again}"]}}
  z: {operator: command, after: [a, b], with: {command: [echo, on]}}`, "on"},
		{"a loop over a file with values of other steps", `
steps:
  list: {operator: command, with: {command: [echo, "[2, 3]"]}}
  a: {operator: ./child.yaml, each: {n: "${steps.list.value}"}, with: {who: "no. ${each.n}", n: "${each.n}"}}
  z: {operator: command, with: {command: [echo, "=${steps.a.again}"]}}`, `=["hello no. 2 2","hello no. 3 3"]`},
		{"nested loops capture outer values", `
inputs: {base: {type: integer, default: 10}}
steps:
  first: {operator: command, with: {command: [echo, "5"]}}
  outer:
    each: {a: [1, 2]}
    steps:
      inner:
        each: {b: [3, 4]}
        best: highest sum.value
        steps:
          sum: {operator: command, with: {command: [echo, "${each.a}${each.b}${steps.first.value}${inputs.base}"]}}
  z: {operator: command, with: {command: [echo, "=${steps.outer.inner.best.sum.value}"]}}`, `=[14510,24510]`},
		{"best ignores failed runs", `
steps:
  t:
    each: {how: [echo, fail, echo], n: [1]}
    best: highest go.value
    steps: {go: {operator: command, with: {command: ["${each.how}", "${each.n}"]}}}
  z: {operator: command, with: {command: [echo, "${steps.t.best.go.value} ${steps.t.go.value}"]}}`, "1 [1,null,1]"},
		{"a list of mappings", `
steps:
  t: {operator: command, each: [{a: 1, b: x}, {a: 3, b: y, c: z}], best: highest value, with: {command: [echo, "${each.a}"]}}
  u: {operator: command, each: [{a: 1, b: x}, {a: 3, b: y}], with: {command: [echo, "${each.b}${each.a}"]}}
  z: {operator: command, with: {command: [echo, "${steps.t.best.each.b} ${steps.u.said}"]}}`, `y ["x1","y3"]`},
		{"a list of mappings from a step", `
steps:
  list: {operator: command, with: {command: [echo, '[{"a": 1, "b": 2}, {"a": 3, "b": 4}]']}}
  t: {each: "${steps.list.value}", steps: {go: {operator: command, with: {command: [echo, "${each.a}${each.b}"]}}}}
  z: {operator: command, with: {command: [echo, "=${steps.t.go.value}"]}}`, "=[12,34]"},
		{"a search takes random combinations", `
steps:
  t: {operator: command, each: {x: "0..1000000", y: "log(0.1..10)"}, search: {draws: 3}, best: highest value, with: {command: [echo, "${each.x}"]}}
  z: {operator: command, when: steps.t.best.value > 1 and steps.t.best.each.y < 10, with: {command: [echo, ok]}}`, "ok"},
		{"settings that must be known when the child run starts", `
steps:
  n: {operator: command, with: {command: [echo, "2"]}}
  t:
    each: {m: [1, 2]}
    steps: {go: {operator: command, retries: "${each.m}", resources: {cpu: "${steps.n.value}"}, with: {command: [echo, ok]}}}
  z: {operator: command, after: [t], with: {command: [echo, ok]}}`, "ok"},
	} {
		t.Run(test.name, func(t *testing.T) {
			sim := &simulator{t: t, execute: echo}
			run := sim.run(test.spec, map[string]string{"child.yaml": childFile})
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || lastEcho(run) != test.want {
				t.Errorf("%s: %v\ngot  %s\nwant %s", states(run), run.Failure, lastEcho(run), test.want)
			}
		})
	}
}

func TestChildRunFailures(t *testing.T) {
	for _, test := range []struct{ name, spec, want string }{
		{"without best, every run must succeed", `
steps: {t: {operator: command, each: [echo, fail], with: {command: ["${each}", "x"]}}}`, "1 of 2 runs did not succeed, the first: run 3 failed: step t: x"},
		{"with best, all runs fail", `
steps: {t: {operator: command, each: [fail, fail], best: highest value, with: {command: ["${each}", "x"]}}}`, "2 of 2 runs did not succeed, the first: run 2 failed: step t: x"},
		{"no score is numeric", `
steps: {t: {operator: command, each: [a, b], best: highest said, with: {command: [echo, "${each}"]}}}`, "no run has a number as its said"},
		{
			"an invalid loop value fails only its run", `
steps:
  a: {operator: command, with: {command: [echo, "[1, -1]"]}}
  t: {operator: command, each: "${steps.a.value}", retries: "${each}", with: {command: [echo, x]}}`,
			"1 of 2 runs did not succeed, the first: a run failed: spec of run 1:7:61: steps.t.retries must be from 0 to 100, got -1",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			sim := &simulator{t: t, execute: echo}
			run := sim.run(test.spec, nil)
			message, _, _ := strings.Cut(run.GetFailure().GetMessage(), "\n")
			if run.State != weirv1.RunState_RUN_STATE_FAILED || message != test.want {
				t.Errorf("%s\ngot  %s\nwant %s", states(run), message, test.want)
			}
		})
	}
}

// Problems in referenced workflows are reported with their own file and position.
func TestProblemsInReferencedWorkflows(t *testing.T) {
	spec := func(steps string) string {
		return "apiVersion: weir/v1\nkind: Workflow\nname: x\nsteps: {" + steps + "}\n"
	}
	for _, test := range []struct{ source, want string }{
		{"a: {operator: ./no.yaml}", `spec.yaml:4:23: there is no workflow ./no.yaml (available: bad.yaml, child.yaml, loop.yaml, own.yaml)`},
		{"a: {operator: ./bad.yaml}", `bad.yaml:4:23: unknown operator "comand" (did you mean "command"?)`},
		{"a: {operator: ./loop.yaml}", `loop.yaml:4:23: loop.yaml includes itself; workflows cannot be recursive`},
		{"a: {operator: ./child.yaml, with: {n: x}}", `spec.yaml:4:47: with.n must be an integer, got "x"`},
		{"a: {operator: ./child.yaml, with: {m: 1}}", `spec.yaml:4:44: child.yaml has no input "m" (available: who, n)`},
		{"a: {operator: ./child.yaml, retries: 2}", `spec.yaml:4:37: child.yaml cannot have 'retries'; set it on the nested steps instead`},
		{`a: {operator: ./child.yaml}, b: {operator: command, with: {command: ["${steps.a.greetin}"]}}`, `spec.yaml:4:78: child.yaml has no output "greetin" (did you mean "greeting"?)`},
		{"a: {operator: ./own.yaml}", `spec.yaml:4:9: input must of own.yaml has no default; set it under 'with'`},
	} {
		files := map[string]string{
			"child.yaml": childFile, "bad.yaml": spec("a: {operator: comand}"), "loop.yaml": spec("a: {operator: loop.yaml}"),
			"own.yaml": "inputs: {must: {type: string}}\n" + spec("a: {operator: command, with: {command: [echo]}}"),
		}
		_, err := Compile("spec.yaml", spec(test.source), Options{Workflows: files})
		var found Problems
		if !errors.As(err, &found) {
			t.Errorf("%s: %v", test.source, err)
			continue
		}
		got := make([]string, len(found))
		for i, sim := range found {
			got[i] = fmt.Sprintf("%s:%d:%d: %s", sim.File, sim.Line, sim.Column, sim.Message)
		}
		if !slices.Contains(got, test.want) {
			t.Errorf("%s:\n%s\nwant %s", test.source, strings.Join(got, "\n"), test.want)
		}
	}
}

func TestRowOfAChildShowsThatItIsNotExact(t *testing.T) {
	row := new(weirv1.Child)
	Report(&weirv1.Step{Children: new(weirv1.Children)}, row, &weirv1.Run{State: weirv1.RunState_RUN_STATE_SUCCEEDED, NotExact: "lost best"})
	if want := "not exact: lost best"; row.Reason != want {
		t.Errorf("got %q, want %q", row.Reason, want)
	}
}
