package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/hang"
)

// cluster is a running 'weir dev' with a private home directory, temporary directory and context file.
type cluster struct {
	binary string
	// directory holds all files that the cluster and its commands write.
	directory   string
	environment []string

	dev    *exec.Cmd
	output bytes.Buffer // output of dev; read it only after exited is closed
	exited chan struct{}
	// stopPauses ends the random pauses. A test calls it before it suspends a process itself.
	stopPauses func()
}

// startCluster starts a cluster and waits until it is ready. environment is added to that of all its processes. The
// caller must stop the cluster.
func startCluster(t *testing.T, binary, directory string, environment ...string) *cluster {
	t.Helper()
	return startDev(t, binary, directory, nil, environment...)
}

// startDev is startCluster with further flags for 'weir dev'.
func startDev(t *testing.T, binary, directory string, flags []string, environment ...string) *cluster {
	t.Helper()
	c := &cluster{binary: binary, directory: directory, exited: make(chan struct{}), stopPauses: func() {}}
	c.environment = baseEnvironment(filepath.Join(directory, "home"), "TMPDIR="+c.tempDir(), "WEIR_CONTEXT="+filepath.Join(directory, "context.json"))
	c.environment = slices.Clip(append(c.environment, environment...))
	for _, dir := range []string{c.tempDir(), filepath.Join(directory, "home")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	c.dev = exec.Command(binary, "dev", "--port", strconv.Itoa(reservePorts(t)), "--serve-port", "0", "--dir", filepath.Join(directory, "data"))
	c.dev.Args, c.dev.Env = append(c.dev.Args, flags...), c.environment
	c.dev.SysProcAttr = exitWithParent()
	stdout, err := c.dev.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	c.dev.Stderr = c.dev.Stdout
	if err := c.dev.Start(); err != nil {
		t.Fatal(err)
	}
	ready := make(chan struct{})
	go func() {
		defer close(c.exited)
		lines := bufio.NewScanner(io.TeeReader(stdout, &c.output))
		for lines.Scan() {
			if lines.Text() == "cluster ready" {
				close(ready)
			}
		}
		// stop reports the exit code and the output.
		_ = c.dev.Wait()
	}()
	select {
	case <-ready:
		c.stopPauses = startRandomPauses(c.pausableProcesses)
	case <-c.exited:
		t.Fatalf("weir dev exited before the cluster was ready:\n%s", &c.output)
	case <-time.After(hang.Timeout):
		t.Fatal(errors.Join(errors.New("timed out waiting for the cluster to become ready"), c.stop()))
	}
	return c
}

// close prints the logs if t has failed, stops the cluster and fails t if anything leaked.
func (c *cluster) close(t *testing.T) {
	c.logOnFailure(t)
	if err := c.stop(); err != nil {
		t.Error(err)
	}
}

func (c *cluster) tempDir() string { return filepath.Join(c.directory, "tmp") }

// stop interrupts the cluster like Ctrl-C, waits for it to exit, and reports leaked files and processes.
func (c *cluster) stop() error {
	c.stopPauses()
	_ = c.dev.Process.Signal(os.Interrupt) // An earlier exit is reported below.
	select {
	case <-c.exited:
	case <-time.After(hang.Timeout):
		_ = c.dev.Process.Kill()
		<-c.exited
		return fmt.Errorf("weir dev did not exit after SIGINT:\n%s", &c.output)
	}
	if code := c.dev.ProcessState.ExitCode(); code != 0 {
		return fmt.Errorf("weir dev exited with code %d:\n%s", code, &c.output)
	}
	return errors.Join(c.leakedFiles(), c.leakedProcesses(), c.deadlocks(), falseAlarms(filepath.Join(c.directory, "data", "logs", "*.log")))
}

// deadlocks reports the training jobs that have deadlocked in this cluster.
func (c *cluster) deadlocks() error {
	logs, err := filepath.Glob(filepath.Join(c.directory, "data", "logs", "*.log"))
	for _, log := range logs {
		content, readErr := os.ReadFile(log)
		err = errors.Join(err, readErr, hang.Deadlock(string(content)))
	}
	return err
}

// leakedFiles reports temporary files that outlive the cluster. The data directory is meant to persist.
func (c *cluster) leakedFiles() error {
	entries, err := os.ReadDir(c.tempDir())
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "torchinductor_") { // PyTorch keeps its compiler cache in $TMPDIR.
			err = errors.Join(err, fmt.Errorf("leaked temporary file: %s", entry.Name()))
		}
	}
	if _, missing := os.Stat(filepath.Join(c.directory, "context.json")); missing == nil {
		err = errors.Join(err, errors.New("the context file was not removed when the cluster stopped"))
	}
	return err
}

