package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/test/internal/release"
)

// longTraining is formatted with the path of the digits dataset and a number of epochs.
const longTraining = `apiVersion: weir/v1
kind: Workflow
name: long
seed: 7
inputs:
  data: {type: file, default: %q}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label, holdout: 0.2}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {layers: [{type: dense, units: 256, activation: relu}]}
      optimizer: {name: momentum, rate: 0.01}
      epochs: %d
      batch: 32
      replicas: 4
      partitions: 4
      workers: 2
      servers: 2
      checkpoint_every: 500
    resources: {cpu: 0.25, memory: 256MiB}
    restarts: 10
`

// planeAgents is a control plane with local agents, each of which has a separate home directory.
type planeAgents struct {
	*controlPlane
	running map[string]*exec.Cmd
}

func (a *planeAgents) start(name, program string, flags ...string) {
	a.t.Helper()
	home := filepath.Join(rootDir, "agent-"+name)
	if a.running[name] == nil {
		a.t.Cleanup(func() { stopServing(home) })
	}
	if err := os.MkdirAll(home, 0o755); err != nil {
		a.t.Fatal(err)
	}
	log, err := os.OpenFile(filepath.Join(rootDir, "plane-"+name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	command := exec.Command(program, "agent", "--name", name, "--coordinators", strings.Join(a.addresses, ","), "--serve-port", "0",
		"--storage", a.storage, "--dir", filepath.Join(home, "tasks"), "--metrics-listen", "")
	command.Args = append(command.Args, flags...)
	command.Env = append(baseEnvironment(home, "WEIR_TOKEN="+planeToken), a.agentEnvironment...)
	command.Stdout, command.Stderr = log, log
	command.SysProcAttr = exitWithParent()
	if err := command.Start(); err != nil {
		a.t.Fatal(err)
	}
	a.running[name] = command
}

// stopServing terminates the gateways and serving processes that outlive the agents with the given home directory.
func stopServing(home string) {
	for _, pattern := range []string{"*/gateway.json", "*/tasks/*/record.json"} {
		paths, _ := filepath.Glob(filepath.Join(home, ".local", "state", "weir", "serving", pattern)) // The pattern is valid.
		for _, path := range paths {
			var record struct {
				PID   int               // of a gateway
				Trace struct{ PID int } // of a serving process
			}
			if content, err := os.ReadFile(path); err == nil && json.Unmarshal(content, &record) == nil {
				if pid := max(record.PID, record.Trace.PID); pid > 0 {
					_ = syscall.Kill(pid, syscall.SIGTERM) // It may have exited already.
				}
			}
		}
	}
}

// stop shuts an agent down gracefully, as systemd would.
func (a *planeAgents) stop(name string) {
	_ = a.running[name].Process.Signal(os.Interrupt) // It may have exited already.
	_ = a.running[name].Wait()                       // The exit status does not matter.
}

// awaitAgents waits until all agents that were started are connected.
func (a *planeAgents) awaitAgents() {
	a.t.Helper()
	isAway := func(node *weirv1.Node) bool { return !node.Connected }
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		response, err := a.client.Control().ListNodes(a.t.Context(), &weirv1.ListNodesRequest{})
		if err == nil && len(response.Nodes) == len(a.running) && !slices.ContainsFunc(response.Nodes, isAway) {
			return
		}
	}
	a.t.Fatal("an agent has not joined")
}

// awaitVersion waits until a training job has advanced by the given number of steps, and returns the step that it has
// reached. The job must not end meanwhile.
func (a *planeAgents) awaitVersion(run string, extra uint64) uint64 {
	a.t.Helper()
	start, known := uint64(0), false
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		response, err := a.client.Control().GetRun(a.t.Context(), &weirv1.GetRunRequest{Run: run})
		if err != nil {
			a.t.Fatal(err)
		}
		if response.Run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			a.t.Fatal("the training job ended too early; raise its epochs")
		}
		for _, progress := range response.Progress {
			if !known && progress.Version > 0 {
				start, known = progress.Version, true
			} else if progress.Version >= start+extra {
				return progress.Version
			}
		}
	}
	a.t.Fatalf("run %s makes no progress: %s", run, a.runsSnapshot())
	return 0
}

