package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/health"
)

// gpuCluster is a cluster that records which GPUs its tasks get.
type gpuCluster struct {
	*cluster
	api *control.Client

	usedMu sync.Mutex // guards used
	used   []string   // "node:ids" for each start of a rank 0
}

func newGPUCluster(t *testing.T) *gpuCluster {
	c := &gpuCluster{cluster: newCluster(t, 1)}
	c.api = c.client(secret)
	c.onTaskStart = func(launch agent.Launch) func() {
		c.usedMu.Lock()
		defer c.usedMu.Unlock()
		for _, variable := range launch.Environment {
			if ids, ok := strings.CutPrefix(variable, "CUDA_VISIBLE_DEVICES="); ok && ids != "" && launch.Spec.GetGang().GetRank() == 0 {
				c.used = append(c.used, launch.Spec.Node+":"+ids)
			}
		}
		return func() {}
	}
	return c
}

// startGPUNode adds a node whose probe takes a while, and fails for the GPU with the id broken.
func (c *gpuCluster) startGPUNode(name string, gpus int, broken string) *launcher {
	return c.startNode(name, func(cfg *agent.Config) {
		cfg.Host, cfg.Devices = "127.0.0.1", agent.NumberedDevices(agent.KindGPU, gpus)
		cfg.ProbeGPU = func(_ context.Context, gpu agent.Device, _ []string) (string, error) {
			time.Sleep(20 * time.Second)
			if gpu.ID == broken {
				return "GPU is lost", nil
			}
			return "", nil
		}
	})
}

// submitCommand submits a command with one GPU per process and two retries.
func (c *gpuCluster) submitCommand(with string) string {
	const spec = "{apiVersion: weir/v1, kind: Workflow, name: gpus, steps: {work: " +
		"{operator: command, resources: {gpus: 1}, retries: 2, restarts: 0, with: {%s}}}}"
	return c.submit(c.api, fmt.Sprintf(spec, with), nil).Id
}

// expect waits for the end of a run and of all probes. It checks the GPUs that the run used, and the faults of the nodes.
// Call it after every run: a run ends before its processes have released their GPUs, so the next one might get others.
func (c *gpuCluster) expect(run string, state weirv1.RunState, used, faults string) {
	c.t.Helper()
	c.wantEnd(c.api, run, state)
	time.Sleep(time.Minute)
	response, err := c.api.Control().ListNodes(c.t.Context(), &weirv1.ListNodesRequest{})
	if err != nil {
		c.t.Fatal(err)
	}
	described := ""
	for _, node := range response.Nodes {
		described += health.Describe(node, time.Now())
	}
	c.usedMu.Lock()
	defer c.usedMu.Unlock()
	if !slices.Equal(c.used, strings.Fields(used)) || described != faults {
		c.t.Errorf("the run used %v and the faults are %q, want [%s] and %q", c.used, described, used, faults)
	}
	c.used = nil
}

// failGPU injects a hardware error into a rank, once it is running.
func (c *gpuCluster) failGPU(run string, rank uint32) {
	c.t.Helper()
	time.Sleep(10 * time.Second)
	f := &weirv1.Fault{Step: "work", Role: weirv1.Role_ROLE_COMMAND, Index: rank, Point: string(fault.Running), Kind: string(fault.GPUError)}
	if _, err := c.api.Control().PlanFaults(c.t.Context(), &weirv1.PlanFaultsRequest{Run: run, Faults: []*weirv1.Fault{f}}); err != nil {
		c.t.Fatal(err)
	}
}

const sleepCommand = "command: [sleep, 30s]"

func TestHardwareErrorExcludesAGPUOnlyForItsRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGPUCluster(t)
		c.startGPUNode("a", 1, "")
		c.startGPUNode("b", 1, "")
		c.awaitSchedulable(c.api, 2)
		failing := c.submitCommand(`command: [fail, "CUDA error: unspecified launch failure"]`)
		c.expect(failing, weirv1.RunState_RUN_STATE_FAILED, "a:0 b:0 a:0", "")
		asserting := c.submitCommand(`command: [fail, "CUDA error: device-side assert triggered"]`)
		c.expect(asserting, weirv1.RunState_RUN_STATE_FAILED, "a:0 a:0 a:0", "")
	})
}

func TestGangAvoidsTheGPUsOfItsFailedRanks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGPUCluster(t)
		c.startGPUNode("a", 4, "")
		c.awaitSchedulable(c.api, 1)
		run := c.submitCommand("command: [sleep, 1m], processes: 2")
		c.failGPU(run, 1)
		time.Sleep(30 * time.Second) // GPU 1 passes its probe, so only the exclusion keeps the third attempt off it.
		c.failGPU(run, 0)
		c.expect(run, weirv1.RunState_RUN_STATE_SUCCEEDED, "a:0,1 a:0,2 a:2,3", "")
	})
}

func TestGPUThatFailsItsProbeIsWithheldUntilItIsReleased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const withheld = "a is degraded: GPU 0 is withheld (GPU is lost)"
		c := newGPUCluster(t)
		node := c.startGPUNode("a", 1, "0")
		c.awaitSchedulable(c.api, 1)
		run := c.submitCommand(sleepCommand)
		c.failGPU(run, 0)
		time.Sleep(10 * time.Second) // The retry is placed on the only GPU during its probe, and must move later.
		c.startGPUNode("b", 1, "")
		c.expect(run, weirv1.RunState_RUN_STATE_SUCCEEDED, "a:0 b:0", withheld)

		node.stop()
		c.startGPUNode("a", 2, "")
		c.awaitSchedulable(c.api, 2)
		c.expect(c.submitCommand(sleepCommand), weirv1.RunState_RUN_STATE_SUCCEEDED, "a:1", withheld)

		for _, request := range []*weirv1.WithholdGpuRequest{{Node: "a", Gpu: "0", Release: true}, {Node: "a", Gpu: "1", Reason: "hot"}} {
			if _, err := c.api.Control().WithholdGpu(t.Context(), request); err != nil {
				t.Fatal(err)
			}
		}
		for _, id := range []string{"", "2"} {
			if _, err := c.api.Control().WithholdGpu(t.Context(), &weirv1.WithholdGpuRequest{Node: "a", Gpu: id}); err == nil {
				t.Errorf("the unknown GPU %q was accepted", id)
			}
		}
		c.expect(c.submitCommand(sleepCommand), weirv1.RunState_RUN_STATE_SUCCEEDED, "a:0", "a is degraded: GPU 1 is withheld (hot)")
	})
}

func TestWorkerWithAHardwareErrorMovesAndKeepsTheDigest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGPUCluster(t)
		c.startGPUNode("a", 2, "")
		c.awaitSchedulable(c.api, 1)
		const settings = "workers: 1}\n    resources: {gpus: 1" // slopeSpec has the closing brace.
		clean, _ := c.trainSlope(settings)
		c.expect(clean.Id, weirv1.RunState_RUN_STATE_SUCCEEDED, "a:0", "")
		run, _ := c.trainSlope(settings, &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_WORKER, Version: 9, Kind: string(fault.GPUError)})
		c.expect(run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED, "a:0 a:1", "")
		if got, want := run.Steps[1].Outputs["digest"], clean.Steps[1].Outputs["digest"]; got != want {
			t.Errorf("digest is %s, without the fault %s", got, want)
		}
	})
}
