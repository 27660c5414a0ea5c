//go:build linux

package hosts

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/apijson"
)

// largeWorkflow has a model that is large enough for admission (C7), overlap (C8) and relays (C9).
const largeWorkflow = `apiVersion: weir/v1
kind: Workflow
name: large
inputs:
  data: {type: file, default: %q}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label}
  train:
    operator: train
    cache: false
    restarts: 100
    resources: %s
    with:
      data: ${steps.split.train}
      model: {layers: [{type: dense, units: %[3]d}, {type: dense, units: %[3]d}]}
      optimizer: {name: momentum, learning_rate: 0.01}
      batch: 4
      partitions: 8
      %s
`

// write creates a file in the machine's home directory.
func (m *machine) write(name, content string) {
	m.t.Helper()
	if err := os.WriteFile(filepath.Join(m.home, name), []byte(content), 0o644); err != nil {
		m.t.Fatal(err)
	}
}

// writeLargeWorkflow creates large.yaml on the laptop.
func (c *cluster) writeLargeWorkflow(resources string, units int, settings ...string) {
	data, err := filepath.Abs("../../examples/digits/digits.csv.gz")
	if err != nil {
		c.t.Fatal(err)
	}
	c.laptop.write("large.yaml", fmt.Sprintf(largeWorkflow, data, resources, units, strings.Join(settings, "\n      ")))
}

// addNode starts an agent with the given flags on a new machine.
func (c *cluster) addNode(flags ...string) {
	m := c.addMachine(fmt.Sprint("host", len(c.nodes)+1), 11+len(c.nodes))
	c.nodes = append(c.nodes, m)
	c.daemons = append(c.daemons, m.startDaemon(append(weirArgs(c.t, c.nodeLine), flags...)...))
}

// trainLarge runs large.yaml with some other settings, and returns its training step.
func (c *cluster) trainLarge(settings ...string) *weirv1.Step {
	c.t.Helper()
	arguments := []string{"submit", "large.yaml", "--watch"}
	for _, setting := range settings {
		arguments = append(arguments, "--set", "train."+setting)
	}
	c.laptop.mustRun(arguments...)
	var run weirv1.Run
	if err := apijson.Read([]byte(c.laptop.mustRun("run", "show", "-o", "json")), &run); err != nil {
		c.t.Fatal(err)
	}
	return run.Steps[1]
}

// TestDrillOfLargeJob kills and pauses processes at the fault points that only a job on several machines reaches.
// Workers 0, 4, 8 and 12 add the gradients of their nodes.
func TestDrillOfLargeJob(t *testing.T) {
	soak.Only(t)
	for _, precision := range []string{"fp32", "int8"} {
		t.Run(precision, func(t *testing.T) { drillLargeJob(t, "transfer_precision: "+precision) })
	}
}

func drillLargeJob(t *testing.T, setting string) {
	c := setUpCluster(t, 1, 0)
	for range 4 {
		c.addNode("--cpus", "6", "--memory", "4GiB")
	}
	c.awaitReady()
	c.writeLargeWorkflow("{cpu: 1, memory: 256MiB}", 500, "epochs: 12", "replicas: 16", "workers: 16", "servers: 8", "copies: 2", setting)
	c.laptop.write("plan.yaml", `apiVersion: weir/v1
kind: Drill
workflow: large.yaml
expect: {next_step: 30s}
faults:
  - {at: "worker/0@relay-received:20"}
  - {at: "worker/4@relay-added:50"}
  - {at: "worker/8@relay-pulled:80"}
  - {at: "worker/12@granted:110"}
  - {at: "worker/9@pushed-early:140"}
  - {at: "ps/5@offer-received:170"}
  - {at: "worker/0@relay-added:200", kind: stop, for: 3s}
  - {at: "worker/4@reading-backup:230"}
  - {at: "ps/2@preview-sent:250"}
`)
	var report struct {
		Faults, Rollbacks int
		Repeated          int `json:"max_steps_repeated"`
		Digest            string
	}
	if err := json.Unmarshal([]byte(c.laptop.mustRun("drill", "run", "plan.yaml", "--shrink", "0", "-o", "json")), &report); err != nil {
		t.Fatal(err)
	}
	if report.Faults != 9 || report.Rollbacks > 0 || report.Repeated > 1 {
		t.Errorf("%+v, want 9 faults, no rollback, and at most one repeated step", report)
	}
	if want := c.trainLarge("workers=1", "servers=1", "copies=1").Outputs["digest"]; report.Digest != strings.Trim(want, `"`) {
		t.Errorf("the digest is %s, and %s with one worker and one server", report.Digest, want)
	}
}

