//go:build linux

package hosts

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

const linksWorkflow = `apiVersion: weir/v1
kind: Workflow
name: links
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label}
  train:
    operator: train
    cache: false
    with:
      data: ${steps.split.train}
      optimizer: {name: momentum, rate: 0.01}
      epochs: 400
      replicas: 4
      partitions: 6
      workers: 2
      servers: 3
      copies: 2
      checkpoint_every: 1000000
    resources: {cpu: 0.25, memory: 256MiB}
`

// linksRun is the part of the latest run that the test reads.
type linksRun struct {
	EndedAt string `json:"ended_at"`
	Events  []struct{ Message string }
	Steps   []struct {
		Outputs    map[string]any
		Assignment struct {
			Lineage int
			Workers []any
			Copies  []struct{ Listed []int }
		}
	}
}

// isHealthy reports whether both workers are assigned and all partitions have two copies.
func (r linksRun) isHealthy() bool {
	a := r.Steps[1].Assignment
	for _, copies := range a.Copies {
		if len(copies.Listed) != 2 {
			return false
		}
	}
	return len(a.Workers) == 2
}

func (r linksRun) numLinkFailures() (n int) {
	for _, event := range r.Events {
		if strings.Contains(event.Message, "failed link") {
			n++
		}
	}
	return n
}

// TestOneWayLinkFailures drops the packets from one node to another, twice in each direction.
// The job must continue while each link is still down, never roll back, and end with the digest of a run without faults.
func TestOneWayLinkFailures(t *testing.T) {
	soak.Only(t)
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	const failures = 12
	c := setUpCluster(t, 1, 3)
	c.awaitReady()
	spec := filepath.Join(c.laptop.home, "links.yaml")
	data, err := filepath.Abs("../../examples/digits/digits.csv.gz")
	if err == nil {
		err = os.WriteFile(spec, []byte(linksWorkflow), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	runOn := func(m *machine, program string, arguments ...string) []byte {
		output, err := m.command(t.Context(), program, arguments...).Output()
		if err != nil {
			t.Fatalf("%s: %s %q: %v", m.name, program, arguments, err)
		}
		return output
	}
	var run linksRun
	// until polls the latest run until it has ended or holds returns true.
	waitFor := func(description string, condition func() bool) {
		await(t, description, c.daemons, func() bool {
			run = linksRun{}
			if err := json.Unmarshal(runOn(c.laptop, c.binary, "run", "show", "-o", "json"), &run); err != nil {
				t.Fatal(err)
			}
			return run.EndedAt != "" || condition()
		})
	}
	version := c.trainingStep
	finish := func() string {
		waitFor("the end of the run", func() bool { return false })
		if lineage := run.Steps[1].Assignment.Lineage; lineage != 1 || run.Steps[1].Outputs["digest"] == nil {
			t.Fatalf("the job failed or was rolled back (lineage %d): %v", lineage, run.Events)
		}
		return fmt.Sprint(run.Steps[1].Outputs["digest"])
	}
	runOn(c.laptop, c.binary, "submit", spec, "--param", "data="+data)
	want := finish()
	runs := 0
	for done := 0; done < failures; runs++ {
		runOn(c.laptop, c.binary, "submit", spec, "--param", "data="+data)
		for done < failures {
			waitFor("a healthy job", func() bool { return run.isHealthy() && version() > 0 })
			if run.EndedAt != "" {
				break
			}
			receiver, sender := c.nodes[done%3], c.nodes[(done+1+done/3%2)%3] // all six directions in turn
			before := run.numLinkFailures()
			runOn(receiver, "nft", "add table inet fault; add chain inet fault input { type filter hook input priority 0; }; "+
				"add rule inet fault input ip saddr "+sender.address+" drop")
			waitFor("the detection of the failed link", func() bool { return run.numLinkFailures() > before })
			stalled := version()
			waitFor("progress while the link is down", func() bool { return version() > stalled+50 })
			runOn(receiver, "nft", "delete table inet fault")
			if run.numLinkFailures() > before { // Otherwise the job had ended before the link failed.
				done++
			}
		}
		if got := finish(); got != want {
			t.Fatalf("digest is %s, without faults %s", got, want)
		}
	}
	t.Logf("%d link failures in %d runs: no rollback, digest %s", failures, runs, want)
}
