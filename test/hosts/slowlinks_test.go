//go:build linux

package hosts

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

const deepWorkflow = `{apiVersion: weir/v1, kind: Workflow, name: deep, inputs: {data: {type: file, default: %q}}, steps: {
  split: {operator: split, with: {data: "${inputs.data}", label: label}},
  train: {operator: train, resources: {cpu: 1, memory: 1500MiB}, with: {data: "${steps.split.train}", model: {layers: [%s]},
    optimizer: {name: sgd, learning_rate: 0.001}, replicas: 4, workers: 4, servers: 4, partitions: %d, batch: 8, epochs: 10000}}}}`

// trainOnSlowLinks starts a job with four layers on four hosts, and returns the size of its model in bytes.
func trainOnSlowLinks(t *testing.T, units, partitions, bitsPerSecond int) (c *profiledCluster, modelBytes int) {
	c = newProfiledCluster(t, 4, "8")
	c.shape(bitsPerSecond, c.nodes...)
	data, err := filepath.Abs("../../examples/digits/digits.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	layers := strings.Repeat(fmt.Sprintf("{type: dense, units: %d},", units), 4)
	c.laptop.write("deep.yaml", fmt.Sprintf(deepWorkflow, data, layers, partitions))
	c.laptop.mustRun("submit", "deep.yaml")
	return c, 4 * units * (64 + 3*units + 10)
}

// awaitStep returns how long the latest run takes to reach a training step.
func (c *profiledCluster) awaitStep(step int) time.Duration {
	start := time.Now()
	await(c.t, fmt.Sprint("training step ", step), c.daemons, func() bool { return c.trainingStep() >= step })
	return time.Since(start)
}

// A step takes many times as long as any timeout. The test logs its time beside the least that the links allow.
func TestSlowLinksAreNotFailedLinks(t *testing.T) {
	soak.Only(t)
	for _, test := range []struct{ units, partitions, megabits int }{{1000, 4, 8}, {2880, 64, 50}} {
		t.Run(fmt.Sprint(test.megabits, " Mbit"), func(t *testing.T) {
			c, modelBytes := trainOnSlowLinks(t, test.units, test.partitions, test.megabits*1e6)
			c.awaitStep(1)
			took := (c.awaitStep(2) + c.awaitStep(3)) / 2
			limit := 1.75 * float64(8*modelBytes) / float64(test.megabits*1e6) // Three quarters are pushed and pulled, one is replicated.
			t.Logf("%d MB: a step takes %.1f s, %.2f times the limit of the links", modelBytes/1e6, took.Seconds(), took.Seconds()/limit)
			if shown := c.laptop.mustRun("run", "show"); strings.Contains(shown, "failed link") || strings.Contains(shown, "not responded") {
				t.Error("a healthy process was set aside")
			}
			if logs := c.laptop.mustRun("run", "logs"); strings.Contains(logs, " lost") {
				t.Error("a connection was lost")
			}
		})
	}
}

// One host drops large packets, so pings pass and payloads do not.
func TestJobLeavesHostWithWrongMTU(t *testing.T) {
	soak.Only(t)
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	c, _ := trainOnSlowLinks(t, 160, 8, 12e6)
	run := func(m *machine, program string, arguments ...string) {
		if output, err := m.command(t.Context(), program, arguments...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", program, err, output)
		}
	}
	for _, node := range c.nodes {
		run(node, "ip", "link", "set", "eth0", "gso_max_segs", "1") // Otherwise the filter would see unsegmented packets.
	}
	c.awaitStep(5)
	faulty := c.nodes[2]
	run(faulty, "nft", "add table inet fault; add chain inet fault input { type filter hook input priority 0; }; "+
		"add rule inet fault input iifname eth0 ip saddr != "+c.coordinators[0].address+" meta length > 1400 drop")
	t.Logf("the job continues after %v", c.awaitStep(c.trainingStep()+5))
	t.Logf("60 more steps take %v", c.awaitStep(c.trainingStep()+60)) // longer than the first penalty
	shown := c.laptop.mustRun("run", "show")
	if !strings.Contains(shown, "failed link") || !strings.Contains(shown, faulty.name) {
		t.Errorf("the run does not name the failed link of %s", faulty.name)
	}
	if lineage := c.step().GetAssignment().GetLineage(); lineage != 1 {
		t.Errorf("the job was rolled back: lineage %d", lineage)
	}
}
