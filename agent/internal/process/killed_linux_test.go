package process

import (
	"os/exec"
	"testing"
)

func TestProcessIsKilledBeforeItIsReaped(t *testing.T) {
	command := exec.CommandContext(t.Context(), "sleep", "600")
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	pid := command.Process.Pid
	running := isKilled(pid)
	if err := command.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	dying := isKilled(pid)
	_ = command.Wait() // It was killed.
	if gone := isKilled(pid); running || !dying || !gone {
		t.Errorf("killed = %v while it runs, %v after the signal, and %v after its end", running, dying, gone)
	}
}
