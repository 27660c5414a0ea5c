package agent

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// TestMain lets the test binary stand in for the Weir binary, which the agent starts with a role as its argument, and
// for a command that allocates too much memory.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 {
		switch os.Args[1] {
		case "worker":
			fmt.Println(strings.Join(os.Environ(), "\n"))
			os.Exit(0)
		case "ps":
			fmt.Println("ready")
			sleepUntilTerminated()
			os.Exit(0)
		case "serve":
			terminated := notifyOnTermination() // Tests send the signal as soon as they see the next line.
			fmt.Fprintln(os.Stderr, "ready")
			<-terminated
			fmt.Fprintln(os.Stderr, "bye")
			os.Exit(0)
		case "hog":
			ballast := bytes.Repeat([]byte{1}, 64<<20)
			sleepUntilTerminated()
			runtime.KeepAlive(ballast)
			os.Exit(0)
		}
	}
	if len(os.Args) == 6 && os.Args[1] == "gateway" {
		if err := runFakeGateway(os.Args[3], os.Args[5]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	// The tests mostly wait for timers and child processes, so run more at a time than there are CPUs. The command line
	// is parsed later and overrides this.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

func sleepUntilTerminated() { <-notifyOnTermination() }

func notifyOnTermination() <-chan os.Signal {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	return terminated
}

// startAgent runs an agent with real processes. stop shuts it down and waits; the test's cleanup does so too.
func startAgent(t *testing.T, configure func(*Config)) (l *fakeLeader, store *fakeStore, stop func()) {
	t.Helper()
	return startAgentWith(t, process.Local{}, configure)
}

func startAgentWith(t *testing.T, launcher process.Launcher, configure func(*Config)) (l *fakeLeader, store *fakeStore, stop func()) {
	t.Helper()
	cfg := Config{
		Node: "n1", Host: "127.0.0.1", Resources: &weirv1.Resources{CpuMillis: 2000, MemoryBytes: 1 << 30},
		Storage:     "file:///srv",
		Environment: []string{"PATH=" + os.Getenv("PATH"), "HOME=/h", "CREDENTIAL=x", "WEIR_TOKEN=admin", "WEIR_CPU=portable", "WEIR_PYTHON=python3.12"},
		Directory:   filepath.Join(t.TempDir(), "tasks"),
	}
	if configure != nil {
		configure(&cfg)
	}
	l, store = newFakeLeader(), newFakeStore(t)
	a, err := New(cfg, l, store, launcher)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := a.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return l, store, stop
}

func commandTask(id string, arguments ...string) *weirv1.TaskSpec {
	return &weirv1.TaskSpec{TaskId: id, Role: weirv1.Role_ROLE_COMMAND, Operator: "command", Command: arguments}
}

func TestCommandProducesOutputsAndLog(t *testing.T) {
	t.Parallel()
	l, store, _ := startAgent(t, nil)
	s, hello := l.accept(t)
	if hello.GetNode().GetName() != "n1" || hello.GetNode().GetCapacity().GetCpuMillis() != 2000 || len(hello.GetTasks()) != 0 {
		t.Errorf("hello = %v", hello)
	}
	const id = "r/show/1/command/0/1"
	spec := commandTask(id, "sh", "-c", `echo out; echo err >&2; echo '{"n": 3, "s": "x"}' > "$WEIR_OUTPUTS"; env; pwd; read -r line < gate`)
	spec.Directory = t.TempDir()
	spec.Environment = map[string]string{"COLOUR": "red"}
	// Only a task's latest status is sent, so the command must not exit before its start has been reported.
	gate := filepath.Join(spec.Directory, "gate")
	if err := syscall.Mkfifo(gate, 0o600); err != nil {
		t.Fatal(err)
	}
	s.sendOrder(t, nil, spec)
	if status := s.status(t); status.GetState() != weirv1.TaskState_TASK_STATE_RUNNING || status.GetPid() == 0 {
		t.Fatalf("first status = %v", status)
	}
	if err := os.WriteFile(gate, []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	exit := s.exit(t, id)
	if exit.GetState() != weirv1.TaskState_TASK_STATE_ENDED || exit.GetOutputs()["n"] != "3" || exit.GetOutputs()["s"] != `"x"` {
		t.Errorf("exit = %v", exit)
	}
	log := store.logLines(id) // the log is complete once the exit is reported
	for _, line := range []string{"stdout: out", "stderr: err", "stdout: COLOUR=red", "stdout: HOME=/h", "stdout: WEIR_RUN_ID=r", "stdout: WEIR_STEP=show", "stdout: PYTHONUNBUFFERED=1", "stdout: " + spec.Directory} {
		if !slices.Contains(log, line) {
			t.Errorf("the log lacks %q:\n%s", line, strings.Join(log, "\n"))
		}
	}
	for _, secret := range []string{"CREDENTIAL", "WEIR_TOKEN", "WEIR_STORAGE", "WEIR_COORDINATORS"} {
		if strings.Contains(strings.Join(log, "\n"), secret) {
			t.Errorf("the command can read %s", secret)
		}
	}
}

func TestPlatformTaskGetsItsEnvironment(t *testing.T) {
	t.Parallel()
	l, store, _ := startAgent(t, func(cfg *Config) { cfg.ClusterID = func() string { return "ours" } })
	s, _ := l.accept(t)
	const id = "r/train/1/worker/0/1"
	s.sendOrder(t, nil, &weirv1.TaskSpec{TaskId: id, Role: weirv1.Role_ROLE_WORKER, Token: "t", Fault: "version=3"})
	if exit := s.exit(t, id); exit.GetState() != weirv1.TaskState_TASK_STATE_ENDED {
		t.Errorf("exit = %v", exit)
	}
	log := store.logLines(id)
	for _, variable := range []string{
		"WEIR_COORDINATORS=127.0.0.1:1,127.0.0.1:2", "WEIR_TASK_ID=" + id, "WEIR_TASK_TOKEN=t", "WEIR_STORAGE=file:///srv", "WEIR_HOST=127.0.0.1",
		"WEIR_FAULT=version=3", "WEIR_PORT=0", "WEIR_LOG_LEVEL=info", "WEIR_CPU=portable", "WEIR_PYTHON=python3.12", "CREDENTIAL=x", "WEIR_CLUSTER_ID=ours",
	} {
		if !slices.Contains(log, "stdout: "+variable) {
			t.Errorf("the task has no %s:\n%s", variable, strings.Join(log, "\n"))
		}
	}
	if slices.Contains(log, "stdout: WEIR_TOKEN=admin") {
		t.Error("the task has the agent's token")
	}
}

func TestExitDetailsAreReported(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	l, _, _ := startAgent(t, nil)
	s, _ := l.accept(t)
	tests := []struct {
		name    string
		command []string
		want    *weirv1.Exit // Message is matched as a substring
	}{
		{"code", []string{"sh", "-c", "exit 3"}, &weirv1.Exit{Code: 3}},
		{"signal", []string{"sh", "-c", "kill -SEGV $$"}, &weirv1.Exit{Code: 139, Signal: "SIGSEGV"}},
		{"no program", []string{"no-such-program"}, &weirv1.Exit{Code: 127, Message: "no-such-program", Permanent: true}},
		{"no command", nil, &weirv1.Exit{Code: 127, Message: "command is empty"}},
		{"a reason", []string{"sh", "-c", `echo "Traceback" >&2; echo "NameError: titel" >&2; echo >&2; echo bye; exit 2`}, &weirv1.Exit{Code: 2, Message: "NameError: titel"}},
		{"bad outputs", []string{"sh", "-c", `echo '[1]' > "$WEIR_OUTPUTS"`}, &weirv1.Exit{Message: "did not write a JSON object to $WEIR_OUTPUTS", Permanent: true}},
		{"interrupted", []string{"sh", "-c", `: > "$WEIR_INTERRUPTED"`}, &weirv1.Exit{Message: "stopped before it had finished"}},
		{"too much memory", []string{self, "hog"}, &weirv1.Exit{Code: 137, Signal: "SIGKILL", OutOfMemory: true, Message: "memory limit of 16 MiB"}},
	}
	for i, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			id := fmt.Sprintf("r/step/%d/command/0/1", i+1)
			spec := commandTask(id, test.command...)
			if test.want.GetOutOfMemory() {
				spec.Resources = &weirv1.Resources{MemoryBytes: 16 << 20}
			}
			s.sendOrder(t, nil, spec)
			status := s.exit(t, id)
			got := status.GetExit()
			if status.GetState() != weirv1.TaskState_TASK_STATE_LOST {
				t.Errorf("state = %v, want LOST", status.GetState())
			}
			if got.GetCode() != test.want.GetCode() || got.GetSignal() != test.want.GetSignal() || got.GetOutOfMemory() != test.want.GetOutOfMemory() ||
				got.GetPermanent() != test.want.GetPermanent() || !strings.Contains(got.GetMessage(), test.want.GetMessage()) {
				t.Errorf("exit = %v, want %v", got, test.want)
			}
		})
	}
}

