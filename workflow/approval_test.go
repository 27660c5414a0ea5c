package workflow

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestProcesslessStepsAreValidated(t *testing.T) {
	for step, want := range map[string]string{
		`{operator: approve}`: "",
		`{operator: alias, with: {model: m@latest, alias: champion}}`:       "",
		`{operator: approve, retries: 2}`:                                   "runs no process",
		`{operator: approve, resources: {cpu: 1}}`:                          "runs no process",
		`{operator: approve, cache: true}`:                                  "cannot be cached",
		`{operator: approve, with: {role: viewer}}`:                         "submitter",
		`{operator: approve, with: {role: "${steps.c.role}"}}`:              "before the run starts",
		`{operator: alias, with: {alias: a}}`:                               "set 'model' or 'data'",
		`{operator: alias, with: {model: m@1, data: d@1, alias: a}}`:        "remove 'model' or 'data'",
		`{operator: alias, with: {model: m@1, alias: latest}}`:              "reserved",
		`{operator: alias, with: {model: "${steps.t.model}", alias: best}}`: "export step",
	} {
		_, err := Compile("a.yaml", `{apiVersion: weir/v1, kind: Workflow, name: a, steps: {
  c: {operator: command, with: {command: [echo]}},
  d: {operator: split, with: {data: d@1, label: y}},
  t: {operator: train, with: {data: "${steps.d.train}", optimizer: {name: sgd, learning_rate: 0.1}}},
  s: `+step+`}}`, Options{})
		if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Errorf("%s: got %v, want %q", step, err, want)
		}
	}
}

func TestRepeatedStepsRenewTheirApprovals(t *testing.T) {
	steps := []*weirv1.Step{
		{Name: "legal", NeedsApproval: true},
		{Name: "budget", NeedsApproval: true},
		{Name: "train"},
		{Name: "report", Needs: []string{"train"}},
		{Name: "deploy", Needs: []string{"train", "legal"}},
		{Name: "announce", Needs: []string{"legal", "budget"}},
		{Name: "cleanup", Needs: []string{"report", "deploy", "announce"}, OutlivesFailure: true},
	}
	for repeated, want := range map[string][]string{
		"report":  {"report"},
		"cleanup": {"cleanup"},
		"train":   {"train", "legal", "budget"}, // Renewing legal repeats announce.
	} {
		if got := withApprovals(steps, []string{repeated}); !slices.Equal(got, want) {
			t.Errorf("retry from %s: got %v, want %v", repeated, got, want)
		}
	}
}

func TestReproductionKeepsAnApprovalThatGuardsOnlySideEffects(t *testing.T) {
	for operator, wantReused := range map[string]bool{"deploy": true, "command": false} {
		steps := func(state weirv1.StepState) []*weirv1.Step {
			return []*weirv1.Step{
				{Name: "review", Operator: "approve", NeedsApproval: true, State: state},
				{Name: "ship", Operator: operator, Needs: []string{"review"}, State: state},
			}
		}
		run := &weirv1.Run{Steps: steps(weirv1.StepState_STEP_STATE_WAITING)}
		Reproduce(run, &weirv1.Run{Steps: steps(weirv1.StepState_STEP_STATE_SUCCEEDED)})
		if reused := run.Steps[0].ReusedFrom != ""; reused != wantReused {
			t.Errorf("before %s: reused %t", operator, reused)
		}
	}
}

