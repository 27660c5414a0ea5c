package agent

import (
	"errors"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestStraysOfCrashedAgentAreKilled(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	stray := exec.Command("sh", "-c", "echo; read -r line")
	stray.Env = []string{"HOME=/", "WEIR_OUTPUTS=" + directory + "/command-1/outputs.json"}
	// The stray blocks until the pipe closes with this process. A parent-death signal could kill it earlier, because the
	// agents of other tests end threads.
	_, stdinErr := stray.StdinPipe()
	stdout, stdoutErr := stray.StdoutPipe()
	if err := errors.Join(stdinErr, stdoutErr, stray.Start()); err != nil {
		t.Fatal(err)
	}
	// Start may return before /proc shows the environment.
	if _, err := stdout.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	_, _, stop := startAgent(t, func(c *Config) { c.Directory = directory })
	defer stop()
	_ = stray.Wait() // hangs if the agent does not kill it
	if status := stray.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != unix.SIGKILL {
		t.Errorf("the stray ended by %v, want SIGKILL", status.Signal())
	}
}
