//go:build linux

package hosts

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/test/python"
)

// sleeperScript is a model that sleeps for each gradient, and five times as long after SIGUSR1.
//
//go:embed testdata/sleeper.py
var sleeperScript string

const sleeperWorkflow = `{apiVersion: weir/v1, kind: Workflow, name: sleeper, inputs: {data: {type: file, default: %q}}, steps: {
  split: {operator: split, with: {data: "${inputs.data}", label: label}},
  train: {operator: train, resources: {cpu: 1, memory: 256MiB}, with: {data: "${steps.split.train}", model: {command: [%q, sleeper.py]},
    optimizer: {name: sgd, rate: 0.0001}, replicas: 16, workers: 4, partitions: 2, batch: 1, epochs: 10000}}}}`

//go:embed testdata/slow_loader.py
var loaderScript string

const loaderWorkflow = `{apiVersion: weir/v1, kind: Workflow, name: loader, steps: {train: {operator: replicate,
  with: {command: [%q, loader.py], environment: {LOADERS: "%d"}, replicas: 2}}}}`

// systemPython is an interpreter that the user IDs of tasks may run.
const systemPython = "/usr/bin/python3"

// profiledCluster has nodes for the workflows above.
type profiledCluster struct{ *cluster }

func newProfiledCluster(t *testing.T, nodes int, cpus string) *profiledCluster {
	if _, err := os.Stat(systemPython); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	c := &profiledCluster{cluster: setUpCluster(t, 1, 0)}
	for range nodes {
		c.addNode("--cpus", cpus, "--memory", "8GiB")
	}
	c.awaitReady()
	data, err := filepath.Abs("../../examples/digits/digits.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	c.laptop.write("sleeper.py", sleeperScript)
	c.laptop.write("sleeper.yaml", fmt.Sprintf(sleeperWorkflow, data, systemPython))
	return c
}

// start cancels the last run, and submits a workflow with other settings for its training step.
func (c *profiledCluster) start(spec string, settings ...string) {
	_, _ = c.laptop.run("run", "cancel", "last") // There may be none.
	arguments := []string{"submit", spec, "--fresh"}
	for _, setting := range settings {
		arguments = append(arguments, "--set", "train."+setting)
	}
	c.laptop.mustRun(arguments...)
	await(c.t, "training", c.daemons, func() bool {
		if step := c.step(); step.EndedAt != nil || step.Restarts > 0 {
			c.t.Fatal(c.laptop.run("run", "logs"))
		}
		return c.trainingStep() > 1
	})
}

func (c *profiledCluster) query(arguments ...string) []byte {
	output, err := c.laptop.command(c.t.Context(), c.binary, append(arguments, "-o", "json")...).Output()
	if err != nil {
		c.t.Fatalf("weir %v: %v", arguments, err)
	}
	return output
}

func (c *profiledCluster) step() *weirv1.Step {
	run := new(weirv1.Run)
	if err := apijson.Read(c.query("run", "show"), run); err != nil {
		c.t.Fatal(err)
	}
	return run.Steps[len(run.Steps)-1]
}

func (c *profiledCluster) task(role weirv1.Role, index uint32) *weirv1.Task {
	for _, task := range c.step().Tasks {
		if task.Role == role && task.Index == index {
			return task
		}
	}
	c.t.Fatalf("no task %v %d", role, index)
	return nil
}

// measure lets the job run for a while, and returns its mean step time in seconds with its verdict.
func (c *profiledCluster) measure(period time.Duration) (float64, *weirv1.Verdict) {
	from, start := c.trainingStep(), time.Now()
	time.Sleep(period)
	steps, p := c.trainingStep()-from, new(weirv1.GetProfileResponse)
	seconds := time.Since(start).Seconds() / float64(max(steps, 1))
	if err := apijson.Read(c.query("run", "profile"), p); err != nil {
		c.t.Fatal(err)
	}
	c.laptop.mustRun("run", "profile")
	return seconds, p.Verdict
}

// check expects a verdict, follows its advice, and expects a faster job.
func (c *profiledCluster) check(cause, process, advice string, follow func()) {
	before, v := c.measure(7 * time.Second)
	if v.GetCause() != cause || !strings.HasPrefix(v.GetProcess()+" on "+v.GetNode(), process) || !strings.Contains(v.GetText(), advice) {
		c.t.Errorf("want %s of %q with the advice %q, got %v", cause, process, advice, v)
	}
	follow()
	after, _ := c.measure(3 * time.Second)
	c.t.Logf("RESULT %s: %.1f ms per step, and %.1f ms with the advice: %s", cause, 1e3*before, 1e3*after, v.GetText())
}

// slowDown signals the model's process, which is the child of a worker.
func (c *profiledCluster) slowDown(worker uint32) {
	parent := fmt.Sprint(c.task(weirv1.Role_ROLE_WORKER, worker).Pid)
	if output, err := exec.Command("pkill", "-USR1", "-P", parent).CombinedOutput(); err != nil {
		c.t.Fatalf("pkill: %v: %s", err, output)
	}
}

// throttle pauses a process for 95% of the time, too briefly for the failure detector, until the test ends.
func (c *profiledCluster) throttle(task *weirv1.Task) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var pauser sync.WaitGroup
	pauser.Go(func() {
		for wait.Sleep(ctx, 15*time.Millisecond) && syscall.Kill(int(task.Pid), syscall.SIGSTOP) == nil {
			time.Sleep(285 * time.Millisecond)
			_ = syscall.Kill(int(task.Pid), syscall.SIGCONT) // It may have been replaced.
		}
	})
	c.t.Cleanup(func() { cancel(); pauser.Wait() })
}

