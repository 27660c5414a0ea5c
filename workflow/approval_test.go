package workflow

import (
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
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
		w, err := Compile("a.yaml", `{apiVersion: weir/v1, kind: Workflow, name: a, steps: {
  c: {operator: command, with: {command: [echo]}},
  d: {operator: split, with: {data: d@1, label: y}},
  t: {operator: train, with: {data: "${steps.d.train}", optimizer: {name: sgd, learning_rate: 0.1}}},
  s: `+step+`}}`, Options{})
		if want == "" && (err != nil || w.Edition() != edition.Approvals) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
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
