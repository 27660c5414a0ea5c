package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The test runs itself as a child, because it needs a real command line.
func TestJoinTokenIsRemovedFromTheProcessList(t *testing.T) {
	const child, invitation = "WEIR_TEST_JOIN_CHILD", "secret@c1:7070"
	if _, err := exec.LookPath("ps"); err != nil {
		t.Skip(err)
	}
	if os.Getenv(child) == "" {
		for _, arguments := range [][]string{{"agent", "--join", invitation}, {"coordinator", "--join=" + invitation}} {
			command := exec.Command(os.Args[0], append([]string{"-test.run=^" + t.Name() + "$"}, arguments...)...)
			command.Env = append(os.Environ(), child+"=1")
			if output, err := command.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", arguments[0], err, output)
			}
		}
		return
	}
	root := newRootCommand()
	cmd, flags, err := root.Find(os.Args[2:])
	if err == nil {
		err = cmd.ParseFlags(flags)
	}
	if err == nil {
		cmd.SetContext(t.Context())
		err = root.PersistentPreRunE(cmd, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	if value := cmd.Flags().Lookup("join").Value.String(); value != invitation {
		t.Errorf("the flag has %q", value)
	}
	line, err := exec.Command("ps", "-ww", "-o", "args=", "-p", strconv.Itoa(os.Getpid())).Output()
	if err != nil || !strings.Contains(string(line), "xxxxxx@c1:7070") {
		t.Errorf("ps shows %q: %v", line, err)
	}
}

func TestAwaitUnlocked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	hold := func() *os.File {
		file, err := os.Create(path)
		if err == nil {
			err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX)
		}
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
	for _, grace := range []time.Duration{0, 200 * time.Millisecond} {
		holder := hold()
		freed, done := make(chan struct{}), make(chan error, 1)
		go func() {
			err := awaitUnlocked(path, grace)
			select {
			case <-freed:
			default:
				t.Error("awaitUnlocked returned while the lock was held")
			}
			done <- err
		}()
		time.AfterFunc(100*time.Millisecond, func() { close(freed); holder.Close() })
		start := time.Now()
		if err := <-done; err == nil || time.Since(start) < grace {
			t.Errorf("grace period %v: returned after %v: %v", grace, time.Since(start), err)
		}
	}
	if err := awaitUnlocked(filepath.Join(t.TempDir(), "none"), time.Hour); err == nil {
		t.Error("got no error for a missing lock file")
	}
}
