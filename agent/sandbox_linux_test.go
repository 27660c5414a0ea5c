package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/security/enroll"
)

// publicDir returns a new directory in the host's /tmp that every user can read. It skips the test without sandboxes.
func publicDir(t *testing.T) string {
	t.Helper()
	if err := sandbox.Probe(); err != nil {
		t.Skipf("no sandboxes here: %v", err)
	}
	dir, err := os.MkdirTemp("/tmp", "weir-sandbox-test-")
	if err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// writePublic writes a file below root, as an earlier release or a user with umask 022 would.
func writePublic(t *testing.T, root, name string) string {
	t.Helper()
	path := filepath.Join(root, name)
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("content"), 0o644), makeReadable(root))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// startSandboxed starts an agent below /tmp whose runs have their own user ids.
func startSandboxed(t *testing.T, launcher process.Launcher, configure func(*Config)) (*stream, *fakeStore) {
	t.Helper()
	dir := publicDir(t)
	l, store, _ := startAgentWith(t, launcher, func(cfg *Config) {
		cfg.UserIDs, cfg.Directory, cfg.Storage = testIDs, filepath.Join(dir, "tasks"), "mem://"
		cfg.Environment = []string{"PATH=/usr/bin:/bin"}
		if configure != nil {
			configure(cfg)
		}
	})
	s, _ := l.accept(t)
	return s, store
}

// scriptSucceeds runs a script as a new task of a run, beside other tasks, and reports whether it exits with code 0.
func scriptSucceeds(t *testing.T, s *stream, run, script string, otherTasks ...*weirv1.TaskSpec) bool {
	t.Helper()
	spec := commandTask(fmt.Sprintf("%s/%x/1/command/0/1", run, script[max(len(script)-40, 0):]), "sh", "-c", script)
	s.sendOrder(t, nil, append(otherTasks, spec)...)
	exit := s.exit(t, spec.TaskId).GetExit()
	if exit.GetCode() == 127 {
		t.Fatalf("%s did not run: %v", script, exit)
	}
	return exit.GetCode() == 0
}

func TestRunsHavePrivateTemporaryDirectoriesAndProcesses(t *testing.T) {
	t.Parallel()
	s, store := startSandboxed(t, process.Local{}, nil)
	name := fmt.Sprint("weir-sandbox-test-", os.Getpid())
	first := commandTask("a/first/1/command/0/1", "sh", "-c",
		fmt.Sprintf("touch /tmp/%[1]s /var/tmp/%[1]s /dev/shm/%[1]s; echo ready; while sleep 1; do :; done", name))
	s.sendOrder(t, nil, first)
	pid := s.awaitRunning(t, first.TaskId)
	store.awaitLogLine(t, first.TaskId, "stdout: ready")
	if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); !strings.Contains(string(line), name) {
		t.Errorf("the reported PID is that of %q on the host", line)
	}
	for _, script := range []string{
		"test -e /tmp/" + name, "test -e /var/tmp/" + name, "test -e /dev/shm/" + name, `grep -qs 'do :[;] done' /proc/[0-9]*/cmdline`,
	} {
		if !scriptSucceeds(t, s, "a", script, first) {
			t.Errorf("%s fails in the same run", script)
		}
		if scriptSucceeds(t, s, "b", script, first) {
			t.Errorf("%s succeeds in another run", script)
		}
	}
}

func TestExitsAreReportedFromASandbox(t *testing.T) {
	t.Parallel()
	s, store := startSandboxed(t, process.Local{}, nil)
	for script, want := range map[string]*weirv1.Exit{"exit 7": {Code: 7}, "kill -USR1 $$": {Code: 138, Signal: "SIGUSR1"}} {
		spec := commandTask(fmt.Sprintf("r%d/s/1/command/0/1", want.Code), "sh", "-c", script)
		s.sendOrder(t, nil, spec)
		if got := s.exit(t, spec.TaskId).GetExit(); got.GetCode() != want.Code || got.GetSignal() != want.Signal {
			t.Errorf("%s ended with %v", script, got)
		}
	}
	graceful := commandTask("g/s/1/command/0/1", "sh", "-c", "trap 'exit 3' TERM; echo ready; while sleep 0.05; do :; done")
	s.sendOrder(t, nil, graceful)
	store.awaitLogLine(t, graceful.TaskId, "stdout: ready")
	s.sendOrder(t, nil)
	if got := s.exit(t, graceful.TaskId).GetExit(); got.GetCode() != 3 {
		t.Errorf("a command that handles SIGTERM ended with %v", got)
	}
}

