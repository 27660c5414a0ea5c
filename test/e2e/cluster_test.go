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
)

// Nothing takes this long unless it hangs, however busy the machine is.
const patience = 2 * time.Minute

// cluster is a 'weir dev' with a home, a temporary folder and a context file of its own.
type cluster struct {
	binary string
	// directory holds all that the cluster and its commands write.
	directory   string
	environment []string

	dev    *exec.Cmd
	output bytes.Buffer // of dev; read only after exited
	exited chan struct{}
}

// startCluster starts a cluster and returns when it accepts work. environment is added to that of all its processes.
func startCluster(t *testing.T, binary, directory string, environment ...string) *cluster {
	t.Helper()
	c := &cluster{binary: binary, directory: directory, exited: make(chan struct{})}
	c.environment = baseEnvironment(filepath.Join(directory, "home"), "TMPDIR="+c.temporary(), "WEIR_CONTEXT="+filepath.Join(directory, "context.json"))
	c.environment = slices.Clip(append(c.environment, environment...))
	for _, folder := range []string{c.temporary(), filepath.Join(directory, "home")} {
		if err := os.MkdirAll(folder, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	c.dev = exec.Command(binary, "dev", "--port", strconv.Itoa(reservePorts(t)), "--serve-port", "0", "--dir", filepath.Join(directory, "data"))
	c.dev.Env = c.environment
	c.dev.SysProcAttr = endWithParent()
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
		// How it ended is in what it printed.
		_ = c.dev.Wait()
	}()
	select {
	case <-ready:
	case <-c.exited:
		t.Fatalf("weir dev ended before the cluster was ready:\n%s", &c.output)
	case <-time.After(patience):
		t.Fatal(errors.Join(errors.New("timed out waiting for the cluster to become ready"), c.stop()))
	}
	return c
}

// close prints the logs if t has failed, stops the cluster and fails t if anything leaked.
func (c *cluster) close(t *testing.T) {
	c.explain(t)
	if err := c.stop(); err != nil {
		t.Error(err)
	}
}

func (c *cluster) temporary() string { return filepath.Join(c.directory, "tmp") }

// stop ends the cluster as Ctrl-C does, waits for it, and reports what it left behind.
func (c *cluster) stop() error {
	_ = c.dev.Process.Signal(os.Interrupt) // it may have ended already, which is told below
	select {
	case <-c.exited:
	case <-time.After(patience):
		_ = c.dev.Process.Kill()
		<-c.exited
		return fmt.Errorf("weir dev does not end:\n%s", &c.output)
	}
	if code := c.dev.ProcessState.ExitCode(); code != 0 {
		return fmt.Errorf("weir dev ended with code %d:\n%s", code, &c.output)
	}
	return errors.Join(c.leftFiles(), c.leftProcesses())
}

// leftFiles reports temporary files. What lies in the data directory is meant to stay.
func (c *cluster) leftFiles() error {
	entries, err := os.ReadDir(c.temporary())
	if err != nil {
		return err
	}
	for _, entry := range entries {
		err = errors.Join(err, fmt.Errorf("a temporary file is left over: %s", entry.Name()))
	}
	if _, missing := os.Stat(filepath.Join(c.directory, "context.json")); missing == nil {
		err = errors.Join(err, errors.New("the context file of a stopped cluster is left over"))
	}
	return err
}

// leftProcesses reports processes of the cluster that still live. One that was killed may need a moment to be gone.
func (c *cluster) leftProcesses() error {
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		var left error
		for pid, command := range c.processes() {
			left = errors.Join(left, fmt.Errorf("process %d is left over: %s", pid, command))
		}
		if left == nil || time.Now().After(deadline) {
			return left
		}
	}
}

// processes returns the command lines of all processes of the cluster. All of them, commands of users included, know the
// cluster's home. Systems without /proc show none.
func (c *cluster) processes() map[int]string {
	home := []byte("HOME=" + filepath.Join(c.directory, "home") + "\x00")
	found := make(map[int]string)
	folders, _ := filepath.Glob("/proc/[0-9]*") // fails for no valid pattern
	for _, folder := range folders {
		environment, err := os.ReadFile(filepath.Join(folder, "environ"))
		if err != nil || !bytes.Contains(environment, home) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(folder))
		command, readErr := os.ReadFile(filepath.Join(folder, "cmdline"))
		if err == nil && readErr == nil {
			found[pid] = string(bytes.ReplaceAll(command, []byte{0}, []byte{' '}))
		}
	}
	return found
}

