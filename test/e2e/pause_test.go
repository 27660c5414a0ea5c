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
)

// pausable is a cluster whose processes can be stopped for a while.
type pausable struct {
	client *control.Client
	agent  int
	leader func() int // process id
	nodes  int
}

// pause stops a process and lets it go on later, as a machine that is moved or swaps does.
func pause(t *testing.T, pid int, duration time.Duration) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	time.Sleep(duration) // is what is tested
	// Its run may have ended without it.
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil && !errors.Is(err, syscall.ESRCH) {
		t.Fatal(err)
	}
}

// awaitNodes returns how long it takes until all nodes are connected.
func (p *pausable) awaitNodes(t *testing.T) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		answer, err := p.client.Control().ListNodes(ctx, &weirv1.ListNodesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		connected := 0
		for _, node := range answer.Nodes {
			if node.Connected {
				connected++
			}
		}
		if connected == p.nodes {
			return time.Since(began)
		}
	}
}

func (p *pausable) submit(t *testing.T, spec string, inputs map[string]string) string {
	t.Helper()
	answer, err := p.client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: "x.yaml", Spec: spec, Inputs: inputs, Fresh: true})
	if err != nil {
		t.Fatal(err)
	}
	return answer.Run.Id
}

// await returns a run when done says so.
func (p *pausable) await(t *testing.T, id string, done func(*weirv1.Run) bool) *weirv1.Run {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	for {
		answer, err := p.client.Control().GetRun(ctx, &weirv1.GetRunRequest{Run: id})
		if err != nil {
			t.Fatal(err)
		}
		if done(answer.Run) {
			return answer.Run
		}
		if answer.Run.EndedAt != nil {
			t.Fatalf("run ended as %v: %v", answer.Run.State, answer.Run.Failure)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func ended(run *weirv1.Run) bool { return run.State == weirv1.RunState_RUN_STATE_SUCCEEDED }

// losses says which processes of a run were lost. A task without a process has lost nothing.
func losses(run *weirv1.Run) (lost []string) {
	for _, event := range run.Events {
		if event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST && event.Pid != 0 {
			lost = append(lost, event.Message)
		}
	}
	return lost
}

// pid returns the process with this role and number in a training.
func (p *pausable) pid(t *testing.T, run *weirv1.Run, place string) int {
	t.Helper()
	for _, task := range run.Steps[1].Tasks {
		if strings.Contains(task.Id, "/"+place+"/") && task.State == weirv1.TaskState_TASK_STATE_RUNNING {
			return int(task.Pid)
		}
	}
	t.Fatalf("%s has no process", place)
	return 0
}

// stillness returns the longest time between two new versions of a training, from the call on until stop is called.
func (p *pausable) stillness(t *testing.T, run string) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	var longest time.Duration
	watching.Go(func() {
		newest, last := uint64(0), time.Now()
		for ctx.Err() == nil {
			answer, err := p.client.Control().WatchRun(ctx, &weirv1.WatchRunRequest{Run: run})
			for err == nil {
				var now *weirv1.WatchRunResponse
				if now, err = answer.Recv(); err != nil {
					break
				}
				for _, progress := range now.Progress {
					if progress.Version > newest {
						longest = max(longest, time.Since(last))
						newest, last = progress.Version, time.Now()
					}
				}
				if now.Run.EndedAt != nil {
					return
				}
			}
		}
	})
	return func() time.Duration {
		cancel()
		watching.Wait()
		return longest
	}
}

// Others do the work of a process that stands still, and use it again when it is back.
func TestFrozenProcessesHoldNobodyUp(t *testing.T) {
	onlyInSoak(t)
	p := developmentCluster(t)
	example, data := digitsExample(t)
	spec := strings.NewReplacer("servers: 2", "servers: 3\n      copies: 2", "workers: 2", "workers: 3", "checkpoint_every: 50", "checkpoint_every: 100").Replace(example)
	train := func() string {
		return p.submit(t, spec, map[string]string{"data": data, "epochs": "1000"})
	}
	digest := p.await(t, train(), ended).Steps[1].Outputs["digest"]
	const short, long = 5 * time.Second, 30 * time.Second
	for place, duration := range map[string]time.Duration{"worker/0": long, "ps/0": long, "worker/2": short, "ps/2": short} {
		id := train()
		run := p.await(t, id, func(run *weirv1.Run) bool { return run.Steps[1].Checkpoint != nil })
		stop := p.stillness(t, id)
		pause(t, p.pid(t, run, place), duration)
		run = p.await(t, id, ended)
		t.Logf("%s stopped for %v: no new version for %v", place, duration, stop().Round(10*time.Millisecond))
		if lost := losses(run); len(lost) > 0 || run.Steps[1].Outputs["digest"] != digest || run.Steps[1].Assignment.GetLineage() > 1 {
			t.Errorf("%s stopped for %v: lost %v, lineage %d, digest %s, want %s",
				place, duration, lost, run.Steps[1].Assignment.GetLineage(), run.Steps[1].Outputs["digest"], digest)
		}
	}
}

// asker asks a model all the time, and knows the longest time without an answer.
type asker struct {
	stop    context.CancelFunc
	working sync.WaitGroup
	longest time.Duration
	failed  int
}

func ask(t *testing.T, endpoint string) *asker {
	ctx, cancel := context.WithCancel(t.Context())
	a := &asker{stop: cancel}
	a.working.Go(func() {
		for last := time.Now(); ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			code, _, err := infer(endpoint, "digits", 64)
			if err != nil || code != http.StatusOK {
				a.failed++
				continue
			}
			a.longest, last = max(a.longest, time.Since(last)), time.Now()
		}
	})
	return a
}

// developmentCluster describes a 'weir dev'.
func developmentCluster(t *testing.T) *pausable {
	t.Helper()
	c := pooledCluster(t)
	p := &pausable{nodes: 1, client: c.connect(t)}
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
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	answer, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(answer.Coordinators, (*weirv1.Coordinator).GetLeader)
	return answer.Coordinators[max(i, 0)].Id
}

// twoNodes starts three coordinators and two agents.
func twoNodes(t *testing.T) *pausable {
	t.Helper()
	plane := startControlPlane(t, "local", inFolders(t))
	p := &pausable{client: plane.client, nodes: 2}
	p.leader = func() int { return plane.processes[plane.leader()].Process.Pid }
	home := t.TempDir()
	var serving []int
	t.Cleanup(func() { // These outlive their agents.
		endGateways(home)
		for _, pid := range serving {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
	})
	for i := range p.nodes {
		var log bytes.Buffer
		agent := exec.Command(plane.binary, "agent", "--coordinators", strings.Join(plane.addresses, ","), "--name", fmt.Sprint("n", i+1),
			"--storage", plane.storage, "--serve-port", "0", "--metrics-listen", "", "--cache", t.TempDir())
		agent.Env = baseEnvironment(home, "WEIR_TOKEN="+planeToken)
		agent.Stdout, agent.Stderr = &log, &log
		agent.SysProcAttr = endWithParent()
		if err := agent.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = agent.Process.Signal(syscall.SIGTERM) // it may have ended by itself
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

// servingProcesses returns the ids of those that answer for some model.
func (p *pausable) servingProcesses(t *testing.T) (pids []int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), patience)
	defer cancel()
	answer, err := p.client.Control().ListDeployments(ctx, &weirv1.ListDeploymentsRequest{})
	if err != nil {
		t.Error(err)
	}
	for _, deployment := range answer.GetDeployments() {
		for _, task := range deployment.Tasks {
			if task.State == weirv1.TaskState_TASK_STATE_RUNNING && task.Pid > 0 {
				pids = append(pids, int(task.Pid))
			}
		}
	}
	return pids
}

const longCommand = "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [sleep, '%d']}, resources: {cpu: 0.1}}}}"

// A node whose agent stood still for longer than its lease is back at once, and what it runs goes on.
func TestAgentThatStoodStillIsBack(t *testing.T) {
	t.Parallel()
	p := developmentCluster(t)
	command := p.submit(t, fmt.Sprintf(longCommand, 14), nil)
	p.await(t, command, func(run *weirv1.Run) bool { return len(run.Steps[0].Tasks) > 0 && run.Steps[0].Tasks[0].Pid != 0 })
	pause(t, p.agent, 13500*time.Millisecond)
	t.Logf("the node is back after %v", p.awaitNodes(t).Round(time.Millisecond))
	if lost := losses(p.await(t, command, ended)); len(lost) > 0 {
		t.Errorf("lost: %v", lost)
	}
}

// TestPauses stops agents and leaders for several times, while a training, a command and a model work.
func TestPauses(t *testing.T) {
	onlyInSoak(t)
	for name, start := range map[string]func(*testing.T) *pausable{"weir dev": developmentCluster, "3 coordinators, 2 agents": twoNodes} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // Most of the time passes in pauses.
			pauseInTurn(t, start(t))
		})
	}
}