// awaitDigest waits for a run of longTraining to succeed. Only a stall times out: on a busy machine, training takes many
// times longer than on an idle one.
func (a *planeAgents) awaitDigest(run string) (digest string, restarts uint32) {
	a.t.Helper()
	var version uint64
	for advanced := time.Now(); time.Since(advanced) < hang.Timeout; time.Sleep(50 * time.Millisecond) {
		response, err := a.client.Control().GetRun(a.t.Context(), &weirv1.GetRunRequest{Run: run})
		if err != nil {
			a.t.Fatal(err)
		}
		if state := response.Run.State; state == weirv1.RunState_RUN_STATE_SUCCEEDED {
			train := response.Run.Steps[slices.IndexFunc(response.Run.Steps, func(s *weirv1.Step) bool { return s.Name == "train" })]
			return train.Outputs["digest"], train.Restarts
		} else if state != weirv1.RunState_RUN_STATE_RUNNING {
			a.t.Fatalf("run %s is %v: %v", run, state, response.Run.Failure)
		}
		for _, progress := range response.Progress {
			if progress.Version > version {
				version, advanced = progress.Version, time.Now()
			}
		}
	}
	a.t.Fatalf("run %s has stalled at version %d: %s", run, version, a.runsSnapshot())
	return "", 0
}

// submitWith submits a workflow with the command of a release, and returns the ID of the run.
func (a *planeAgents) submitWith(t *testing.T, commit, workflow string) string {
	t.Helper()
	spec := filepath.Join(t.TempDir(), "workflow.yaml")
	writeTestFile(t, spec, workflow)
	arguments := []string{"submit", spec, "-o", "json"}
	if commit != release.First { // Later releases would reuse the previous run's model from the step cache.
		arguments = append(arguments, "--fresh")
	}
	environment := baseEnvironment(t.TempDir(), "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+strings.Join(a.addresses, ","))
	output := run(t, buildRelease(t, commit), environment, arguments...)
	var record struct{ ID string }
	if err := json.Unmarshal([]byte(output.stdout), &record); err != nil || record.ID == "" {
		t.Fatalf("unexpected output of submit: %s%s", output.stdout, output.stderr)
	}
	return record.ID
}

// An upgrade can pause halfway. Workers and servers of both releases then exchange gradients, updates and norms.
func TestTrainingSpansReleases(t *testing.T) {
	soak.Only(t)
	workflow := fmt.Sprintf(longTraining, absPath(t, "..", "..", "examples", "digits", "digits.csv.gz"), 30)
	workflow = edit.First(workflow, "replicas: 4", "replicas: 5\n      clip_norm: 0.5")
	commit := release.Latest()
	agents := &planeAgents{startControlPlane(t, "local", []string{t.TempDir()}), make(map[string]*exec.Cmd)}
	addNode := func(name, program string) {
		agents.start(name, program, "--cpus", "1") // Five workers do not fit.
		t.Cleanup(func() { agents.stop(name) })
		agents.awaitAgents()
	}
	addNode(commit+"-old", buildRelease(t, commit))
	want, _ := agents.awaitDigest(agents.submitWith(t, commit, workflow))

	addNode(commit+"-new", weirBinary(t))
	id := agents.submitWith(t, commit, edit.First(workflow, "workers: 2", "workers: 5"))
	if got, restarts := agents.awaitDigest(id); got != want || restarts > 0 {
		t.Errorf("digest = %s after %d restarts, want %s as with the earlier release alone", got, restarts, want)
	}
	response, err := agents.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id})
	if err != nil {
		t.Fatal(err)
	}
	placements := make(map[string]bool)
	for _, task := range runview.Step(response.Run, "train").GetTasks() {
		placements[fmt.Sprint(task.Role, " on ", task.Node)] = true
	}
	if len(placements) != 4 {
		t.Errorf("the job had %v, want both roles on both nodes", placements)
	}
}

