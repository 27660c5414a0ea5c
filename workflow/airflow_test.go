package workflow_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

func compileFields(fields string) (*workflow.Workflow, error) {
	return workflow.Compile("w.yaml", "{apiVersion: weir/v1, kind: Workflow, name: w, "+fields+"}", workflow.Options{})
}

func TestAirflowTemplatesAreRefused(t *testing.T) {
	for argument, want := range map[string]string{
		"day={{ ds }}": "{{ ds }} is not expanded, because it is a template of Airflow or Argo; write ${run.interval_start_date}",

		"{{data_interval_end.isoformat() | upper}}": "${run.interval_end}",
		"{{ params.region }}":                       "${inputs.NAME}",
		"{{tasks.load-a.outputs.result}}":           "${steps.STEP.OUTPUT}",
		"{{.State.Status}} {{ json . }}":            "",
		"{{ ref('ds') }} {{ dsn }} {{ params }}":    "",
	} {
		_, err := compileFields(fmt.Sprintf("steps: {loop: {each: [1], steps: {x: {operator: command, with: {command: [echo, %q]}}}}}", argument))
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", argument, err, want)
		}
	}
}

func TestAirflowFieldsHaveHints(t *testing.T) {
	const step = "steps: {x: {operator: command, with: {command: [a]}}}"
	for fields, want := range map[string]string{
		"schedule: '@daily', " + step:                                            "write 'start: [{cron",
		"start: [{cron: '@daily', timezone: EST}], " + step:                      "write 'zone'",
		"steps: {x: {operator: command, depends_on: [y], with: {command: [a]}}}": "write 'after'",
		"steps: {y: {trigger_rule: all_done, " + step + "}}":                     "write 'when: always'",
	} {
		if _, err := compileFields(fields); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}