// TestLargeJobRoutesAroundAFailedLink cuts the link between two nodes that each have a server and several workers.
func TestLargeJobRoutesAroundAFailedLink(t *testing.T) {
	soak.Only(t)
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	c := setUpCluster(t, 1, 0)
	for range 3 {
		c.addNode("--cpus", "4", "--memory", "4GiB")
	}
	c.awaitReady()
	c.writeLargeWorkflow("{cpu: 1, memory: 256MiB}", 400, "epochs: 10000", "replicas: 9", "workers: 9", "servers: 3", "copies: 2")
	c.laptop.mustRun("submit", "large.yaml")
	advance := func(steps int) {
		start, from := time.Now(), c.trainingStep()
		await(t, "progress", c.daemons, func() bool { return c.trainingStep() >= from+steps })
		t.Logf("%d steps took %v", steps, time.Since(start).Round(100*time.Millisecond))
	}
	advance(50)
	rule := "add table inet fault; add chain inet fault input { type filter hook input priority 0; }; add rule inet fault input ip saddr "
	if output, err := c.nodes[0].command(t.Context(), "nft", rule+c.nodes[1].address+" drop").CombinedOutput(); err != nil {
		t.Fatalf("nft: %v: %s", err, output)
	}
	for range 4 { // longer than the first penalty, after which the processes return
		advance(200)
	}
}

// trainingStep returns the step that the latest run has reached.
func (c *cluster) trainingStep() (step int) {
	output, err := c.laptop.command(c.t.Context(), c.binary, "run", "show").Output()
	if err != nil {
		c.t.Fatal(err)
	}
	if match := regexp.MustCompile(`step (\d+)/\d+`).FindSubmatch(output); match != nil {
		step, _ = strconv.Atoi(string(match[1])) // The pattern admits only digits.
	}
	return step
}

// TestServerMemoryDoesNotGrowWithWorkers uses a codec, so that no relay adds the gradients before they reach the server.
// The peak is sampled, and might miss the buffers of a single checkpoint at the end, so the jobs save several.
func TestServerMemoryDoesNotGrowWithWorkers(t *testing.T) {
	soak.Only(t)
	c := setUpCluster(t, 1, 0)
	c.addNode("--cpus", "1", "--memory", "8GiB", "--device", "worker=32")
	c.addNode("--cpus", "2", "--memory", "8GiB")
	c.awaitReady()
	c.writeLargeWorkflow("{cpu: 0.03, memory: 200MiB, devices: {worker: 1}, servers: {cpu: 2, memory: 2GiB}}", 1200,
		"epochs: 3", "checkpoint_every: 6", "replicas: 32", "workers: 8", "servers: 1", "codec: bf16")
	peak := func(workers int) (bytes uint64) {
		for _, task := range c.trainLarge(fmt.Sprint("workers=", workers)).Tasks {
			if task.Role == weirv1.Role_ROLE_PS {
				bytes = max(bytes, task.GetExit().GetPeakMemoryBytes())
			}
		}
		t.Logf("%d workers: the server needs %d MiB", workers, bytes>>20)
		return bytes
	}
	// Each further gradient that the server kept would add 6 MB.
	if few, many := peak(8), peak(32); few == 0 || many > few+few/4 {
		t.Errorf("the server needs %d MiB with 8 workers and %d MiB with 32", few>>20, many>>20)
	}
}
