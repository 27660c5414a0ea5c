package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// pausableCluster is a cluster whose processes can be suspended temporarily.
type pausableCluster struct {
	client *control.Client
	agent  int
	leader func() int // returns the PID
	nodes  int
}

// pause suspends a process for a duration, which simulates a VM migration or heavy swapping.
func pause(t *testing.T, pid int, duration time.Duration) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	time.Sleep(duration)
	// The process may have been killed because its run ended in the meantime.
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil && !errors.Is(err, syscall.ESRCH) {
		t.Fatal(err)
	}
}

// awaitNodes waits until all nodes are connected and returns the time that it took.
func (p *pausableCluster) awaitNodes(t *testing.T) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		response, err := p.client.Control().ListNodes(ctx, &weirv1.ListNodesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		connected := 0
		for _, node := range response.Nodes {
			if node.Connected {
				connected++
			}
		}
		if connected == p.nodes {
			return time.Since(start)
		}
	}
}

func (p *pausableCluster) submit(t *testing.T, spec string, inputs map[string]string) string {
	t.Helper()
	response, err := p.client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: "x.yaml", Spec: spec, Inputs: inputs, Fresh: true})
	if err != nil {
		t.Fatal(err)
	}
	return response.Run.Id
}

// await polls a run until done returns true.
func (p *pausableCluster) await(t *testing.T, id string, done func(*weirv1.Run) bool) *weirv1.Run {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	for {
		response, err := p.client.Control().GetRun(ctx, &weirv1.GetRunRequest{Run: id})
		if err != nil {
			t.Fatal(err)
		}
		if done(response.Run) {
			return response.Run
		}
		if response.Run.EndedAt != nil {
			t.Fatalf("run ended as %v: %v", response.Run.State, response.Run.Failure)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func hasSucceeded(run *weirv1.Run) bool { return run.State == weirv1.RunState_RUN_STATE_SUCCEEDED }

// lostTasks returns the messages about the lost processes of a run. It ignores tasks that had no process yet.
func lostTasks(run *weirv1.Run) (lost []string) {
	for _, event := range run.Events {
		if event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST && event.Pid != 0 {
			lost = append(lost, event.Message)
		}
	}
	return lost
}

// pid returns the PID of the training task in a slot, such as "worker/0".
func (p *pausableCluster) pid(t *testing.T, run *weirv1.Run, slot string) int {
	t.Helper()
	for _, task := range run.Steps[1].Tasks {
		if strings.Contains(task.Id, "/"+slot+"/") && task.State == weirv1.TaskState_TASK_STATE_RUNNING {
			return int(task.Pid)
		}
	}
	t.Fatalf("%s has no process", slot)
	return 0
}

// versionHistory lists when the leader reported each new version of a training job.
type versionHistory []seenVersion

type seenVersion struct {
	version uint64
	at      time.Time
}

// longestGap returns the longest interval without a new training step.
func (h versionHistory) longestGap() (longest time.Duration) {
	for i := 1; i < len(h); i++ {
		longest = max(longest, h[i].at.Sub(h[i-1].at))
	}
	return longest
}

// watchVersions records the progress of a training job until stop is called.
func (p *pausableCluster) watchVersions(t *testing.T, run string) (stop func() versionHistory) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var history versionHistory
	wg.Go(func() {
		var newest uint64
		for ctx.Err() == nil {
			response, err := p.client.Control().WatchRun(ctx, &weirv1.WatchRunRequest{Run: run})
			for err == nil {
				var now *weirv1.WatchRunResponse
				if now, err = response.Recv(); err != nil {
					break
				}
				for _, progress := range now.Progress {
					if progress.Version > newest {
						newest = progress.Version
						history = append(history, seenVersion{newest, time.Now()})
					}
				}
				if now.Run.EndedAt != nil {
					return
				}
			}
		}
	})
	return func() versionHistory {
		cancel()
		wg.Wait()
		return history
	}
}

// Other processes take over the work of a suspended process, and it rejoins the job when it resumes.
func TestSuspendedProcessDoesNotStallTraining(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	p := pausableDevCluster(t)
	example, data := digitsExample(t)
	spec := edit.All(example, "servers: 2", "servers: 3\n      copies: 2", "workers: 2", "workers: 3", "checkpoint_every: 50", "checkpoint_every: 100")
	train := func() string {
		return p.submit(t, spec, map[string]string{"data": data, "epochs": "1000"})
	}
	digest := p.await(t, train(), hasSucceeded).Steps[1].Outputs["digest"]
	const short, long = 5 * time.Second, 30 * time.Second
	for slot, duration := range map[string]time.Duration{"worker/0": long, "ps/0": long, "worker/2": short, "ps/2": short} {
		id := train()
		run := p.await(t, id, func(run *weirv1.Run) bool { return run.Steps[1].Checkpoint != nil })
		stop := p.watchVersions(t, id)
		pause(t, p.pid(t, run, slot), duration)
		run = p.await(t, id, hasSucceeded)
		t.Logf("%s stopped for %v: training stalled for %v", slot, duration, stop().longestGap().Round(10*time.Millisecond))
		if lost := lostTasks(run); len(lost) > 0 || run.Steps[1].Outputs["digest"] != digest || run.Steps[1].Assignment.GetLineage() > 1 {
			t.Errorf("%s stopped for %v: lost %v, lineage %d, digest %s, want %s",
				slot, duration, lost, run.Steps[1].Assignment.GetLineage(), run.Steps[1].Outputs["digest"], digest)
		}
	}
}

// prober sends prediction requests periodically and records the longest gap between successful responses.
type prober struct {
	stop       context.CancelFunc
	wg         sync.WaitGroup
	longestGap time.Duration
	failed     int
}

func startProber(t *testing.T, endpoint string) *prober {
	ctx, cancel := context.WithCancel(t.Context())
	p := &prober{stop: cancel}
	p.wg.Go(func() {
		for last := time.Now(); ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			code, _, err := infer(endpoint, "digits", 64)
			if err != nil || code != http.StatusOK {
				p.failed++
				continue
			}
			p.longestGap, last = max(p.longestGap, time.Since(last)), time.Now()
		}
	})
	return p
}

// pausableDevCluster returns a pooled 'weir dev' cluster.
func pausableDevCluster(t *testing.T) *pausableCluster {
	t.Helper()
	c := pooledCluster(t)
	c.stopPauses()
	t.Cleanup(func() { c.stopPauses = startRandomPauses(c.pausableProcesses) }) // for the next test that gets it
	p := &pausableCluster{nodes: 1, client: c.connect(t)}
	find := func(command string) int {
		for pid, line := range c.processes() {
			if strings.HasPrefix(line, c.binary+" "+command+" ") {
				return pid
			}
		}
		t.Fatalf("no process runs weir %s", command)
		return 0
	}
	p.agent = find("agent")
	p.leader = func() int { return find("coordinator --id " + leaderOf(t, p.client)) }
	return p
}

func leaderOf(t *testing.T, client *control.Client) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	response, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(response.Coordinators, (*weirv1.Coordinator).GetLeader)
	return response.Coordinators[max(i, 0)].Id
}