// pipeWatcher detects whether any process still has its FIFO open for writing.
type pipeWatcher struct {
	path string
	// opened is closed after the first write, and closed once the last writer has exited.
	opened, closed chan struct{}
}

func newPipeWatcher(t *testing.T) *pipeWatcher {
	t.Helper()
	w := &pipeWatcher{path: filepath.Join(t.TempDir(), "pipe"), opened: make(chan struct{}), closed: make(chan struct{})}
	if err := syscall.Mkfifo(w.path, 0o600); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(w.closed)
		file, err := os.Open(w.path)
		if err != nil {
			t.Error(err)
			return
		}
		defer file.Close()
		_, err = file.Read(make([]byte, 1))
		close(w.opened)
		if _, drainErr := io.Copy(io.Discard, file); err != nil || drainErr != nil {
			t.Error(err, drainErr)
		}
	}()
	return w
}

func awaitClosed(t *testing.T, event <-chan struct{}, description string) {
	t.Helper()
	select {
	case <-event:
	case <-time.After(deadline):
		t.Fatal(description)
	}
}

func TestChildProcessesAreKilledWithTheirTask(t *testing.T) {
	t.Parallel()
	l, _, stop := startAgent(t, nil)
	s, _ := l.accept(t)
	// This child would outlive its parent.
	const child = `sleep 1000 3> "$1" & exec 3> "$1"; echo >&3; `

	w := newPipeWatcher(t)
	s.sendOrder(t, nil, commandTask("r/a/1/command/0/1", "sh", "-c", child, "sh", w.path))
	if exit := s.exit(t, "r/a/1/command/0/1"); exit.GetState() != weirv1.TaskState_TASK_STATE_ENDED {
		t.Errorf("exit = %v", exit)
	}
	awaitClosed(t, w.closed, "the child of an exited command is still running")

	w = newPipeWatcher(t)
	s.sendOrder(t, nil, commandTask("r/b/1/command/0/1", "sh", "-c", child+"wait", "sh", w.path))
	awaitClosed(t, w.opened, "the command did not start")
	s.sendOrder(t, nil)
	if exit := s.exit(t, "r/b/1/command/0/1"); exit.GetState() != weirv1.TaskState_TASK_STATE_ENDED || exit.GetExit().GetSignal() != "SIGTERM" {
		t.Errorf("exit of a task that is no longer desired = %v", exit)
	}
	awaitClosed(t, w.closed, "the child of a stopped command is still running")

	w = newPipeWatcher(t)
	s.sendOrder(t, nil, commandTask("r/c/1/command/0/1", "sh", "-c", child+"wait", "sh", w.path))
	awaitClosed(t, w.opened, "the command did not start")
	stop()
	awaitClosed(t, w.closed, "the child of a command outlives the agent")
	exit := s.exit(t, "r/c/1/command/0/1")
	if exit.GetState() != weirv1.TaskState_TASK_STATE_LOST || !strings.Contains(exit.GetExit().GetMessage(), "agent") {
		t.Errorf("exit at agent shutdown = %v", exit)
	}
}

