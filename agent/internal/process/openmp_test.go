//go:build linux || darwin

package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestOnlyOwnStaleOpenMPRegistrationsAreRemoved(t *testing.T) {
	exited := exec.CommandContext(t.Context(), "true")
	if err := exited.Run(); err != nil {
		t.Fatal(err)
	}
	registration := func(pid, user int) string { return fmt.Sprintf("__KMP_REGISTERED_LIB_%d_%d", pid, user) }
	isKept := map[string]bool{
		registration(exited.Process.Pid, os.Getuid()):               false,
		registration(exited.Process.Pid, os.Getuid()+1):             true,
		registration(os.Getpid(), os.Getuid()):                      true,
		fmt.Sprintf("torch_%d_%d", exited.Process.Pid, os.Getuid()): true,
	}
	dir := t.TempDir()
	for name := range isKept {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	removeOpenMPRegistrations(dir)
	for name, want := range isKept {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: kept = %t, want %t", name, err == nil, want)
		}
	}
}
