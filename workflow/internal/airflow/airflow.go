// Package airflow recognizes the fields and templates of Airflow and Argo in a workflow, and names their equivalents.
package airflow

import (
	"regexp"
	"strings"
)

// Hints for unknown fields, in the form of operator.Type.Hints.
var (
	WorkflowHints = map[string]string{
		"schedule":          cronHint,
		"schedule_interval": cronHint,
		"catchup":           "; write 'catch_up: all' or 'catch_up: none', and run earlier times with 'weir schedule backfill'",
		"start_date":        "; a schedule begins when it is added, so run earlier times with 'weir schedule backfill'",
		"dagrun_timeout":    "; write 'deadline', as in 'deadline: 2h'",
		"sla":               slaHint,
	}
	StepHints = map[string]string{
		"depends_on":        afterHint,
		"dependencies":      afterHint,
		"trigger_rule":      "; write 'when: always' for all_done or 'when: failed' for one_failed, and list the upstream steps in 'after'",
		"retry_delay":       "; remove it, because the delay between retries is fixed: it doubles from 1s up to 1m",
		"execution_timeout": "; write 'timeout', as in 'timeout: 30m'",
		"expand":            "; write 'each' to run the step once per value",
		"sla":               slaHint,
	}
	TriggerHints = map[string]string{"timezone": "; write 'zone', as in 'zone: America/New_York'"}
)

const (
	cronHint  = `; write 'start: [{cron: "0 3 * * *"}]'`
	afterHint = "; write 'after', as in 'after: [ingest]'"
	slaHint   = "; 'deadline: 2h' at the top level cancels a late run; for an alert only, see docs/guides/schedules.md#set-a-deadline"
)

const (
	intervalStart = "write ${run.interval_start}"
	intervalEnd   = "write ${run.interval_end}"
	input         = "declare an input and write ${inputs.NAME}"
	output        = "write ${steps.STEP.OUTPUT}"
	derivedDate   = "compute it from ${run.interval_start_date} in the step"
	derivedTime   = "compute it from ${run.interval_start} in the step"
)

// variables maps a template variable to advice. A * stands for any name. Other variables are left alone, because
// commands pass Go and Jinja templates to programs such as docker and dbt.
var variables = map[string]string{
	"ds": "write ${run.interval_start_date}", "next_ds": "write ${run.interval_end_date}",
	"ts": intervalStart, "logical_date": intervalStart, "execution_date": intervalStart, "data_interval_start": intervalStart,
	"data_interval_end": intervalEnd, "next_execution_date": intervalEnd,
	"ds_nodash": derivedDate, "prev_ds": derivedDate, "macros.ds_add": "write ${run.interval_start_date - 7d}, with your number of days",
	"yesterday_ds": "write ${run.interval_start_date - 1d}", "tomorrow_ds": "write ${run.interval_start_date + 1d}",
	"macros.ds_format": derivedDate, "ts_nodash": derivedTime, "prev_execution_date": derivedTime,
	"run_id": "write ${run.id}", "dag_run.run_id": "write ${run.id}",
	"params.*": input, "dag_run.conf": input, "var.value": input,
	"ti.xcom_pull": output, "task_instance.xcom_pull": output,

	"workflow.scheduledTime": "write ${run.time}", "workflow.uid": "write ${run.id}", "workflow.name": "write ${run.id}",
	"workflow.parameters": input, "inputs.parameters": input, "steps.*.outputs": output, "tasks.*.outputs": output,
}

// templatePattern matches a template and captures the first three names of its variable.
var templatePattern = regexp.MustCompile(`\{\{-?\s*(\w+)(?:\.([\w-]+))?(?:\.(\w+))?[^{}]*\}\}`)

// Template is an occurrence of a known template variable.
type Template struct {
	// Start and End are byte offsets.
	Start, End int
	Advice     string
}

// Templates returns the templates in text that start with a variable of Airflow or Argo.
func Templates(text string) (found []Template) {
	if !strings.Contains(text, "{{") {
		return nil
	}
	for _, at := range templatePattern.FindAllStringIndex(text, -1) {
		names := templatePattern.FindStringSubmatch(text[at[0]:at[1]])[1:]
		candidates := []string{names[0]}
		if names[1] != "" {
			candidates = append(candidates, names[0]+"."+names[1], names[0]+".*", names[0]+".*."+names[2])
		}
		for _, name := range candidates {
			if advice, ok := variables[name]; ok {
				found = append(found, Template{at[0], at[1], advice})
				break
			}
		}
	}
	return found
}
