package plugin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/python"
)

func TestProgramsStartInTheirSandbox(t *testing.T) {
	const interpreter = "/usr/bin/python3" // Every user can run it.
	if err := errors.Join(sandbox.Probe(), exec.Command(interpreter, "-c", "import sys; assert sys.version_info >= (3, 10)").Run()); err != nil {
		t.Skipf("needs sandboxes and a system Python: %v", err)
	}
	home, err := os.MkdirTemp("/tmp", "weir-plugin-test-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(home)
	user, source := &uid.User{ID: 1_800_001_001, Home: home}, filepath.Join(home, "python")
	if err := errors.Join(os.CopyFS(source, python.Weir), user.Chown(home)); err != nil {
		t.Fatal(err)
	}
	t.Setenv(uid.EnvVar, user.String())
	environment := Environment(nil, source, Capability())
	parent, err := OpenForkServer(ForkServerConfig{
		Dir: t.TempDir(), Command: []string{interpreter, "-m", "weir.training.parent"}, Environment: environment,
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { parent.Run(ctx) })
	defer running.Wait()
	defer stop()
	shared, err := sandbox.New("")
	if err != nil {
		t.Fatal(err)
	}
	defer shared.Close()

	for _, test := range []struct {
		name, parent, variable string
		inHost, inShared       bool
	}{
		{"started in the run's sandbox", "", strconv.Itoa(shared.PID()), false, true},
		{"forked in the run's sandbox", parent.Address(), strconv.Itoa(shared.PID()), false, true},
		{"started in a new sandbox", "", sandbox.PerProgram, false, false},
		{"forked in a new sandbox", parent.Address(), sandbox.PerProgram, false, false},
		{"forked without a sandbox", parent.Address(), "", true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Setenv(sandbox.Variable, test.variable)
			memory, err := newMemory()
			if err != nil {
				t.Fatal(err)
			}
			defer memory.Close()
			if err := memory.Truncate(1 << 20); err != nil {
				t.Fatal(err)
			}
			p, err := Start(Config{
				Command: []string{interpreter, "-m", "weir.training"}, Dir: home, Environment: environment, Memory: memory, ForkServer: test.parent,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Stop()
			fmt.Fprintln(p.requests, `{"verb": "greet"}`)
			if line, _ := p.lines.ReadString('\n'); !strings.Contains(line, "greet") {
				t.Fatalf("the program responds %q: %v", line, p.ExitError())
			}
			if _, isForked := p.proc.(*forkedProcess); isForked != (test.parent != "") {
				t.Errorf("forked: %t", isForked)
			}
			if group, _ := unix.Getpgid(p.PID()); group != unix.Getpgrp() {
				t.Errorf("got process group %d, want this process's", group)
			}
			for _, kind := range []string{"mnt", "pid"} {
				namespaceOf := func(pid int) string { link, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/%s", pid, kind)); return link }
				if got := namespaceOf(p.PID()); (got == namespaceOf(os.Getpid())) != test.inHost || (got == namespaceOf(shared.PID())) != test.inShared {
					t.Errorf("the program is in namespace %s; the host's is %s, the run's %s", got, namespaceOf(os.Getpid()), namespaceOf(shared.PID()))
				}
			}
			p.Kill()
			<-p.Exited()
			if !strings.EqualFold(p.ExitStatus(), "signal: killed") {
				t.Errorf("got exit status %q, want killed", p.ExitStatus())
			}
		})
	}
}
