package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestFailuresWithoutALimitNameTheFix(t *testing.T) {
	for _, body := range []string{"operator: command, with: {command: [x]}", "steps: {a: {operator: command, with: {command: [x]}}}"} {
		_, err := Compile("spec.yaml", `{apiVersion: weir/v1, kind: Workflow, name: x, steps: {work: {each: [1, 2], `+body+`},
  report: {operator: command, with: {command: [echo, "${steps.work.failures.each}"]}}}}`, Options{})
		if err == nil || !strings.Contains(err.Error(), "add 'max_failures'") {
			t.Errorf("%s: %v", body, err)
		}
	}
}

func TestPruningThatOpposesBestIsRefused(t *testing.T) {
	for metric, want := range map[string]bool{"highest loss": true, "highest t.validation_loss": true, "lowest loss": false, "highest auc": false} {
		_, err := Compile("spec.yaml", `{apiVersion: weir/v1, kind: Workflow, name: x, steps: {t: {each: [1, 2], best: lowest loss,
  search: {prune: {metric: `+metric+`}}, operator: command, with: {command: [x, "${each}"]}}}}`, Options{})
		if (err != nil) != want || (want && !strings.Contains(err.Error(), "would be pruned")) {
			t.Errorf("%s: %v", metric, err)
		}
	}
}

func TestPruningIsNotBlamedForMissingScores(t *testing.T) {
	_, problem := childrenOutcome(&weirv1.Children{Loop: true, Best: bestLowest, Score: "loss", List: []*weirv1.Child{
		{State: weirv1.RunState_RUN_STATE_CANCELLED, Pruned: true},
		{State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"loss": "NaN"}},
	}})
	if !strings.Contains(problem, "NaN or missing in every trial that finished") {
		t.Error(problem)
	}
}