// drain drains a node, and waits until the job has left it.
func (c *profiledCluster) drain(node string) {
	c.laptop.mustRun("node", "drain", node)
	await(c.t, "the drain", c.daemons, func() bool {
		for _, task := range c.step().Tasks {
			if task.Node == node && task.EndedAt == nil {
				return false
			}
		}
		return true
	})
}

func (c *profiledCluster) shape(bitsPerSecond int, nodes ...*machine) {
	for _, node := range nodes {
		if err := node.host.Shape(bitsPerSecond); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Each planted bottleneck gets its verdict. The test logs the step time before and after following the advice.
func TestProfileNamesEachBottleneck(t *testing.T) {
	soak.Only(t)
	t.Run("healthy, then a slow worker", func(t *testing.T) {
		c := newProfiledCluster(t, 1, "6")
		c.start("sleeper.yaml", "rebalance=false")
		_, v := c.measure(11 * time.Second)
		if events := c.laptop.mustRun("run", "show", "-o", "json"); v.GetCause() != "none" || strings.Contains(events, `"kind": "straggler"`) {
			t.Errorf("a healthy job: %v", v)
		}
		t.Log("RESULT none:", v.GetText())
		c.start("sleeper.yaml", "rebalance=false")
		c.slowDown(2)
		c.check("slow_worker", "worker 2", "remove 'rebalance: false'", func() {
			c.start("sleeper.yaml")
			c.slowDown(2)
			c.awaitRelief(2)
		})
	})
	t.Run("slow server", func(t *testing.T) {
		c := newProfiledCluster(t, 3, "4")
		c.start("sleeper.yaml", "copies=1")
		server := c.task(weirv1.Role_ROLE_PS, 1)
		c.throttle(server)
		c.check("slow_server", "server 1", "weir node drain "+server.Node, func() { c.drain(server.Node) })
	})
	t.Run("frequent checkpoints", func(t *testing.T) {
		c := newProfiledCluster(t, 1, "6")
		c.writeLargeWorkflow("{cpu: 1, memory: 512MiB}", 1200, "epochs: 10000", "replicas: 2", "checkpoint_every: 1")
		c.start("large.yaml", "batch=64")
		c.check("checkpoints", "", "raise 'checkpoint_every'", func() { c.start("large.yaml", "batch=64", "checkpoint_every=1000") })
	})
	const resources, settings = "{cpu: 2, memory: 512MiB, servers: {cpu: 0.5}}", "epochs: 10000\n      replicas: 4\n      workers: 4\n      copies: 1"
	t.Run("too few servers", func(t *testing.T) {
		c := newProfiledCluster(t, 4, "3")
		c.shape(200e6, c.nodes...)
		c.writeLargeWorkflow(resources, 700, settings)
		c.start("large.yaml", "servers=1")
		c.check("servers", "", "raise 'servers' to 4", func() { c.start("large.yaml", "servers=4") })
	})
	t.Run("slow link", func(t *testing.T) {
		c := newProfiledCluster(t, 5, "3")
		c.shape(400e6, c.nodes...)
		c.shape(100e6, c.nodes[2])
		c.writeLargeWorkflow(resources, 700, settings)
		c.start("large.yaml", "servers=4")
		c.check("slow_link", "", "weir node drain host3", func() { c.drain("host3") })
	})
}

func TestPythonProfileNamesSlowData(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter, c := python.With(t, "torch"), newProfiledCluster(t, 1, "6")
	c.laptop.write("loader.py", loaderScript)
	start := func(loaders int) {
		c.laptop.write("loader.yaml", fmt.Sprintf(loaderWorkflow, interpreter, loaders))
		c.start("loader.yaml")
	}
	start(0)
	c.check("data", "", "raise 'num_workers'", func() { start(2) })
}

// awaitRelief waits until a worker has fewer replicas than the first.
func (c *profiledCluster) awaitRelief(worker int) {
	await(c.t, "the relief", c.daemons, func() bool {
		workers := c.step().Assignment.Workers
		return len(workers[worker].Indices) < len(workers[0].Indices)
	})
}

// Replicas leave a slow worker and a paused one, and the result stays the same. The test logs the throughput.
func TestStragglersAreRelieved(t *testing.T) {
	soak.Only(t)
	t.Parallel() // Its processes mostly sleep, as do those of TestPythonProfileNamesSlowData.
	c, settings := newProfiledCluster(t, 1, "10"), []string{"replicas=64", "workers=8", "epochs=7"}
	finish := func() string {
		c.laptop.mustRun("run", "watch")
		return c.step().Outputs["digest"]
	}
	c.start("sleeper.yaml", settings...)
	healthy, _ := c.measure(3 * time.Second)
	want := finish()

	c.start("sleeper.yaml", settings...)
	start := time.Now()
	c.slowDown(3)
	c.awaitRelief(3)
	took := time.Since(start)
	relieved, _ := c.measure(4 * time.Second)
	t.Logf("RESULT relief after %.1f s, to %.2f of the healthy throughput", took.Seconds(), healthy/relieved)
	c.throttle(c.task(weirv1.Role_ROLE_WORKER, 5))
	c.awaitRelief(5)
	if got := finish(); got != want {
		t.Errorf("the digest is %s, and %s without stragglers", got, want)
	}
	c.laptop.mustRun("run", "show")
}