// leakedProcesses reports processes that outlive the cluster. It polls, because a killed process takes a moment to
// exit.
func (c *cluster) leakedProcesses() error {
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(50 * time.Millisecond) {
		var leakErr error
		for pid, command := range c.processes() {
			leakErr = errors.Join(leakErr, fmt.Errorf("leaked process %d: %s", pid, command))
		}
		if leakErr == nil || time.Now().After(deadline) {
			return leakErr
		}
	}
}

// processes returns the command lines of the cluster's processes by PID. It identifies them by their HOME variable,
// which user commands inherit too. It returns none on systems without /proc.
func (c *cluster) processes() map[int]string {
	return processesWithHome(filepath.Join(c.directory, "home"))
}

func processesWithHome(directory string) map[int]string {
	home := []byte("HOME=" + directory + "\x00")
	found := make(map[int]string)
	dirs, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, dir := range dirs {
		environment, err := os.ReadFile(filepath.Join(dir, "environ"))
		if err != nil || !bytes.Contains(environment, home) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(dir))
		command, readErr := os.ReadFile(filepath.Join(dir, "cmdline"))
		if err == nil && readErr == nil {
			found[pid] = string(bytes.ReplaceAll(command, []byte{0}, []byte{' '}))
		}
	}
	return found
}

// result is the exit code and output of a command.
type result struct {
	code           int
	stdout, stderr string
}

// isSuccess reports whether a watched run has succeeded. A process may miss its planned fault, for example if it has stalled.
func (r result) isSuccess() bool {
	return r.code == 0 || strings.Contains(r.stderr, "never fired, so run")
}

// weir runs a CLI command against the cluster.
func (c *cluster) weir(t *testing.T, arguments ...string) result {
	t.Helper()
	return run(t, c.binary, c.environment, arguments...)
}

// outputOrFail runs a CLI command that must succeed, and returns its standard output.
func (c *cluster) outputOrFail(t *testing.T, arguments ...string) string {
	t.Helper()
	r := c.weir(t, arguments...)
	if r.code != 0 {
		t.Fatalf("weir %v: %+v", arguments, r)
	}
	return r.stdout
}

func run(t *testing.T, binary string, environment []string, arguments ...string) result {
	t.Helper()
	return runWithin(t, hang.Timeout, binary, environment, arguments...)
}