// pausableTwoNodeCluster starts three coordinators and two agents.
func pausableTwoNodeCluster(t *testing.T) *pausableCluster {
	t.Helper()
	plane := startControlPlane(t, "local", threeTempDirs(t))
	p := &pausableCluster{client: plane.client, nodes: 2}
	p.leader = func() int { return plane.processes[plane.leader()].Process.Pid }
	home := t.TempDir()
	var serving []int
	t.Cleanup(func() { // Gateways and serving processes outlive their agents.
		stopServing(home)
		for _, pid := range serving {
			_ = syscall.Kill(pid, syscall.SIGKILL) // It may have exited already.
		}
	})
	for i := range p.nodes {
		var log bytes.Buffer
		agent := exec.Command(plane.binary, "agent", "--coordinators", strings.Join(plane.addresses, ","), "--name", fmt.Sprint("n", i+1),
			"--storage", plane.storage, "--serve-port", "0", "--metrics-listen", "", "--cache", t.TempDir())
		agent.Env = baseEnvironment(home, "WEIR_TOKEN="+planeToken)
		agent.Stdout, agent.Stderr = &log, &log
		agent.SysProcAttr = exitWithParent()
		if err := agent.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = agent.Process.Signal(syscall.SIGTERM) // It may have exited already.
			_ = agent.Wait()
			if t.Failed() {
				t.Logf("agent %d:\n%s", i+1, &log)
			}
		})
		p.agent = agent.Process.Pid
	}
	t.Cleanup(func() { serving = p.servingProcesses(t) })
	p.awaitNodes(t)
	return p
}

