package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
)

// Moving the directory away has the effect of a lazy unmount, and needs no privileges.
func TestClusterWaitsForItsStore(t *testing.T) {
	ports, dir := freePorts(t, 2), t.TempDir()
	store, data := filepath.Join(dir, "store"), filepath.Join(dir, "data.csv")
	c := cluster{binary: weirBinary(t), directory: dir, environment: baseEnvironment(dir, "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+ports[0])}
	t.Parallel()
	start := func(arguments ...string) {
		command := exec.Command(c.binary, append(arguments, "--storage", "file://"+store, "--dir", t.TempDir(), "--metrics-listen", "")...)
		command.Env, command.SysProcAttr = c.environment, exitWithParent()
		startUntilCleanup(t, command)
		t.Cleanup(func() { // Unlike a kill, this lets the agent remove its cgroups.
			if err := errors.Join(command.Process.Signal(syscall.SIGTERM), command.Wait()); err != nil {
				t.Logf("weir %s: %v", arguments[0], err)
			}
		})
	}
	awaitOutput := func(pattern string, arguments ...string) (match []string) {
		t.Helper()
		awaitSuccess(t, func() error {
			r := c.weir(t, arguments...)
			match = regexp.MustCompile(pattern).FindStringSubmatch(r.stdout + r.stderr)
			if match == nil {
				return fmt.Errorf("weir %v: got %v, want %s", arguments, r, pattern)
			}
			return nil
		})
		return match
	}
	start("coordinator", "--peers", "c1="+ports[0]+"/"+ports[1])
	awaitSuccess(t, func() error { // From its first archived entry on, the leader sends the cluster's ID.
		_, err := os.Stat(filepath.Join(store, "raft", "log"))
		return err
	})
	start("agent", "--serve-port", "0", "--task-ports", "0", "--start-gateway=false")
	awaitOutput(`\bready\b`, "node", "ls")

	if err := os.Rename(store, store+".away"); err != nil {
		t.Fatal(err)
	}
	const refusal = `is not the store of cluster (\w+)`
	writeTestFile(t, data, "x,y\n1,0\n")
	id := awaitOutput(refusal, "data", "add", "a", data)[1]
	awaitOutput(`(?s)store: not usable.*store: not usable`, "doctor", "--cluster")
	awaitOutput(`quarantined.*`+refusal, "node", "ls")
	if _, err := os.Stat(store); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the store's directory was created again: %v", err)
	}

	awaitOutput(`is now the store`, "store", "adopt", "file://"+store, "--cluster", id)
	awaitOutput(`a@1`, "data", "add", "a", data)
	awaitOutput(`\bready\b`, "node", "ls")
}
