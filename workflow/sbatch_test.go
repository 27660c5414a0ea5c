package workflow

import (
	"fmt"
	"strings"
	"testing"
)

func TestStepAppliesSbatchDirectives(t *testing.T) {
	for _, c := range []struct{ directives, step, want string }{
		{"-N2 -n4 -c2 --mem=1G -t5 -p gpu", "", "2 × 4000 millis, 1024 MiB, 0 GPUs; 300000 ms; [partition]; preemptible false; []"},
		{"-G1 -t5 -C zone=a --requeue", "timeout: 1m, resources: {memory: 2GiB}, where: {zone: b, rack: r},", "1 × 1000 millis, 2048 MiB, 1 GPUs; 60000 ms; [rack zone]; preemptible true; []"},
		{"-o log -A lab", "", "these options are ignored: --output, --account]"},
		{"-a 0-3", "", "flow.yaml:1:116: sub/job.sh: --array is not supported in a workflow step; use the 'each' setting"},
		{"-C h100", "", "write the feature h100 as LABEL=VALUE"},
		{"--mem=much", "", "sub/job.sh: Invalid --mem specification"},
	} {
		spec := `{apiVersion: weir/v1, kind: Workflow, name: flow, steps: {s: {operator: command, with: {sbatch: true, command: [ ` + "  sub/job.sh, x]}, " + c.step + `}}}`
		files := Gather(spec, func(path string) (string, error) {
			return map[string]string{"sub/job.sh": "#!/bin/sh\n#SBATCH " + c.directives + "\necho ${HOME}\n"}[path], nil
		})
		compiled, err := Compile("flow.yaml", spec, Options{Workflows: files})
		got := fmt.Sprint(err)
		if err == nil {
			step := compiled.Steps()[0]
			var labels []string
			for _, w := range step.Where {
				labels = append(labels, w.Label)
			}
			resources := step.Groups[0].Resources
			got = fmt.Sprintf("%d × %d millis, %d MiB, %d GPUs; %d ms; %v; preemptible %v; %v", step.Groups[0].Count, resources.CpuMillis, resources.MemoryBytes>>20, resources.Gpus,
				step.TimeoutMs, labels, step.GetPreemptible(), step.Job.Notes)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s\nwant %s", c.directives, got, c.want)
		}
	}
}

func TestMissingBatchScriptIsReported(t *testing.T) {
	const spec = `{apiVersion: weir/v1, kind: Workflow, name: flow, steps: {s: {operator: command, with: {sbatch: true, command: [job.sh]}}}}`
	if _, err := Compile("flow.yaml", spec, Options{}); err == nil || !strings.Contains(err.Error(), "script job.sh not found") {
		t.Error(err)
	}
}