// A training job continues while every coordinator and agent is upgraded to the current build, and ends with the same digest.
func TestTrainingContinuesDuringUpgrade(t *testing.T) {
	soak.Only(t)
	const epochs = 2200 // 26,400 steps, of which replacing every process of the cluster takes up to 17,000
	workflow := fmt.Sprintf(longTraining, absPath(t, "..", "..", "examples", "digits", "digits.csv.gz"), epochs)
	startRelease(t, release.Latest()).upgradeDuring(release.Latest(), workflow)
}

// The job writes checkpoints of both releases. Its model must also be as good a start for the next day as the undisturbed one.
func TestLargeTableContinuesDuringUpgrade(t *testing.T) {
	soak.Only(t)
	data := filepath.Join(t.TempDir(), "day.csv")
	var clicks strings.Builder
	clicks.WriteString("click,price,user\n")
	for user := range numUsers {
		fmt.Fprintf(&clicks, "%d,%d,user-%d\n", user%2, user%100, user)
	}
	writeTestFile(t, data, clicks.String())
	workflow := func(from string, epochs int) string {
		text := edit.First(daysWorkflow, "day: {type: file}", fmt.Sprintf("day: {type: file, default: %q}", data))
		text = edit.First(text, "days@latest or none", from+"\n      again: true")
		text = edit.First(text, "epochs: 1", fmt.Sprint("epochs: ", epochs))
		return edit.First(text, "checkpoint_every: 2", "checkpoint_every: 500\n      workers: 2\n      servers: 2\n    resources: {cpu: 0.25}\n    restarts: 10")
	}
	commit := release.Latest()
	agents := startRelease(t, commit)
	agents.upgradeDuring(commit, workflow("absent@latest or none", 60))

	want, _ := agents.awaitDigest(agents.submitWith(t, commit, workflow("days@1", 1)))
	if got, _ := agents.awaitDigest(agents.submitWith(t, commit, workflow("days@2", 1))); got != want {
		t.Errorf("the next day has the digest %s, and %s after the undisturbed job", got, want)
	}
}

// startRelease starts three coordinators and two agents of a release.
func startRelease(t *testing.T, commit string) *planeAgents {
	old := buildRelease(t, commit)
	agents := &planeAgents{startControlPlaneWith(t, old, "local", threeTempDirs(t)), make(map[string]*exec.Cmd)}
	for _, name := range []string{commit + "-a", commit + "-b"} {
		agents.start(name, old)
		t.Cleanup(func() { agents.stop(name) })
	}
	return agents
}

// upgradeDuring runs a workflow twice, and replaces every process of the cluster during the second run. The digests must be equal.
func (a *planeAgents) upgradeDuring(commit, workflow string) {
	t, current := a.t, weirBinary(a.t)
	start := time.Now()
	want, _ := a.awaitDigest(a.submitWith(t, commit, workflow))
	t.Logf("undisturbed on %s: %s in %v", commit, want, time.Since(start).Round(time.Second))

	id := a.submitWith(t, commit, workflow)
	a.awaitVersion(id, 100)
	for _, coordinator := range []string{"c1", "c2", "c3"} {
		a.kill(coordinator)
		a.binary = current
		a.controlPlane.start(coordinator)
		a.awaitStable()
		t.Logf("%s upgraded: version %d", coordinator, a.awaitVersion(id, 1))
	}
	for _, name := range slices.Sorted(maps.Keys(a.running)) {
		before := a.awaitVersion(id, 1)
		a.stop(name)
		a.start(name, current)
		t.Logf("%s upgraded: version %d before, %d when training resumed", name, before, a.awaitVersion(id, 1))
	}
	got, restarts := a.awaitDigest(id)
	if got != want {
		t.Errorf("digest = %s, want %s as without an upgrade", got, want)
	}
	t.Logf("same model after %d restarts", restarts)
	response, err := a.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id})
	if err != nil {
		t.Fatal(err)
	}
	for _, event := range response.Run.Events {
		if event.Kind == weirv1.EventKind_EVENT_KIND_ASSIGNED || event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST {
			t.Logf("%s %s", event.Time.AsTime().Format("15:04:05.000"), event.Message)
		}
	}
}
