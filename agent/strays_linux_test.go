package agent

import (
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestStraysOfCrashedAgentAreKilled(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	stray := exec.Command("sleep", "1000")
	stray.Env = []string{"HOME=/", "WEIR_OUTPUTS=" + directory + "/command-1/outputs.json"}
	stray.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := stray.Start(); err != nil {
		t.Fatal(err)
	}
	_, _, stop := startAgent(t, func(c *Config) { c.Directory = directory })
	defer stop()
	_ = stray.Wait() // hangs if the agent does not kill it
	if status := stray.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != unix.SIGKILL {
		t.Errorf("the stray ended by %v, want SIGKILL", status.Signal())
	}
}
