package queue

import (
	"encoding/json"
	"strings"
	"testing"
)

func simulate(t *testing.T, stdin, line string) (string, error) {
	t.Helper()
	var out strings.Builder
	cmd := newQueueSimulateCommand()
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetArgs(strings.Fields(line))
	cmd.SetIn(strings.NewReader(stdin))
	cmd.SetOut(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestSimulateQuotaExample(t *testing.T) {
	t.Chdir("../../../../../examples/queue")
	results := func(flags string) (defaults, quota policyResult) {
		out, err := simulate(t, "", "jobs.txt --nodes 4x32cpu,256GiB,8gpu --settings quota.yaml -o json "+flags)
		var c comparison
		if err != nil || json.Unmarshal([]byte(out), &c) != nil || len(c.Results) != 4 {
			t.Fatalf("%v\n%s", err, out)
		}
		return c.Results[2], c.Results[3]
	}
	defaults, quota := results("--preemptible")
	if vision := quota.Teams[0]; vision.Name != "vision" || vision.Waits.Mean >= defaults.Teams[0].Waits.Mean || quota.Preemptions == 0 {
		t.Errorf("with its quota: %+v, without: %+v", vision, defaults.Teams[0])
	}
	if _, withoutPreemption := results(""); withoutPreemption.GPUs >= quota.GPUs {
		t.Errorf("GPU utilization is %g without preemption and %g with it, want an increase", withoutPreemption.GPUs, quota.GPUs)
	}
}

const smallTrace = `; MaxProcs: 2
1 0  0  60 1 -1 -1 1  60 -1 1 1 1 -1 -1 -1 -1 -1
2 0 60  60 2 -1 -1 2  60 -1 1 2 1 -1 -1 -1 -1 -1
3 0 99  30 1 -1 -1 1  60 -1 1 1 1 -1 -1 -1 -1 -1
4 0  0  10 3 -1 -1 3  60 -1 1 3 1 -1 -1 -1 -1 -1
5 0  0  -1 1 -1 -1 1  60 -1 5 1 1 -1 -1 -1 -1 -1
`

func TestSimulateOutput(t *testing.T) {
	for flags, lines := range map[string][]string{
		"--by user": {
			"4 jobs from 3 users in 1 team, on 2 nodes (2 CPU) Skipped: 1 never started recorded fcfs backfill defaults mean wait 39.8s 1m00s 20.0s 20.0s",
			"jobs that can never run 0 1 1 1", "Mean wait by user: USER JOBS", "3 1 12.5 % 0s - - -", "warning: the nodes are too small for 1 job",
		},
		"--no-limits":       {"mean wait 39.8s 1m00s 1m00s"},
		"--preemptible=50%": {"Preemptible: 2 jobs; a preemption costs 30s to checkpoint and 30s to restart"},
		"--settings ../../../../../examples/queue/quota.yaml": {"quota.yaml: these teams have no jobs in the trace: vision"},
	} {
		out, err := simulate(t, smallTrace, "- "+flags)
		for _, line := range lines {
			if err != nil || !strings.Contains(strings.Join(strings.Fields(out), " "), line) {
				t.Errorf("%s: %v, and %q is missing in\n%s", flags, err, line, out)
			}
		}
	}
}

func TestSimulateErrors(t *testing.T) {
	for line, want := range map[string]string{
		"- --preemptible=30":                     "such as 30% or 0.3",
		"- --by node":                            "use team or user",
		"- --since 7d":                           "a file is always replayed in full",
		"- --nodes 4":                            "use a form such as 128x32cpu",
		"- --restart -1s":                        "between 0s and 24h",
		"-":                                      "standard input is empty",
		"histroy":                                `or "history" for this cluster's runs`,
		"../../../../../examples/queue/jobs.txt": "does not include node sizes; add --nodes",
	} {
		if _, err := simulate(t, "", line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}
