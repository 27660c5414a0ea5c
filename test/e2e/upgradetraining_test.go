package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// earlierReleases are those from which a running cluster can be upgraded; the last one is the newest before this program.
var earlierReleases = []string{firstRelease, "fa95979", "b9b8e6a1", "d5192cf2"}

// longTraining takes a minute or two: long enough for every process of the cluster to be replaced.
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
      epochs: 2500
      batch: 32
      replicas: 4
      partitions: 4
      workers: 2
      servers: 2
      checkpoint_every: 500
    resources: {cpu: 0.25, memory: 256MiB}
    restarts: 10
`

// planeAgents are the machines of a control plane: agents on this one, each with folders of its own.
type planeAgents struct {
	*controlPlane
	running map[string]*exec.Cmd
}

func (a *planeAgents) start(name, program string) {
	a.t.Helper()
	home := filepath.Join(folder, "agent-"+name)
	if a.running[name] == nil {
		a.t.Cleanup(func() { endGateways(home) })
	}
	if err := os.MkdirAll(home, 0o755); err != nil {
		a.t.Fatal(err)
	}
	log, err := os.OpenFile(filepath.Join(folder, "plane-"+name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	command := exec.Command(program, "agent", "--name", name, "--coordinators", strings.Join(a.addresses, ","), "--serve-port", "0",
		"--storage", a.storage, "--dir", filepath.Join(home, "tasks"), "--metrics-listen", "")
	command.Env = baseEnvironment(home, "WEIR_TOKEN="+planeToken)
	command.Stdout, command.Stderr = log, log
	command.SysProcAttr = endWithParent()
	if err := command.Start(); err != nil {
		a.t.Fatal(err)
	}
	a.running[name] = command
}

// endGateways ends what outlives the agents of a home: the gateway, of which there is one for each folder.
func endGateways(home string) {
	places, _ := filepath.Glob(filepath.Join(home, ".local", "state", "weir", "serving", "*", "gateway.json")) // fails for no valid pattern
	for _, place := range places {
		var said gatewayRecord
		if content, err := os.ReadFile(place); err == nil && json.Unmarshal(content, &said) == nil && said.PID > 0 {
			_ = syscall.Kill(said.PID, syscall.SIGTERM) // it may have ended
		}
	}
}

// stop ends an agent as systemd does.
func (a *planeAgents) stop(name string) {
	_ = a.running[name].Process.Signal(os.Interrupt) // it may have ended by itself
	_ = a.running[name].Wait()                       // says how it ended
}

// awaitVersion waits until a training has got past its version by some more, and returns where it is then.
func (a *planeAgents) awaitVersion(run string, more uint64) uint64 {
	a.t.Helper()
	begin, known := uint64(0), false
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		answer, err := a.client.Control().GetRun(a.t.Context(), &weirv1.GetRunRequest{Run: run})
		if err != nil {
			a.t.Fatal(err)
		}
		if answer.Run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			return 0
		}
		for _, progress := range answer.Progress {
			if !known && progress.Version > 0 {
				begin, known = progress.Version, true
			} else if progress.Version >= begin+more {
				return progress.Version
			}
		}
	}
	a.t.Fatalf("run %s does not get on: %s", run, a.known())
	return 0
}

// A training goes on while every coordinator and every agent below it is replaced by one of today, and ends in the same bits.
func TestTrainingGoesOnThroughUpgrades(t *testing.T) {
	onlyInSoak(t)
	current := weirBinary(t)
	data := absPath(t, "..", "..", "examples", "digits", "digits.csv.gz")
	for _, release := range earlierReleases {
		t.Run(release, func(t *testing.T) {
			old := buildRelease(t, release)
			agents := &planeAgents{startPlaneOf(t, old, "local", inFolders(t)), make(map[string]*exec.Cmd)}
			names := []string{release + "-a", release + "-b"}
			for _, name := range names {
				agents.start(name, old)
				t.Cleanup(func() { agents.stop(name) })
			}
			spec := filepath.Join(t.TempDir(), "long.yaml")
			if err := os.WriteFile(spec, fmt.Appendf(nil, longTraining, data), 0o600); err != nil {
				t.Fatal(err)
			}
			environment := baseEnvironment(t.TempDir(), "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+strings.Join(agents.addresses, ","))
			submit := func() string {
				arguments := []string{"submit", spec, "-o", "json"}
				if release != firstRelease { // Later ones would take the model of the run before.
					arguments = append(arguments, "--fresh")
				}
				output := run(t, old, environment, arguments...)
				var record struct{ ID string }
				if err := json.Unmarshal([]byte(output.stdout), &record); err != nil || record.ID == "" {
					t.Fatalf("submit says %s%s", output.stdout, output.stderr)
				}
				return record.ID
			}
			digest := func(id string) (digest string, restarts uint32) {
				for deadline := time.Now().Add(5 * patience); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
					answer, err := agents.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id})
					if err != nil {
						t.Fatal(err)
					}
					if state := answer.Run.State; state == weirv1.RunState_RUN_STATE_FAILED {
						t.Fatalf("the training failed: %v", answer.Run.Failure)
					} else if state == weirv1.RunState_RUN_STATE_SUCCEEDED {
						i := slices.IndexFunc(answer.Run.Steps, func(s *weirv1.Step) bool { return s.Name == "train" })
						return answer.Run.Steps[i].Outputs["digest"], answer.Run.Steps[i].Restarts
					}
				}
				t.Fatal("the training does not end")
				return "", 0
			}
			began := time.Now()
			want, _ := digest(submit())
			t.Logf("undisturbed on %s: %v", release, time.Since(began).Round(time.Second))

			id := submit()
			agents.awaitVersion(id, 100)
			for _, coordinator := range []string{"c1", "c2", "c3"} {
				agents.kill(coordinator)
				agents.binary = current
				agents.controlPlane.start(coordinator)
				agents.awaitAll()
				t.Logf("%s is new: version %d", coordinator, agents.awaitVersion(id, 1))
			}
			for _, name := range names {
				before := agents.awaitVersion(id, 1)
				agents.stop(name)
				agents.start(name, current)
				t.Logf("%s is new: version %d before, and %d when it trains again", name, before, agents.awaitVersion(id, 1))
			}
			got, restarts := digest(id)
			if got != want {
				t.Errorf("the model is %s, and %s without an upgrade", got, want)
			}
			t.Logf("same model after %d restarts", restarts)
			answer, err := agents.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id})
			if err != nil {
				t.Fatal(err)
			}
			for _, event := range answer.Run.Events {
				if event.Kind == weirv1.EventKind_EVENT_KIND_ASSIGNED || event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST {
					t.Logf("%s %s", event.Time.AsTime().Format("15:04:05.000"), event.Message)
				}
			}
		})
	}
}
