package workflow

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestSweepTakesItsSettingsFromAnySource(t *testing.T) {
	const trials = `[{"leaves": 4, "rate": 0.5, "workers": 2, "memory": "1GiB", "timeout": "2m"}]`
	for _, each := range []string{trials, "${inputs.trials}", "${steps.plan.value}"} {
		sim := &simulator{t: t, format: loopScopesFormat, execute: func(*weirv1.Run, []string) (map[string]string, error) {
			return map[string]string{"value": trials, "data": "{}", "loss": "1"}, nil
		}}
		run := sim.run(`inputs: {trials: {type: list, default: `+trials+`}}
outputs: {leaves: "${steps.trial.best.each.leaves}"}
steps:
  plan: {operator: command, with: {command: [plan]}}
  trial:
    each: `+each+`
    best: lowest loss
    operator: train
    timeout: ${each.timeout}
    resources: {memory: "${each.memory}"}
    with:
      data: ${steps.plan.data}
      workers: ${each.workers}
      model: {trees: {leaves: "${each.leaves}", learning_rate: "${each.rate}"}}`, nil)
		if run.Outputs["leaves"] != "4" {
			t.Fatalf("%s: %v, %v", each, run.Outputs, run.Failure)
		}
		step := sim.runs[1].Steps[0]
		for _, want := range []string{`"leaves":4`, `rate":0.5`, `"workers":2`} {
			if !strings.Contains(step.Config, want) || step.TimeoutMs != 120_000 || step.Groups[0].Resources.MemoryBytes != 1<<30 {
				t.Errorf("%s: want %s, 2m and 1GiB in %v", each, want, step)
			}
		}
	}
}

func TestValuesOfAListInputAreValidated(t *testing.T) {
	for step, want := range map[string]string{
		`retries: "${each.n}"`:   "got 200",
		`retries: "${each.m}"`:   "the loop does not define ${each.m}",
		`at_most: "${each.n}"`:   "this field applies to the whole loop",
		`after: "${inputs.ids}"`: `there is no step "b"`,
	} {
		_, err := Compile("spec.yaml", `{apiVersion: weir/v1, kind: Workflow, name: x,
  inputs: {v: {type: list, default: [{n: 1}, {n: 200}]}, ids: {type: list, default: [b]}},
  steps: {a: {each: "${inputs.v}", operator: command, with: {command: [x]}, `+step+`}}}`, Options{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", step, err, want)
		}
	}
}

// Coordinators of release 1.1.0 may apply the entries of a run with an earlier log format, so its outcome must not change.
func TestLoopScopesFollowTheLogFormat(t *testing.T) {
	for _, test := range []struct{ name, spec, before, after string }{
		{"a workflow file reads its own step", `
steps:
  hello: {operator: command, with: {command: [echo, caller]}}
  a: {operator: ./child.yaml, with: {who: "${steps.hello.said}"}}
outputs: {got: "${steps.a.greeting}"}`, `"caller"`, `"hello caller 1"`},
		{"a condition reads the variable of an outer loop", `
steps:
  a: {each: {n: [1]}, steps: {b: {each: [{m: 2}], steps: {c: {when: each.n == 1, operator: command, with: {command: [echo, 3]}}}}}}
outputs: {got: "${steps.a.b.c.value}"}`, "[[null]]", "[[3]]"},
		{"a mapping is not a list", `
steps:
  a: {operator: command, with: {command: [echo, '{"n": [1, 2]}']}}
  b: {each: "${steps.a.value}", operator: command, with: {command: [echo, 3]}}
outputs: {got: "${steps.b.value}"}`, "[3]", `each: got the mapping {"n":[1,2]}; output a list, or one list for each variable of a grid`},
	} {
		for format, want := range map[uint32]string{loopScopesFormat - 1: test.before, loopScopesFormat: test.after} {
			t.Run(fmt.Sprintf("%s in format %d", test.name, format), func(t *testing.T) {
				sim := &simulator{t: t, format: format, execute: echo}
				run := sim.run(test.spec, map[string]string{"child.yaml": childFile})
				if got := run.Outputs["got"] + run.Failure.GetMessage(); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			})
		}
	}
}