// servingProcesses returns the PIDs of all running serving processes.
func (p *pausableCluster) servingProcesses(t *testing.T) (pids []int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), hang.Timeout)
	defer cancel()
	response, err := p.client.Control().ListDeployments(ctx, &weirv1.ListDeploymentsRequest{})
	if err != nil {
		t.Error(err)
	}
	for _, deployment := range response.GetDeployments() {
		for _, task := range deployment.Tasks {
			if task.State == weirv1.TaskState_TASK_STATE_RUNNING && task.Pid > 0 {
				pids = append(pids, int(task.Pid))
			}
		}
	}
	return pids
}

const longCommand = "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [sleep, '%d']}, resources: {cpu: 0.1}}}}"

// A node whose agent was suspended for longer than its lease reconnects when the agent resumes, and its tasks keep
// running.
func TestSuspendedAgentReconnects(t *testing.T) {
	t.Parallel()
	p := pausableDevCluster(t)
	command := p.submit(t, fmt.Sprintf(longCommand, 14), nil)
	p.await(t, command, func(run *weirv1.Run) bool { return len(run.Steps[0].Tasks) > 0 && run.Steps[0].Tasks[0].Pid != 0 })
	pause(t, p.agent, 13500*time.Millisecond)
	t.Logf("the node reconnected after %v", p.awaitNodes(t).Round(time.Millisecond))
	if lost := lostTasks(p.await(t, command, hasSucceeded)); len(lost) > 0 {
		t.Errorf("lost: %v", lost)
	}
}

// TestPauses suspends agents and leaders for various durations while a training job, a command and a deployment are
// running.
func TestPauses(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *pausableCluster{"weir dev": pausableDevCluster, "3 coordinators, 2 agents": pausableTwoNodeCluster} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // The test mostly sleeps.
			pauseInTurn(t, start(t))
		})
	}
}

func pauseInTurn(t *testing.T, p *pausableCluster) {
	t.Helper()
	example, data := digitsExample(t)
	train := func() string { return p.submit(t, example, map[string]string{"data": data, "epochs": "1000"}) }
	baseline := p.await(t, train(), hasSucceeded)
	var endpoint string
	if err := json.Unmarshal([]byte(baseline.Steps[len(baseline.Steps)-1].Outputs["endpoint"]), &endpoint); err != nil {
		t.Fatal(err)
	}
	digest := baseline.Steps[1].Outputs["digest"]
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "STOPPED\tFOR\tNODES BACK AFTER\tLONGEST WITHOUT PREDICTION\tPROCESSES LOST\tDIGEST")
	for _, user := range []string{"agent", "leader"} {
		for _, duration := range []time.Duration{5 * time.Second, 13500 * time.Millisecond, 30 * time.Second} {
			command := p.submit(t, fmt.Sprintf(longCommand, int(duration.Seconds())+5), nil)
			training := train()
			p.await(t, training, func(run *weirv1.Run) bool { return run.Steps[1].Assignment != nil })
			pid := p.agent
			if user == "leader" {
				pid = p.leader()
			}
			probe := startProber(t, endpoint)
			pause(t, pid, duration)
			rejoinTime := p.awaitNodes(t)
			trained := p.await(t, training, hasSucceeded)
			probe.stop()
			probe.wg.Wait()
			lost := append(lostTasks(trained), lostTasks(p.await(t, command, hasSucceeded))...)
			verdict := "same"
			if trained.Steps[1].Outputs["digest"] != digest {
				verdict = "OTHER"
			}
			fmt.Fprintf(w, "%s\t%v\t%v\t%v\t%d\t%s\n", user, duration, rejoinTime.Round(time.Millisecond), probe.longestGap.Round(time.Millisecond), len(lost), verdict)
			if len(lost) > 0 || verdict != "same" || probe.failed > 0 {
				t.Errorf("%s stopped for %v: lost %v, digest %s, %d requests failed", user, duration, lost, verdict, probe.failed)
			}
		}
	}
	w.Flush()
	t.Logf("\n%s", &table)
}

// digitsExample returns the spec of examples/digits, and the path of its data as a JSON value.
func digitsExample(t *testing.T) (spec, data string) {
	t.Helper()
	dir := absPath(t, "..", "..", "examples", "digits")
	example, err := os.ReadFile(filepath.Join(dir, "digits.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	return string(example), strconv.Quote(filepath.Join(dir, "digits.csv.gz"))
}