// result is how a command ended.
type result struct {
	code           int
	stdout, stderr string
}

// weir runs a command of the command line against the cluster.
func (c *cluster) weir(t *testing.T, arguments ...string) result {
	t.Helper()
	return run(t, c.binary, c.environment, arguments...)
}

func run(t *testing.T, binary string, environment []string, arguments ...string) result {
	t.Helper()
	return runWithin(t, patience, binary, environment, arguments...)
}

func runWithin(t *testing.T, limit time.Duration, binary string, environment []string, arguments ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	command := exec.CommandContext(ctx, binary, arguments...)
	command.Env = environment
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = patience
	var stdout, stderr strings.Builder
	command.Stdout, command.Stderr = &stdout, &stderr
	err := command.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) || ctx.Err() != nil {
		t.Fatalf("weir %s: %v\n%s%s", strings.Join(arguments, " "), errors.Join(err, ctx.Err()), &stdout, &stderr)
	}
	return result{command.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// runRecord is what the tests read of 'weir run show -o json'.
type runRecord struct {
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

// output decodes an output of a step.
func (s stepRecord) output(t *testing.T, name string, value any) {
	t.Helper()
	if err := json.Unmarshal(s.Outputs[name], value); err != nil {
		t.Fatalf("output %s.%s = %q: %v", s.Name, name, s.Outputs[name], err)
	}
}

// succeed runs a workflow that must succeed. Each run does its work, since tests compare what came of it.
func (c *cluster) succeed(t *testing.T, spec string, arguments ...string) *runRecord {
	t.Helper()
	r := c.weir(t, append([]string{"submit", spec, "--fresh", "--watch", "-o", "json"}, arguments...)...)
	var record runRecord
	if err := json.Unmarshal([]byte(r.stdout), &record); err != nil {
		t.Fatalf("weir submit %s ended with code %d and printed no run: %v\n%s%s", spec, r.code, err, r.stdout, r.stderr)
	}
	if r.code != 0 || record.State != "succeeded" {
		t.Fatalf("run of %s %v %s, exit code %d\n%s", spec, arguments, record.State, r.code, c.weir(t, "run", "show").stdout)
	}
	return &record
}

// await follows the events of a run until it prints a line with text, n times.
func (c *cluster) await(t *testing.T, run uint64, text string, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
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
		_ = watch.Wait() // was killed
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
	t.Fatalf("run %d does not print %q so often:\n%s", run, text, &seen)
}

// start submits a workflow and returns its run at once.
func (c *cluster) start(t *testing.T, spec string, arguments ...string) *runRecord {
	t.Helper()
	r := c.weir(t, append([]string{"submit", spec, "--fresh", "-o", "json"}, arguments...)...)
	var record runRecord
	if err := json.Unmarshal([]byte(r.stdout), &record); err != nil || r.code != 0 {
		t.Fatalf("weir submit %s: exit code %d, %v\n%s%s", spec, r.code, err, r.stdout, r.stderr)
	}
	return &record
}

// kill ends all processes of the cluster that run a command of weir, by SIGKILL.
func (c *cluster) kill(t *testing.T, command string) {
	t.Helper()
	for pid, line := range c.processes() {
		if strings.HasPrefix(line, c.binary+" "+command+" ") {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Errorf("kill %s: %v", line, err)
			}
		}
	}
}

// explain prints the logs of all processes of the cluster if the test has failed.
func (c *cluster) explain(t *testing.T) {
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
		const most = 8 << 10
		t.Logf("end of %s:\n%s", filepath.Base(log), content[max(0, len(content)-most):])
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience) // That of the test has ended before its cleanups.
	defer cancel()
	logsOfRun := exec.CommandContext(ctx, c.binary, "run", "logs", "--tail", "100")
	logsOfRun.Env = c.environment
	output, _ := logsOfRun.CombinedOutput() // An error stands in the output.
	t.Logf("last run:\n%s", output)
}

// connect returns an API client that is authenticated with the cluster secret and is closed when t ends.
func (c *cluster) connect(t *testing.T) *control.Client {
	t.Helper()
	addresses, token := c.known(t)
	client, err := control.New(control.Config{Addresses: addresses, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}
