package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
)

// queuedStep is the part of a step that the preemption tests read.
type queuedStep struct {
	State       string
	Reason      string
	Attempt     int
	Preemptions int
	QueuedAt    time.Time `json:"queued_at"`
	StartedAt   time.Time `json:"started_at"`
}

func (c *cluster) stepOf(t *testing.T, run uint64, index int) queuedStep {
	t.Helper()
	var record struct{ Steps []queuedStep }
	shown := c.weir(t, "run", "show", strconv.FormatUint(run, 10), "-o", "json")
	if err := json.Unmarshal([]byte(shown.stdout), &record); err != nil {
		t.Fatalf("%v\n%+v", err, shown)
	}
	return record.Steps[index]
}

func specFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "spec.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// runCompetitor runs a command that requests all of the node's CPU except leftMillis, and returns how long it was
// queued.
func (c *cluster) runCompetitor(t *testing.T, priority string, leftMillis int) time.Duration {
	t.Helper()
	var nodes []struct {
		Capacity struct {
			CPUMillis int `json:"cpu_millis"`
		}
	}
	listed := c.weir(t, "node", "ls", "-o", "json")
	if err := json.Unmarshal([]byte(listed.stdout), &nodes); err != nil || len(nodes) != 1 {
		t.Fatalf("%v\n%+v", err, listed)
	}
	record := c.mustSucceed(t, specFile(t, fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: intruder, priority: %s,
  steps: {work: {operator: command, resources: {cpu: %g}, with: {command: ["true"]}}}}`, priority, float64(nodes[0].Capacity.CPUMillis-leftMillis)/1000)))
	step := c.stepOf(t, record.Number, 0)
	return step.StartedAt.Sub(step.QueuedAt)
}

// awaitSuccess waits for a run to succeed and returns its record.
func (c *cluster) awaitSuccess(t *testing.T, run uint64) *runRecord {
	t.Helper()
	c.awaitEvent(t, run, "run succeeded", 1)
	record := new(runRecord)
	if err := json.Unmarshal([]byte(c.weir(t, "run", "show", strconv.FormatUint(run, 10), "-o", "json").stdout), record); err != nil {
		t.Fatal(err)
	}
	return record
}

func TestPreemptedCommandResumesFromSIGTERMCheckpoint(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	record := c.startRun(t, specFile(t, `apiVersion: weir/v1
kind: Workflow
name: patient
steps:
  work:
    operator: command
    preemptible: true
    with:
      command:
        - sh
        - -c
        - |
          cd "$WEIR_CHECKPOINTS"
          save() { echo "$1" > .state && mv .state state; }
          if [ -e state ]; then echo "{\"found\": \"$(cat state)\"}" > "$WEIR_OUTPUTS"; exit; fi
          trap 'save last; exit' TERM
          save first
          while :; do sleep 0.05; done
`))
	c.awaitEvent(t, record.Number, "saved checkpoint", 1)
	c.runCompetitor(t, "high", 0)
	var found string
	c.awaitSuccess(t, record.Number).step(t, "work").output(t, "found", &found)
	if step := c.stepOf(t, record.Number, 0); found != "last" || step.Attempt != 1 || step.Preemptions != 1 {
		t.Errorf("resumed from %q, want the last checkpoint, one attempt and one preemption: %+v", found, step)
	}
	if shown := c.weir(t, "run", "show", strconv.FormatUint(record.Number, 10)).stdout; !strings.Contains(shown, "1 preemption") {
		t.Errorf("run show does not report the preemption:\n%s", shown)
	}
}

func describeWaits(waits []time.Duration) string {
	slices.Sort(waits)
	load, _ := os.ReadFile("/proc/loadavg") // The file exists only on Linux.
	return fmt.Sprintf("median %v, longest %v, of %d; load average %s", waits[len(waits)/2].Round(time.Millisecond),
		waits[len(waits)-1].Round(time.Millisecond), len(waits), strings.TrimSpace(string(load)))
}

// TestTrainingYieldsToOtherWork preempts a whole training job, and then the spare workers of another. It logs how long
// the competing work was queued.
func TestTrainingYieldsToOtherWork(t *testing.T) {
	soak.Only(t)
	c := newCluster(t)
	text, err := os.ReadFile(trainSpec)
	if err != nil {
		t.Fatal(err)
	}
	data := absPath(t, "../../examples/digits/digits.csv.gz")
	long := edit.All(string(text), "../../../examples/digits/digits.csv.gz", data, "${inputs.epochs}", "2500", "replicas: 4", "replicas: 8",
		"batch: 32", "batch: 16", "checkpoint_every: 50", "checkpoint_every: 1000000")
	want, _ := resultOf(t, c, c.mustSucceed(t, specFile(t, long)))

	const times = 10
	var waits []time.Duration
	record := c.startRun(t, specFile(t, long))
	for i := range times {
		c.awaitEvent(t, record.Number, "partitions on 2 servers", i+1)
		waits = append(waits, c.runCompetitor(t, "high", 0))
	}
	got, _ := resultOf(t, c, c.awaitSuccess(t, record.Number))
	shown := c.weir(t, "run", "watch", "-v", strconv.FormatUint(record.Number, 10)).stdout
	if step := c.stepOf(t, record.Number, 1); got != want || step.Preemptions != times || step.Attempt != 1 || strings.Contains(shown, "before it could commit") {
		t.Errorf("%+v after %+v, want %+v\n%s", got, step, want, shown)
	}
	t.Logf("wait for the preemption of a whole job: %s", describeWaits(waits))

	waits = nil
	record = c.startRun(t, specFile(t, edit.First(long, "${inputs.workers}", "2..8")))
	for i := range 5 {
		c.awaitEvent(t, record.Number, "on 8 workers", i+1)
		waits = append(waits, c.runCompetitor(t, "normal", 400)) // Two workers and two servers remain.
	}
	if r := c.weir(t, "run", "scale", strconv.FormatUint(record.Number, 10), "--workers", "1..2"); r.code != 0 {
		t.Errorf("%+v", r)
	}
	got, _ = resultOf(t, c, c.awaitSuccess(t, record.Number))
	if step := c.stepOf(t, record.Number, 1); got != want || step.Preemptions > 0 {
		t.Errorf("%+v after %+v, want %+v", got, step, want)
	}
	t.Logf("wait for the preemption of six spare workers: %s", describeWaits(waits))
}
