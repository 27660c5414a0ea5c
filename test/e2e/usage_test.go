package e2e

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// usageSpec keeps a child process busy for 8 seconds, while another holds 64 MiB.
const usageSpec = `apiVersion: weir/v1
kind: Workflow
name: usage
steps:
  busy:
    operator: command
    resources: {cpu: 1, memory: 256MiB}
    with: {command: [sh, -c, "dd if=/dev/zero bs=64M count=1 2>/dev/null | sleep 8 & timeout 8 sh -c 'while :; do :; done'; wait"]}
  brief: {operator: command, with: {command: ["true"]}}
`

func measured(values []float64) []float64 { return slices.DeleteFunc(slices.Clone(values), math.IsNaN) }

func total(values []float64) (sum float64) {
	for _, v := range measured(values) {
		sum += v
	}
	return sum
}

// The curves must add up to the CPU time that the kernel reports at the exit, and outlive the leader (US1 to US3).
func TestUsageMatchesTheKernelAndSurvivesTheLeader(t *testing.T) {
	soak.Only(t)
	c := newCluster(t)
	spec := filepath.Join(t.TempDir(), "usage.yaml")
	if err := os.WriteFile(spec, []byte(usageSpec), 0o644); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Second) // The node's first interval has fewer samples, so its mean would count too much.
	c.mustSucceed(t, spec)
	if shown := c.weir(t, "run", "show").stdout; !strings.Contains(shown, " of 256.0 MiB") || !strings.Contains(shown, " of 1 cores") {
		t.Errorf("'weir run show' lacks the usage:\n%s", shown)
	}
	time.Sleep(16 * time.Second) // The leader stores the queue history every 15 seconds.
	api := c.connect(t).Control()
	cluster, err := api.GetCluster(t.Context(), &weirv1.GetClusterRequest{})
	if err != nil {
		t.Fatal(err)
	}
	c.kill(t, "coordinator --id "+cluster.Coordinators[slices.IndexFunc(cluster.Coordinators, (*weirv1.Coordinator).GetLeader)].Id)

	run, err := api.GetRun(t.Context(), &weirv1.GetRunRequest{Run: "last"})
	if err != nil {
		t.Fatal(err)
	}
	kernel := run.Run.Steps[slices.IndexFunc(run.Run.Steps, func(s *weirv1.Step) bool { return s.Name == "busy" })].Tasks[0].Exit.CpuSeconds
	usage, err := api.GetRunUsage(t.Context(), &weirv1.GetRunUsageRequest{Run: "last"})
	if err != nil || len(usage.Processes) != 2 {
		t.Fatal(usage, err)
	}
	busy, brief := usage.Processes[0], usage.Processes[1]
	if busy.Step != "busy" {
		busy, brief = brief, busy
	}
	if len(brief.Times) > 0 {
		t.Errorf("the brief step has a stored record: %v", brief)
	}

	var node *weirv1.GetNodeUsageResponse
	for end := time.Now().Add(hang.Timeout); len(node.GetTimes()) == 0; time.Sleep(time.Second) {
		if node, err = api.GetNodeUsage(t.Context(), &weirv1.GetNodeUsageRequest{Node: busy.Node}); err != nil || time.Now().After(end) {
			t.Fatal("the new leader has no history of the node: ", err)
		}
	}
	queue, err := api.GetQueueUsage(t.Context(), &weirv1.GetQueueUsageRequest{})
	if err != nil || total(queue.Started) != 2 {
		t.Errorf("the new leader's queue history = %v, %v; want two started steps", queue, err)
	}
	for name, got := range map[string]struct{ cpuSeconds, peakMiB float64 }{
		"step": {total(busy.CpuCores) * float64(busy.Interval), slices.Max(measured(busy.MemoryBytes)) / (1 << 20)},
		"node": {total(node.CpuCores) * float64(node.Interval), slices.Max(measured(node.MemoryBytes)) / (1 << 20)},
	} {
		t.Logf("%s: the curve adds up to %.2f of the kernel's %.2f CPU seconds; peak memory %.1f MiB", name, got.cpuSeconds, kernel, got.peakMiB)
		// The first and last intervals of the step are only partly measured, but count in full here.
		if got.cpuSeconds < 0.75*kernel || got.cpuSeconds > 1.25*kernel || got.peakMiB < 64 || got.peakMiB > 80 {
			t.Errorf("%s: want the kernel's CPU time, and 64 to 80 MiB", name)
		}
	}
}