func pauseInTurn(t *testing.T, p *pausable) {
	t.Helper()
	example, data := digitsExample(t)
	train := func() string { return p.submit(t, example, map[string]string{"data": data, "epochs": "1000"}) }
	undisturbed := p.await(t, train(), ended)
	var endpoint string
	if err := json.Unmarshal([]byte(undisturbed.Steps[len(undisturbed.Steps)-1].Outputs["endpoint"]), &endpoint); err != nil {
		t.Fatal(err)
	}
	digest := undisturbed.Steps[1].Outputs["digest"]
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "STOPPED\tFOR\tNODES BACK AFTER\tLONGEST WITHOUT PREDICTION\tPROCESSES LOST\tDIGEST")
	for _, who := range []string{"agent", "leader"} {
		for _, duration := range []time.Duration{5 * time.Second, 13500 * time.Millisecond, 20 * time.Second, time.Minute} {
			command := p.submit(t, fmt.Sprintf(longCommand, int(duration.Seconds())+5), nil)
			training := train()
			p.await(t, training, func(run *weirv1.Run) bool { return run.Steps[1].Assignment != nil })
			pid := p.agent
			if who == "leader" {
				pid = p.leader()
			}
			asker := ask(t, endpoint)
			pause(t, pid, duration)
			back := p.awaitNodes(t)
			trained := p.await(t, training, ended)
			asker.stop()
			asker.working.Wait()
			lost := append(losses(trained), losses(p.await(t, command, ended))...)
			same := "same"
			if trained.Steps[1].Outputs["digest"] != digest {
				same = "OTHER"
			}
			fmt.Fprintf(w, "%s\t%v\t%v\t%v\t%d\t%s\n", who, duration, back.Round(time.Millisecond), asker.longest.Round(time.Millisecond), len(lost), same)
			if len(lost) > 0 || same != "same" || asker.failed > 0 {
				t.Errorf("%s stopped for %v: lost %v, digest %s, %d questions failed", who, duration, lost, same, asker.failed)
			}
		}
	}
	w.Flush()
	t.Logf("\n%s", &table)
}

// digitsExample returns the workflow of the example, and its data as an input.
func digitsExample(t *testing.T) (spec, data string) {
	t.Helper()
	folder := absPath(t, "..", "..", "examples", "digits")
	example, err := os.ReadFile(filepath.Join(folder, "digits.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	return string(example), strconv.Quote(filepath.Join(folder, "digits.csv.gz"))
}
