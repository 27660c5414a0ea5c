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

func TestProcessEndsWhenItsClusterHasDied(t *testing.T) {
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
	for _, patience := range []time.Duration{0, 200 * time.Millisecond} {
		holder := hold()
		freed, ended := make(chan struct{}), make(chan error, 1)
		go func() {
			err := awaitUnlocked(path, patience)
			select {
			case <-freed:
			default:
				t.Error("it ends while the lock is held")
			}
			ended <- err
		}()
		time.AfterFunc(100*time.Millisecond, func() { close(freed); holder.Close() })
		began := time.Now()
		if err := <-ended; err == nil || time.Since(began) < patience {
			t.Errorf("with a patience of %v it ends after %v: %v", patience, time.Since(began), err)
		}
	}
	if err := awaitUnlocked(filepath.Join(t.TempDir(), "none"), time.Hour); err == nil {
		t.Error("it goes on without the file")
	}
}
