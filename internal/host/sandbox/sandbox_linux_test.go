package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const testUser = 1_800_001_000

func open(t testing.TB) *Sandbox {
	t.Helper()
	if err := Probe(); err != nil {
		t.Skipf("no sandboxes here: %v", err)
	}
	s, err := New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func shell(script string, arguments ...string) *exec.Cmd {
	command := exec.Command("/bin/sh", append([]string{"-c", script, "sh"}, arguments...)...)
	command.Dir, command.Env = "/", []string{"PATH=/usr/bin:/bin"}
	command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: testUser, Gid: testUser}, Pdeathsig: syscall.SIGKILL}
	return command
}

// run returns the output of a script and whether it succeeded.
func run(t *testing.T, s *Sandbox, script string, arguments ...string) (string, bool) {
	t.Helper()
	var output bytes.Buffer
	command := shell(script, arguments...)
	command.Stdout, command.Stderr = &output, &output
	if err := s.Start(command); err != nil {
		t.Fatal(err)
	}
	err := command.Wait()
	return strings.TrimSpace(output.String()), err == nil
}

// hostDir returns a new directory in the host's /tmp with a file that everyone can read.
func hostDir(t *testing.T, mode os.FileMode) (dir, file string) {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "weir-sandbox-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	file = filepath.Join(dir, "file")
	if err := errors.Join(os.WriteFile(file, []byte("host"), 0o644), os.Chmod(file, 0o644), os.Chmod(dir, mode)); err != nil {
		t.Fatal(err)
	}
	return dir, file
}

func TestTemporaryDirectoriesArePrivate(t *testing.T) {
	first, second := open(t), open(t)
	for _, dir := range privateDirs {
		path := fmt.Sprintf("%s/weir-sandbox-test-%d", dir, os.Getpid())
		if output, ok := run(t, first, "ls -A "+dir+"; echo mine >"+path); !ok || output != "" {
			t.Errorf("%s is not empty and writable: %s", dir, output)
		}
		if output, _ := run(t, first, "cat "+path); output != "mine" {
			t.Errorf("a second process of the sandbox reads %q", output)
		}
		if _, ok := run(t, second, "cat "+path); ok {
			t.Errorf("another sandbox reads %s", path)
		}
		if err := os.Remove(path); err == nil {
			t.Errorf("the host has %s", path)
		}
		if err := first.Do(func() error { _, err := os.Stat(path); return err }); err != nil {
			t.Errorf("Do does not see the file: %v", err)
		}
	}
}

func TestOnlyOwnProcessesAreVisibleAndOrphansAreReaped(t *testing.T) {
	s := open(t)
	// The loop ends only when the orphan's zombie is gone.
	const script = `orphan=$(sleep 0.05 >/dev/null & echo $!); n=0
		while [ -e /proc/$orphan ] && [ $((n+=1)) -lt 3000 ]; do sleep 0.01; done
		cd /proc; echo [0-9]* $$`
	output, _ := run(t, s, script)
	if pids := strings.Fields(output); len(pids) != 3 || pids[0] != "1" || pids[1] != pids[2] {
		t.Errorf("got %q, want only init and the shell", output)
	}
}

func TestExposedPathsKeepTheirPermissions(t *testing.T) {
	s := open(t)
	_, public := hostDir(t, 0o755)
	_, private := hostDir(t, 0o700)
	if _, ok := run(t, s, "cat "+public); ok {
		t.Error("a path that the command does not name is visible")
	}
	for range 2 {
		if output, _ := run(t, s, `cat "$1"`, public); output != "host" {
			t.Errorf("an argument is not visible: %s", output)
		}
	}
	if output, _ := run(t, s, "grep -c ' "+filepath.Dir(public)+" ' /proc/self/mountinfo"); output != "1" {
		t.Errorf("the directory is mounted %s times", output)
	}
	if output, _ := run(t, s, `cat "$1"`, private); !strings.Contains(output, "Permission denied") {
		t.Errorf("reading a file in a private directory printed %q", output)
	}
	if mounts, _ := os.ReadFile("/proc/self/mountinfo"); bytes.Contains(mounts, []byte(filepath.Dir(public))) {
		t.Error("the mount propagated to the host")
	}
}

func TestExposeFilesAndLinks(t *testing.T) {
	s := open(t)
	dir, file := hostDir(t, 0o755)
	plain, link := dir+".csv", dir+".link"
	t.Cleanup(func() { _ = errors.Join(os.Remove(plain), os.Remove(link)) })
	if err := errors.Join(os.Link(file, plain), os.Symlink(plain, link)); err != nil {
		t.Fatal(err)
	}
	if output, _ := run(t, s, `cat "$1"`, link); output != "host" {
		t.Errorf("reading through a link printed %q", output)
	}
	if err := errors.Join(os.Remove(plain), os.WriteFile(plain, []byte("new"), 0o644), os.Chmod(plain, 0o644)); err != nil {
		t.Fatal(err)
	}
	if output, _ := run(t, s, `cat "$1"`, plain); output != "new" {
		t.Errorf("reading a replaced file printed %q", output)
	}
	// A link in the sandbox does not redirect the mount.
	run(t, s, "mkdir /tmp/elsewhere; ln -s /tmp/elsewhere "+dir)
	if output, ok := run(t, s, "ls /tmp/elsewhere", file); !ok || output != "" {
		t.Errorf("the link's target has %q", output)
	}
}

func TestProcessesDieWithTheCreator(t *testing.T) {
	s := open(t)
	command := shell("setsid sleep 1000 & exec sleep 1000")
	output, err := command.StdoutPipe()
	if err == nil {
		err = s.Start(command)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Kill(s.PID(), unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if _, ok := run(t, s, "true"); !ok || !s.Alive() {
		t.Error("SIGTERM to init ended the sandbox")
	}
	_ = s.lifeline.Close() // as the creator's exit does
	_, _ = io.ReadAll(output)
	if err := command.Wait(); err == nil || err.Error() != "signal: killed" {
		t.Errorf("the command ended with %v", err)
	}
	if err := s.Start(shell("true")); err == nil || s.Alive() {
		t.Error("a command started in a dead sandbox")
	}
}

func BenchmarkNew(b *testing.B) {
	open(b)
	backingDir := b.TempDir()
	for b.Loop() {
		s, err := New(backingDir)
		if err != nil {
			b.Fatal(err)
		}
		s.Close()
	}
}
