package e2e

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// isolation is what separates the checkpoint directories of two agents on this machine.
type isolation int

const (
	noIsolation     isolation = iota
	mountNamespaces           // each agent has its own /var/tmp, as on two machines
	sandboxes                 // each run has its own user and /var/tmp on each agent
)

// startTwoAgents starts a cluster on which a gang of three one-CPU processes spans two agents.
func startTwoAgents(t *testing.T, interpreter string, separation isolation) *faultyCluster {
	if separation != noIsolation && !canIsolate {
		t.Skip("SKIPPED: needs root and namespaces")
	}
	c := &faultyCluster{t: t, plane: startControlPlane(t, "local", []string{t.TempDir()})}
	ids, command := "none", []string{c.plane.binary}
	switch separation {
	case mountNamespaces:
		command = []string{"unshare", "--mount", "sh", "-c", `mount -t tmpfs none /var/tmp && exec "$@"`, "sh", c.plane.binary}
	case sandboxes:
		ids = uid.DefaultRange.String()
	}
	for _, name := range []string{"n1", "n2"} {
		home, err := os.MkdirTemp("", "weir-agent-") // Per-run users cannot traverse t.TempDir.
		c.must(err)
		c.must(os.Chmod(home, 0o711))
		agent := exec.Command(command[0], append(command[1:], "agent", "--name", name, "--coordinators", c.plane.addresses[0], "--storage", c.plane.storage,
			"--dir", filepath.Join(home, "tasks"), "--serve-port", "0", "--task-ports", "0", "--start-gateway=false", "--metrics-listen", "",
			"--cpus", "2", "--memory", "8GiB", "--user-ids", ids)...)
		agent.Env = baseEnvironment(home, "WEIR_TOKEN="+planeToken, "PATH="+filepath.Dir(interpreter)+":"+os.Getenv("PATH"))
		var log strings.Builder
		agent.Stdout, agent.Stderr, agent.SysProcAttr = &log, &log, exitWithParent()
		c.must(agent.Start())
		t.Cleanup(func() {
			_ = agent.Process.Signal(syscall.SIGTERM) // If it has exited already, its log shows why.
			if err := agent.Wait(); err != nil || t.Failed() {
				t.Logf("agent %s: %v\n%s", name, err, &log)
			}
			c.must(os.RemoveAll(home))
		})
		c.awaitNode(&faultyNode{name: name}, "ready", "")
	}
	return c
}

// runGang runs a script on three ranks with shared checkpoints, and returns its step after it has succeeded.
func (c *faultyCluster) runGang(t *testing.T, script string, faults bool, files ...string) (number string, step *weirv1.Step) {
	t.Helper()
	number = c.submit(fmt.Sprintf(`{operator: command, restarts: 2, grace: 1s, resources: {cpu: 1, memory: 2GiB},
  with: {command: [python3, %s], processes: 3, checkpoints: shared, environment: {FAULTS: "%v"}}}`, script, faults), files...)
	for deadline := time.Now().Add(4 * hang.Timeout); ; time.Sleep(100 * time.Millisecond) {
		response, err := c.plane.client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: number})
		if err != nil {
			t.Fatal(err)
		}
		if run := response.Run; run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			return number, run.Steps[0]
		} else if run.EndedAt != nil || time.Now().After(deadline) {
			t.Fatalf("%s\n%s", c.weir("run", "show", number).stdout, c.weir("run", "logs", number, "--tail", "150").stdout)
		}
	}
}

// Rank 2 is killed while all ranks overwrite the files that they have committed.
//
//go:embed testdata/programs/sharded.py
var shardedScript string

func TestGangResumesFromSharedCheckpoint(t *testing.T) {
	t.Parallel()
	const interpreter = "/usr/bin/python3" // Per-run users cannot reach one in a home directory.
	if exec.Command(interpreter, "-c", "import sys; assert sys.version_info >= (3, 10)").Run() != nil {
		t.Skip("SKIPPED: needs Python 3.10 or later as " + interpreter)
	}
	for name, separation := range map[string]isolation{"one directory": noIsolation, "sandboxes": sandboxes} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, step := startTwoAgents(t, interpreter, separation).runGang(t, "sharded.py", true, "sharded.py", shardedScript)
			if step.Outputs["resumed"] != "7" || step.Outputs["nodes"] != "2" {
				t.Errorf("outputs = %v", step.Outputs)
			}
		})
	}
}

// A rank of each framework is killed before, during and after a save. The scripts check from which step they resume.
func TestPythonFrameworksEndWithTheSameWeightsAfterKills(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch", "transformers", "accelerate", "lightning")
	for _, framework := range []string{"accelerate", "fsdp", "lightning", "trainer"} {
		t.Run(framework, func(t *testing.T) {
			c, script := startTwoAgents(t, interpreter, mountNamespaces), "with_"+framework+".py"
			var files []string
			for _, name := range []string{script, "faults.py"} {
				content, err := os.ReadFile(filepath.Join("testdata", "frameworks", name))
				c.must(err)
				files = append(files, name, string(content))
			}
			number, killed := c.runGang(t, script, true, files...)
			_, undisturbed := c.runGang(t, script, false, files...)
			if got, want := killed.Outputs["digest"], undisturbed.Outputs["digest"]; got != want || got == "" || killed.Outputs["starts"] != "4" {
				t.Errorf("outputs after the kills: %v; without: %v", killed.Outputs, undisturbed.Outputs)
			}
			if step := killed.Checkpoint.GetCommittedStep(); step != 12 {
				t.Errorf("the last commit is of step %d", step)
			}
			if metrics := c.weir("run", "metrics", number).stdout; !strings.Contains(strings.ToLower(metrics), "loss") {
				t.Errorf("no loss was reported:\n%s", metrics)
			}
		})
	}
}