func TestOutOfMemoryIsReportedFromASandbox(t *testing.T) {
	t.Parallel()
	s, _ := startSandboxed(t, process.Local{Groups: openGroups(t, false)}, nil)
	spec := commandTask("r/s/1/command/0/1", "sh", "-c", "head -c 500000000 /dev/zero | tail")
	spec.Resources = &weirv1.Resources{MemoryBytes: 32 << 20}
	s.sendOrder(t, nil, spec)
	if exit := s.exit(t, spec.TaskId).GetExit(); !exit.GetOutOfMemory() {
		t.Errorf("the command ended with %v", exit)
	}
}

func TestPrivateTmpCountsTowardTheDiskLimit(t *testing.T) {
	t.Parallel()
	s, _ := startSandboxed(t, process.Local{}, nil)
	spec := commandTask("r/s/1/command/0/1", "sh", "-c", "head -c 4000000 /dev/zero >/tmp/large")
	spec.Resources = &weirv1.Resources{DiskBytes: 2 << 20}
	s.sendOrder(t, nil, spec)
	if exit := s.exit(t, spec.TaskId).GetExit(); !strings.Contains(exit.GetMessage(), "disk limit") {
		t.Errorf("the command ended with %v", exit)
	}
}

func TestSlurmJobsKeepTheHostsNamespaces(t *testing.T) {
	t.Parallel()
	file := writePublic(t, publicDir(t), "file")
	s, _ := startSandboxed(t, process.Local{}, nil)
	spec := commandTask("r/job/1/command/0/1")
	spec.Resources, spec.Job = &weirv1.Resources{CpuMillis: 1000}, &weirv1.JobPlace{
		Spec:   &weirv1.JobSpec{Kind: weirv1.JobKind_JOB_KIND_BATCH, Script: fmt.Appendf(nil, "#!/bin/sh\ntest -e %s && test -e /proc/%d && exit 42", file, os.Getpid())},
		Layout: &weirv1.JobLayout{Nodes: []string{"n1"}, Cpus: []uint32{1}, Tasks: []uint32{1}},
	}
	s.sendOrder(t, nil, spec)
	if exit := s.exit(t, spec.TaskId).GetExit(); exit.GetCode() != 42 {
		t.Errorf("the job ended with %v", exit)
	}
}

func TestFilesPassThroughThePrivateTmp(t *testing.T) {
	t.Parallel()
	inputs, tools := publicDir(t), publicDir(t)
	l, _, _ := startWithUsers(t)
	s, _ := l.accept(t)
	input, program := writeInput(t, filepath.Join(inputs, "d.csv"), "1,2"), filepath.Join(tools, "interpreter")
	if err := errors.Join(os.Symlink("/bin/sh", program), makeReadable(inputs)); err != nil {
		t.Fatal(err)
	}
	spec := commandSpec(t, map[string]any{
		"command": []string{program, "-c", "cp " + input.Path + " /tmp/weir-result.csv"},
		"files":   map[string]string{"exact": "/tmp/weir-result.csv", "pattern": "/tmp/weir-result.*"},
	})
	spec.TaskId, spec.Files, spec.InputPaths = "r/s/1/command/0/1", []*weirv1.InputFile{input}, []string{input.Path}
	s.sendOrder(t, nil, spec)
	if exit := s.exit(t, spec.TaskId); len(exit.GetOutputs()) != 2 || exit.Outputs["exact"] != exit.Outputs["pattern"] {
		t.Errorf("the command ended with %v", exit)
	}
}

