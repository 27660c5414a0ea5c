//go:build linux

package hosts

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/netns"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/apijson"
)

var spotTime = flag.Duration("spot-time", 5*time.Minute, "how long TestTrainingOnSpotMachines loses hosts")

// addSlowNode adds a node whose link limits the speed of a job, which then needs little CPU. It returns its agent.
func (c *cluster) addSlowNode(flags ...string) *daemon {
	c.addNode(append(flags, "--memory", "4GiB", "--start-gateway=false")...)
	agent := c.daemons[len(c.daemons)-1]
	if err := agent.machine.host.Shape(20e6); err != nil {
		c.t.Skip("SKIPPED: ", err)
	}
	return agent
}

// latestJob returns the training step of the latest run.
func (c *cluster) latestJob() *weirv1.Step {
	var run weirv1.Run
	output, err := c.laptop.command(c.t.Context(), c.binary, "run", "show", "-o", "json").Output()
	if err == nil {
		err = apijson.Read(output, &run)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return run.Steps[1]
}

// awaitWorkers waits until the latest job has n workers with replicas, none of which is the task gone. It returns them.
func (c *cluster) awaitWorkers(n int, gone string) (workers []*weirv1.Task) {
	await(c.t, fmt.Sprint(n, " workers"), nil, func() bool {
		job := c.latestJob()
		workers = slices.DeleteFunc(job.Tasks, func(task *weirv1.Task) bool {
			return task.Id == gone || !slices.ContainsFunc(job.Assignment.GetWorkers(), func(m *weirv1.Member) bool { return m.TaskId == task.Id })
		})
		return len(workers) == n && len(job.Assignment.GetWorkers()) == n
	})
	return workers
}

// awaitSteps waits until the latest job has advanced by at least n steps, and returns by how many.
func (c *cluster) awaitSteps(n int) (advanced int) {
	from := c.trainingStep()
	await(c.t, "progress", nil, func() bool { advanced = c.trainingStep() - from; return advanced >= n })
	return advanced
}

// TestSIGTERMLosesNothingWithDrainGrace stops agents that have the only copy of some partitions.
func TestSIGTERMLosesNothingWithDrainGrace(t *testing.T) {
	t.Parallel()
	c := setUpCluster(t, 1, 0)
	agents := []*daemon{c.addSlowNode("--cpus", "2", "--drain-grace", "1h"), c.addSlowNode("--cpus", "2")}
	c.awaitReady()
	c.writeLargeWorkflow("{cpu: 0.25}", 64, "epochs: 100000", "workers: 2", "servers: 2", "copies: 1")
	c.laptop.mustRun("submit", "large.yaml")
	c.awaitSteps(1)
	agents[0].stop()
	c.awaitSteps(1)
	if lineage := c.latestJob().Assignment.GetLineage(); agents[0].err != nil || lineage != 1 {
		t.Fatalf("with the flag, the agent exits with %v, and the job is in lineage %d", agents[0].err, lineage)
	}
	c.daemons = []*daemon{c.daemons[0], agents[1], agents[0].machine.startDaemon("agent", "--cpus", "2", "--start-gateway=false", "--drain-grace", "100ms")}
	c.awaitReady()
	agents[1].stop()
	await(t, "a rollback without the flag", nil, func() bool { return c.latestJob().Assignment.GetLineage() > 1 })
	last := c.daemons[2]
	last.stop()
	if last.err != nil || !strings.Contains(last.output(), "the drain has not finished") {
		t.Errorf("without another node, the agent exits with %v after the grace period:\n%s", last.err, last.output())
	}
}

// TestTrainingOnSpotMachines loses the host of a worker every 30 seconds, and adds a new one. Every second host gets
// SIGTERM first. The others fall silent, and close no connection.
func TestTrainingOnSpotMachines(t *testing.T) {
	soak.Only(t)
	c := setUpCluster(t, 1, 0)
	agents := make(map[string]*daemon)
	addSpotNode := func() {
		agent := c.addSlowNode("--cpus", "1", "--label", "capacity=spot", "--drain-grace", "15s")
		agents[agent.machine.name] = agent
	}
	for _, zone := range []string{"a", "b"} { // On slow links to the servers, even undisturbed workers would wait for each other.
		c.addNode("--cpus", "2", "--memory", "4GiB", "--start-gateway=false", "--label", "capacity=fixed", "--label", "zone="+zone)
	}
	for range 5 {
		addSpotNode()
	}
	c.awaitReady()
	const resources = "{cpu: 1, servers: {where: {capacity: fixed}, spread: zone}}\n    where: {capacity: spot}"
	c.writeLargeWorkflow(resources, 160, "epochs: 1", "replicas: 4", "workers: 4", "servers: 2")
	undisturbed := c.trainLarge()
	const stepsPerEpoch = 91
	epochSeconds := stepsPerEpoch * undisturbed.Verdict.GetStepSeconds()
	if epochSeconds <= 0 {
		t.Fatalf("the undisturbed job has no step time: %v", undisturbed.Verdict)
	}
	numEpochs := int(spotTime.Seconds()/epochSeconds) + 1
	epochs := fmt.Sprint("epochs=", numEpochs)
	c.laptop.mustRun("submit", "large.yaml", "--set", "train."+epochs)
	c.awaitSteps(1)

	losses, next := 0, time.Now().Add(10*time.Second)
	for job := c.latestJob(); job.EndedAt == nil; job = c.latestJob() {
		time.Sleep(time.Second)
		if time.Now().Before(next) {
			continue
		}
		working := slices.DeleteFunc(job.Tasks, func(task *weirv1.Task) bool {
			return task.Role != weirv1.Role_ROLE_WORKER || task.State != weirv1.TaskState_TASK_STATE_RUNNING
		})
		if len(working) == 0 {
			continue
		}
		agent := agents[working[losses/2%len(working)].Node]
		if losses%2 == 0 {
			agent.stop()
		} else if output, err := agent.machine.command(t.Context(), "ip", "link", "set", netns.Interface, "down").CombinedOutput(); err != nil {
			t.Fatalf("ip: %v: %s", err, output)
		}
		agent.machine.powerOff()
		addSpotNode()
		losses, next = losses+1, next.Add(30*time.Second)
	}
	job := c.latestJob()
	// Goodput does not show the cost of the losses here: even undisturbed, the workers wait for each other for a varying share of each step.
	seconds := job.Ledger.GetProductiveSeconds() / job.Ledger.GetEttr()
	t.Logf("with %d hosts lost, the job has %.1f%% of the undisturbed speed", losses, 100*float64(numEpochs)*epochSeconds/seconds)
	t.Logf("one undisturbed epoch: %s\n%s: %s", undisturbed.Ledger.GetSummary(), epochs, job.Ledger.GetSummary())
	if job.Assignment.GetLineage() != 1 || job.Attempt != 1 || losses < 2 {
		t.Errorf("after %d losses: lineage %d, attempt %d; want no rollback", losses, job.Assignment.GetLineage(), job.Attempt)
	}
	c.writeLargeWorkflow("{cpu: 0.5}\n    where: {name: host1}", 160, "replicas: 4", "workers: 1", "servers: 1")
	if got, want := job.Outputs["digest"], c.trainLarge(epochs).Outputs["digest"]; got != want || got == "" {
		t.Errorf("the digest is %s, and %s on one undisturbed node", got, want)
	}
}

// TestLinksStayEvenThroughKillsAndScaling counts the bytes that the hosts of a job send.
func TestLinksStayEvenThroughKillsAndScaling(t *testing.T) {
	soak.Only(t)
	c := setUpCluster(t, 1, 0)
	for range 4 {
		c.addSlowNode("--cpus", "8")
	}
	c.awaitReady()
	c.writeLargeWorkflow("{cpu: 1, memory: 256MiB}", 240, "epochs: 100000", "replicas: 8", "workers: 8", "servers: 4")
	c.laptop.mustRun("submit", "large.yaml")
	sent := func() (bytes []int64) {
		for _, m := range c.nodes {
			n, err := m.host.SentBytes()
			if err != nil {
				t.Fatal(err)
			}
			bytes = append(bytes, n)
		}
		return bytes
	}
	busiestLink := func() (bytesPerStep int64) {
		c.awaitSteps(3) // It returns just after a progress report, so the counters match the step.
		before, steps := sent(), c.awaitSteps(60)
		for i, n := range sent() {
			bytesPerStep = max(bytesPerStep, (n-before[i])/int64(steps))
		}
		return bytesPerStep
	}
	first, workers := busiestLink(), c.awaitWorkers(8, "")
	for i := range 10 {
		victim := workers[(2+3*i)%8]
		if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", victim.Pid)); err != nil || !strings.HasPrefix(string(line), c.binary) {
			t.Fatalf("%s is not process %d: %q, %v", victim.Id, victim.Pid, line, err)
		}
		if err := syscall.Kill(int(victim.Pid), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		workers = c.awaitWorkers(8, victim.Id)
	}
	for _, n := range []int{5, 8} {
		c.laptop.mustRun("run", "scale", "last", "--workers", fmt.Sprint(n))
		var nodes []string
		for _, task := range c.awaitWorkers(n, "") {
			nodes = append(nodes, task.Node)
		}
		c.awaitSteps(3)
		t.Logf("%d workers on %v", n, nodes)
	}
	last := busiestLink()
	t.Logf("the busiest link carries %d bytes per step, at first %d", last, first)
	if 10*last > 11*first {
		t.Error("want at most 1.1 times as many")
	}
}
