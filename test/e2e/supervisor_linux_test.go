package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
)

// stubbornWorkflow has a command that never ends and ignores SIGTERM. One of its children leaves the session and clears
// its environment, except for HOME, by which the tests find it.
const stubbornWorkflow = `apiVersion: weir/v1
kind: Workflow
name: stubborn
steps:
  hang:
    operator: command
    with: {code: none, command: [sh, -c, 'trap "" TERM HUP; setsid env -i HOME="$HOME" sleep 601 & sleep 602']}
`

// writeStubbornDrill writes stubbornWorkflow and a drill plan for it, and returns the path of the plan. The drill's
// processes and temporary files are those of the returned cluster.
func writeStubbornDrill(t *testing.T, settings string) (c *cluster, plan string) {
	t.Helper()
	c = &cluster{binary: weirBinary(t), directory: t.TempDir()}
	c.environment = baseEnvironment(filepath.Join(c.directory, "home"), "TMPDIR="+c.tempDir(), "WEIR_CONTEXT="+filepath.Join(c.directory, "context.json"))
	if err := os.Mkdir(c.tempDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		"stubborn.yaml": stubbornWorkflow,
		"plan.yaml":     "apiVersion: weir/v1\nkind: Drill\nworkflow: stubborn.yaml\nfaults: [{at: command/0@1}]\n" + settings,
	} {
		if err := os.WriteFile(filepath.Join(c.directory, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { c.signalAll(syscall.SIGKILL) })
	return c, filepath.Join(c.directory, "plan.yaml")
}

// signalAll sends a signal to the processes of the cluster. SIGSTOP spares the reaper, which no fault targets.
func (c *cluster) signalAll(signal syscall.Signal) {
	for pid, line := range c.processes() {
		if signal != syscall.SIGSTOP || !strings.HasPrefix(line, c.binary+" reap ") {
			_ = syscall.Kill(pid, signal) // It may have exited.
		}
	}
}

// awaitProcesses polls the command lines of the cluster's processes until done accepts them.
func (c *cluster) awaitProcesses(t *testing.T, what string, limit time.Duration, done func(lines map[int]string) bool) {
	t.Helper()
	for deadline := time.Now().Add(limit); !done(c.processes()); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v for %s; processes: %v", limit, what, c.processes())
		}
	}
}

// killWhilePaused waits for the command of stubbornWorkflow, pauses every process, and kills the supervisor.
func (c *cluster) killWhilePaused(t *testing.T, supervisor *os.Process) {
	t.Helper()
	c.awaitProcesses(t, "the command", hang.Timeout, func(lines map[int]string) bool {
		all := fmt.Sprint(lines)
		return strings.Contains(all, ":sleep 601") && strings.Contains(all, ":sleep 602")
	})
	c.signalAll(syscall.SIGSTOP)
	if err := supervisor.Kill(); err != nil {
		t.Fatal(err)
	}
}

func TestKilledDrillLeavesNothing(t *testing.T) {
	t.Parallel()
	c, plan := writeStubbornDrill(t, "")
	drill := exec.Command(c.binary, "drill", "run", plan, "--local")
	drill.Env, drill.SysProcAttr = c.environment, exitWithParent()
	if err := drill.Start(); err != nil {
		t.Fatal(err)
	}
	c.killWhilePaused(t, drill.Process)
	_ = drill.Wait() // reports the signal
	c.awaitProcesses(t, "all processes to exit", hang.Timeout, func(lines map[int]string) bool { return len(lines) == 0 })
	if err := c.leakedFiles(); err != nil {
		t.Error(err)
	}
}

// The next 'weir dev' may start at once. It waits until the processes of the killed one are gone, and is not mistaken
// for them.
func TestKilledDevClusterLeavesNoProcesses(t *testing.T) {
	t.Parallel()
	files, _ := writeStubbornDrill(t, "")
	c := startCluster(t, files.binary, files.directory)
	c.stopPauses()
	c.startRun(t, filepath.Join(c.directory, "stubborn.yaml"))
	c.killWhilePaused(t, c.dev.Process)
	<-c.exited
	old := c.processes()

	next := exec.Command(c.binary, "dev", "--clean", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(c.directory, "data"))
	next.Env, next.SysProcAttr = c.environment, exitWithParent()
	if err := next.Start(); err != nil {
		t.Fatal(err)
	}
	var running map[int]string
	c.awaitProcesses(t, "a new agent", hang.Timeout, func(lines map[int]string) bool {
		running = lines
		for pid, line := range lines {
			if old[pid] == "" && strings.HasPrefix(line, c.binary+" agent ") {
				return true
			}
		}
		return false
	})
	for pid, line := range running {
		if old[pid] == line && !strings.HasPrefix(line, c.binary+" reap ") { // The reaper may still be exiting.
			t.Errorf("process %d outlived its cluster: %s", pid, line)
		}
	}
	if err := next.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := next.Wait(); err != nil {
		t.Errorf("the next cluster: %v", err)
	}
}

func TestDrillEndsAtItsDeadline(t *testing.T) {
	t.Parallel()
	c, plan := writeStubbornDrill(t, "timeout: 2s\nexpect: {next_step: 1s, go_back: 1s}")
	r := c.weir(t, "drill", "run", plan, "--local")
	// On a busy machine, the drill may still be waiting for the cluster instead of the command.
	if r.code != 1 || !strings.Contains(r.stderr, "timed out after 3s while waiting for ") {
		t.Errorf("code %d:\n%s", r.code, r.stderr)
	}
	t.Log(r.stderr)
	if err := c.leakedProcesses(); err != nil {
		t.Error(err)
	}
}