func TestRunGetsANewSandboxWhenItsInitIsKilled(t *testing.T) {
	backingDir := filepath.Join(publicDir(t), "backing")
	var run runSandbox
	defer run.close()
	first, err := run.get(backingDir)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(first.PID(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	process.AwaitChild(first.PID())
	if second, err := run.get(backingDir); err != nil || !second.Alive() {
		t.Errorf("no new sandbox: %v", err)
	}
}

func TestSandboxCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	file := writePublic(t, publicDir(t), "file")
	for _, disabled := range []bool{false, true} {
		s, _ := startSandboxed(t, process.Local{}, func(cfg *Config) { cfg.NoSandbox = disabled })
		if visible := scriptSucceeds(t, s, "r", "cat "+file); visible != disabled {
			t.Errorf("NoSandbox is %t, and the host's /tmp is visible: %t", disabled, visible)
		}
	}
}

func TestDoctorReportsMissingSandboxes(t *testing.T) {
	for want, test := range map[string]struct {
		users *userPool
		state string
	}{
		"every run":       {new(userPool), enroll.OK},
		"--user-ids":      {nil, enroll.Warning},
		"--sandbox=false": {&userPool{noSandbox: errSandboxOff}, enroll.Warning},
		"not permitted":   {&userPool{noSandbox: syscall.EPERM}, enroll.Warning},
	} {
		findings := (&runner{users: test.users}).checkRuns()
		if len(findings) != 1 || findings[0].State != test.state || !strings.Contains(findings[0].Text, want) {
			t.Errorf("want %q, got %v", want, findings)
		}
	}
}

// Permissions protect this data, so the test runs without namespaces.
func TestRunsCannotReadTheDataOfTheNode(t *testing.T) {
	t.Parallel()
	root := publicDir(t)
	var scripts []string
	for _, name := range []string{"cache/files/digest/pay.csv", "cache/" + portsFile, "store/logs/1", "serving/feedback/1"} {
		top, _, _ := strings.Cut(name, "/")
		scripts = append(scripts, "cat "+writePublic(t, root, name), "ls "+filepath.Join(root, top))
	}
	slices.Sort(scripts)
	s, _ := startSandboxed(t, process.Local{}, func(cfg *Config) {
		cfg.NoSandbox, cfg.Cache, cfg.Storage = true, root+"/cache", "file://"+root+"/store"
		cfg.Serving, cfg.ExternalGateway, cfg.StopServingOnExit = root+"/serving", true, true
	})
	if !scriptSucceeds(t, s, "r", "ls "+root) {
		t.Fatal("the parent directory is not readable")
	}
	for _, script := range slices.Compact(scripts) {
		if scriptSucceeds(t, s, "r", script) {
			t.Errorf("%s succeeds", script)
		}
	}
}

func TestSharedDirectoriesKeepTheirPermissions(t *testing.T) {
	root := t.TempDir()
	shared, tasks := filepath.Join(root, "shared"), filepath.Join(root, "tasks")
	if err := errors.Join(os.Mkdir(shared, 0o700), os.Chmod(shared, os.ModeSticky|0o777), os.Mkdir(tasks, 0o700), os.Chmod(root, 0o755)); err != nil {
		t.Fatal(err)
	}
	r := &runner{users: new(userPool), cfg: Config{Cache: shared, Serving: root, Directory: tasks}}
	if problems := r.restrictPaths(); len(problems) != 1 || !strings.Contains(problems[0], shared) {
		t.Errorf("the problems are %q", problems)
	}
	for path, want := range map[string]os.FileMode{shared: 0o777, root: 0o751} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v; want mode %v", path, info.Mode(), err, want)
		}
	}
}

func TestSavesAreObservedInASandbox(t *testing.T) {
	t.Parallel()
	s, store := startSandboxed(t, process.Local{}, nil)
	var err error
	if store.Store, err = blob.Open(t.Context(), "mem://"); err != nil { // for the methods that the fake lacks
		t.Fatal(err)
	}
	spec := commandTask("a/save/1/command/0/1", "sh", "-c", `while sleep 0.05; do echo >>"$WEIR_CHECKPOINTS/state"; done`)
	spec.Config = `{"checkpoints": "shared"}`
	s.sendOrder(t, nil, spec)
	s.awaitRunning(t, spec.TaskId)
	planned := fault.Fault{Kind: fault.Kill, Point: fault.Saving}
	s.orders <- &weirv1.NodeOrder{Fault: &weirv1.CommandFault{TaskId: spec.TaskId, Fault: planned.String()}}
	if exit := s.exit(t, spec.TaskId).GetExit(); exit.GetSignal() == "" {
		t.Errorf("the command was not killed during a save: %v", exit)
	}
}