func TestStepsRunOnlyIfTheirApprovalsWereGranted(t *testing.T) {
	const steps = `
  check: {operator: command, with: {command: [check]}}
  off: {operator: command, when: 1 > 2, with: {command: [off]}}
  review: {operator: approve, when: %s}
  direct: {operator: command, after: [review, check], with: {command: [direct]}}
  optional: {operator: command, after: [review], with: {command: ["${steps.off.value}"]}}
  indirect: {operator: command, after: [optional, check], with: {command: [indirect]}}
  cleanup: {operator: command, after: [review, check], when: always, with: {command: [cleanup]}}`
	for _, test := range []struct {
		when     string
		decision weirv1.Decision
		want     []string
	}{
		{"1 > 2", 0, []string{"cleanup"}},
		{"1 < 2", 0, nil}, // The step between review and indirect is skipped before the decision.
		{"1 < 2", weirv1.Decision_DECISION_REJECT, []string{"cleanup"}},
		{"1 < 2", weirv1.Decision_DECISION_APPROVE, []string{"cleanup", "direct", "indirect"}},
	} {
		w, err := Compile("a.yaml", specHead+fmt.Sprintf(steps, test.when)+"\non_failure: continue", Options{})
		must(err)
		run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_PENDING, LogFormat: flowFormat}
		w.Fill(run)
		Proceed(run, epoch)
		must(StartStep(run, "check", epoch))
		must(SucceedStep(run, "check", nil, epoch))
		Proceed(run, epoch)
		review, _ := findStep(run, "review")
		if test.decision != 0 {
			must(RequestApproval(run, review, nil, epoch))
			must(Decide(run, review, &weirv1.ApprovalDecision{Decision: test.decision}, epoch))
			Proceed(run, epoch)
		}
		var queued []string
		for _, step := range run.Steps {
			if step.State == weirv1.StepState_STEP_STATE_QUEUED && !step.NeedsApproval {
				queued = append(queued, step.Name)
			} else if step.State == weirv1.StepState_STEP_STATE_WAITING && test.want != nil {
				t.Errorf("when %s, %v: step %s still waits", test.when, test.decision, step.Name)
			}
		}
		slices.Sort(queued)
		if !slices.Equal(queued, test.want) {
			t.Errorf("when %s, %v: queued %v, want %v", test.when, test.decision, queued, test.want)
		}
	}
}

func TestApprovalMessageHasFourDigits(t *testing.T) {
	step := &weirv1.Step{NeedsApproval: true, Config: `{"message": "0.123456: ${inputs.a}, ${inputs.b}, ${inputs.c}, ${inputs.d}"}`}
	values := map[string]string{"a": "0.5483511669188738", "b": "249000.4", "c": "123456789", "d": `"1.23456"`}
	for format, want := range map[uint32]string{
		flowFormat:     "0.123456: 0.5484, 249000, 123456789, 1.23456",
		flowFormat - 1: "0.123456: 0.5483511669188738, 249000.4, 123456789, 1.23456",
	} {
		got, err := resolveConfig(&weirv1.Run{LogFormat: format}, step, func(path []string) (string, error) { return values[path[1]], nil })
		if err != nil || got != `{"message":"`+want+`"}` {
			t.Errorf("format %d: got %s and error %v, want %s", format, got, err, want)
		}
	}
}

func TestRetryOfToleratedFailuresRenewsApprovals(t *testing.T) {
	steps := func(state weirv1.StepState, rows ...*weirv1.Child) []*weirv1.Step {
		return []*weirv1.Step{
			{Name: "review", NeedsApproval: true, State: state},
			{Name: "work", State: state, Children: &weirv1.Children{MaxFailures: &weirv1.FailureLimit{Count: 1}, List: rows}},
			{Name: "deploy", Needs: []string{"review", "work"}, State: state},
		}
	}
	failed := &weirv1.Child{State: weirv1.RunState_RUN_STATE_FAILED}
	run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_SUCCEEDED, Steps: steps(weirv1.StepState_STEP_STATE_SUCCEEDED, failed)}
	must(Retry(run, steps(weirv1.StepState_STEP_STATE_WAITING)))
	if run.Steps[0].State != weirv1.StepState_STEP_STATE_WAITING || len(run.Steps[1].Children.List) != 1 {
		t.Errorf("the approval must be renewed, and the loop must keep its rows: %v", run.Steps)
	}
}