// A leader that received the exit first would place the task on this node again.
func TestShutdownIsReportedBeforeExits(t *testing.T) {
	t.Parallel()
	l, _, stop := startAgent(t, nil)
	s, _ := l.accept(t)
	const id = "r/show/1/command/0/1"
	s.sendOrder(t, nil, commandTask(id, "sleep", "1000"))
	s.status(t)
	stop()
	for gotGoodbye := false; !gotGoodbye; {
		r := s.report(t)
		if r.GetStatus() != nil {
			t.Fatalf("before the goodbye: %v", r)
		}
		gotGoodbye = r.GetGoodbye() != nil
	}
	if exit := s.exit(t, id); !exit.GetExit().GetWithNode() {
		t.Errorf("exit = %v", exit)
	}
}

func TestTasksKeepRunningWithoutLeader(t *testing.T) {
	t.Parallel()
	l, _, _ := startAgent(t, nil)
	s, _ := l.accept(t)
	ps := &weirv1.TaskSpec{TaskId: "r/train/1/ps/0/1", Role: weirv1.Role_ROLE_PS}
	show := commandTask("r/show/1/command/0/1", "sleep", "1000")
	s.sendOrder(t, nil, ps, show)
	pid := map[string]uint32{}
	for range 2 {
		status := s.status(t)
		pid[status.GetTaskId()] = status.GetPid()
	}
	close(s.broken)

	s, hello := l.accept(t)
	if len(hello.GetTasks()) != 2 {
		t.Fatalf("hello after the loss of the leader = %v", hello)
	}
	for _, status := range hello.GetTasks() {
		if status.GetState() != weirv1.TaskState_TASK_STATE_RUNNING || status.GetPid() != pid[status.GetTaskId()] {
			t.Errorf("task after the loss of the leader = %v, want pid %d", status, pid[status.GetTaskId()])
		}
	}

	// An exit is reported until a leader confirms it, and the task never runs again.
	if err := syscall.Kill(int(pid[show.GetTaskId()]), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	s.exit(t, show.GetTaskId())
	s.sendOrder(t, nil, ps, show)
	close(s.broken)
	s, hello = l.accept(t)
	if status := hello.GetTasks()[0]; status.GetTaskId() != show.GetTaskId() || status.GetExit().GetSignal() != "SIGKILL" {
		t.Errorf("unconfirmed exit in the hello = %v", status)
	}
	s.sendOrder(t, []string{show.GetTaskId()}, ps, show) // a confirmation may arrive with a stale desired state
	s.sendOrder(t, nil, ps)
	close(s.broken)
	_, hello = l.accept(t)
	if len(hello.GetTasks()) != 1 || hello.GetTasks()[0].GetTaskId() != ps.GetTaskId() {
		t.Errorf("hello after the confirmation = %v", hello)
	}
}

func TestConfigValidation(t *testing.T) {
	valid := Config{Node: "n", Host: "h", Resources: &weirv1.Resources{CpuMillis: 1, MemoryBytes: 1}}
	tests := []struct {
		mutate func(*Config)
		want   string
	}{
		{func(*Config) {}, ""},
		{func(c *Config) { c.Node = "" }, "name"},
		{func(c *Config) { c.Host = "" }, "host"},
		{func(c *Config) { c.Resources = nil }, "CPU and memory"},
		{func(c *Config) { c.ServePorts = PortRange{First: 9, Last: 8} }, "9-8"},
	}
	for _, test := range tests {
		cfg := valid
		test.mutate(&cfg)
		_, err := New(cfg, nil, nil, nil)
		if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
			t.Errorf("New(%+v) = %v, want an error with %q", cfg, err, test.want)
		}
	}
}