func runWithin(t *testing.T, limit time.Duration, binary string, environment []string, arguments ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	command := exec.CommandContext(ctx, binary, arguments...)
	command.Env = environment
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = hang.Timeout
	var stdout, stderr strings.Builder
	command.Stdout, command.Stderr = &stdout, &stderr
	err := command.Run()
	var exit *exec.ExitError
	if (err != nil && !errors.As(err, &exit)) || ctx.Err() != nil {
		t.Fatalf("weir %s: %v\n%s%s", strings.Join(arguments, " "), errors.Join(err, ctx.Err()), &stdout, &stderr)
	}
	return result{command.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// runRecord is the part of 'weir run show -o json' that the tests read.
type runRecord struct {
	ID     string
	Number uint64
	State  string
	Steps  []stepRecord
}

type stepRecord struct {
	Name       string
	Attempt    int
	Tasks      []struct{ Incarnation int }
	Outputs    map[string]json.RawMessage
	Checkpoint struct{ Manifest string }
	ReusedFrom string `json:"reused_from"`
}

func (r *runRecord) step(t *testing.T, name string) stepRecord {
	t.Helper()
	for _, step := range r.Steps {
		if step.Name == name {
			return step
		}
	}
	t.Fatalf("run %d has no step %s", r.Number, name)
	return stepRecord{}
}

// output decodes the named output of the step into value.
func (s stepRecord) output(t *testing.T, name string, value any) {
	t.Helper()
	if err := json.Unmarshal(s.Outputs[name], value); err != nil {
		t.Fatalf("output %s.%s = %q: %v", s.Name, name, s.Outputs[name], err)
	}
}

// mustSucceed runs a workflow to completion and fails the test unless it succeeds. It bypasses the step cache, because
// tests compare the results of separate runs.
func (c *cluster) mustSucceed(t *testing.T, spec string, arguments ...string) *runRecord {
	t.Helper()
	r := c.weir(t, append([]string{"submit", spec, "--fresh", "--watch", "-o", "json"}, arguments...)...)
	var record runRecord
	if err := json.Unmarshal([]byte(r.stdout), &record); err != nil {
		t.Fatalf("weir submit %s exited with code %d and printed no run: %v\n%s%s", spec, r.code, err, r.stdout, r.stderr)
	}
	if !r.isSuccess() || record.State != "succeeded" {
		t.Fatalf("run of %s %v %s, exit code %d\n%s", spec, arguments, record.State, r.code, c.weir(t, "run", "show").stdout)
	}
	return &record
}

// awaitEvent follows the events of a run until n of them have contained text.
func (c *cluster) awaitEvent(t *testing.T, run uint64, text string, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	watch := exec.CommandContext(ctx, c.binary, "run", "watch", "-v", strconv.FormatUint(run, 10))
	watch.Env = c.environment
	stdout, err := watch.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		cancel()
		_ = watch.Wait() // The error only reports the kill.
	}()
	var seen strings.Builder
	for lines := bufio.NewScanner(io.TeeReader(stdout, &seen)); lines.Scan(); {
		if strings.Contains(lines.Text(), text) {
			n--
		}
		if n == 0 {
			return
		}
	}
	t.Fatalf("run %d printed %q too few times:\n%s", run, text, &seen)
}

// startRun submits a workflow and returns without waiting for the run.
func (c *cluster) startRun(t *testing.T, spec string, arguments ...string) *runRecord {
	t.Helper()
	r := c.weir(t, append([]string{"submit", spec, "--fresh", "-o", "json"}, arguments...)...)
	var record runRecord
	if err := json.Unmarshal([]byte(r.stdout), &record); err != nil || r.code != 0 {
		t.Fatalf("weir submit %s: exit code %d, %v\n%s%s", spec, r.code, err, r.stdout, r.stderr)
	}
	return &record
}

// kill sends SIGKILL to all processes of the cluster that run the given weir subcommand.
func (c *cluster) kill(t *testing.T, command string) {
	t.Helper()
	for pid, line := range c.processes() {
		if strings.HasPrefix(line, c.binary+" "+command+" ") {
			// The process may have exited since it was listed.
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && err != syscall.ESRCH {
				t.Errorf("kill %s: %v", line, err)
			}
		}
	}
}

// logOnFailure prints the process logs of the cluster and the log of its latest run if the test has failed.
func (c *cluster) logOnFailure(t *testing.T) {
	if !t.Failed() {
		return
	}
	logs, err := filepath.Glob(filepath.Join(c.directory, "data", "logs", "*.log"))
	if err != nil {
		t.Error(err)
	}
	for _, log := range logs {
		content, err := os.ReadFile(log)
		if err != nil {
			t.Error(err)
		}
		const maxBytes = 8 << 10
		t.Logf("end of %s:\n%s", filepath.Base(log), content[max(0, len(content)-maxBytes):])
	}
	ctx, cancel := context.WithTimeout(context.Background(), hang.Timeout) // t.Context is canceled before cleanups run.
	defer cancel()
	logsOfRun := exec.CommandContext(ctx, c.binary, "run", "logs", "--tail", "100")
	logsOfRun.Env = c.environment
	output, _ := logsOfRun.CombinedOutput() // The output includes any error.
	t.Logf("last run:\n%s", output)
}

// connect returns an API client that is authenticated with the cluster secret and is closed when t ends.
func (c *cluster) connect(t *testing.T) *control.Client {
	t.Helper()
	addresses, token := c.credentials(t)
	client, err := control.New(control.Config{Addresses: addresses, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}
