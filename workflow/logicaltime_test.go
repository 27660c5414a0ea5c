package workflow_test

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func TestTimingFieldsAreChecked(t *testing.T) {
	const step, cron = "steps: {x: {operator: command, with: {command: [a]}}}", `start: [{cron: "0 3 * * *"}], `
	for fields, problem := range map[string]string{
		"deadline: 2h, " + step:                        "",
		cron + "catch_up: none, " + step:               "",
		cron + "catch_up: all, overlap: skip, " + step: "use 'overlap: queue'",
		"catch_up: all, " + step:                       "applies only to a 'cron' trigger",

		`steps: {x: {operator: command, when: not run.backfill, with: {command: [a]}}}`:                                                             "",
		`steps: {x: {operator: command, with: {command: ["${run.day}"]}}}`:                                                                          "use one of run.number, run.id, run.time, run.date",
		`steps: {x: {operator: command, cache: true, with: {command: [sh, -c, "ls $WEIR_RUN_DATE"]}}}`:                                              "use ${run.date} instead",
		`steps: {x: {operator: command, cache: true, with: {command: [sh, -c, "ls $WEIR_RUN_DATE"], environment: {WEIR_RUN_DATE: "${run.date}"}}}}`: "",
	} {
		_, err := workflow.Compile("w.yaml", "{apiVersion: weir/v1, kind: Workflow, name: w, "+fields+"}", workflow.Options{})
		if (err == nil) != (problem == "") || !strings.Contains(fmt.Sprint(err), problem) {
			t.Errorf("%s: got %v, want %q", fields, err, problem)
		}
	}
}

func TestCachedStepsCannotReadTheTimeFromTheEnvironment(t *testing.T) {
	run := &weirv1.Run{LogicalTime: &weirv1.LogicalTime{Time: "2026-03-01T03:00:00Z"}}
	if got := workflow.WithTimeVariables(nil, run, &weirv1.Step{Reuse: true}); len(got) > 0 {
		t.Errorf("a cached step gets %v", got)
	}
	got := workflow.WithTimeVariables(map[string]string{"WEIR_RUN_TIME": "own"}, run, new(weirv1.Step))
	if got["WEIR_RUN_DATE"] != "2026-03-01" || got["WEIR_RUN_TIME"] != "own" {
		t.Errorf("another step gets %v", got)
	}
}

func TestTimeArithmeticIsChecked(t *testing.T) {
	compile := func(reference string) (*workflow.Workflow, error) {
		return workflow.Compile("w.yaml", `{apiVersion: weir/v1, kind: Workflow, name: w, steps: {x: {operator: command, with: {command: ["`+reference+`"]}}}}`, workflow.Options{})
	}
	if _, err := compile("since ${run.date - 7d}"); err != nil {
		t.Error(err)
	}
	if _, err := compile("${run.date - 1.5d}"); !strings.Contains(fmt.Sprint(err), "${run.date - 1.5d}: invalid amount") {
		t.Errorf("got error %v", err)
	}
}
