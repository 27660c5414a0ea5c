//go:build linux

package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/host/netns"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/inputs"
)

// lan is a bridge that connects machines.
type lan struct {
	t      *testing.T
	binary string
	dir    string // holds the home directory of each machine
	bridge *netns.LAN
	// numCommands counts the weir commands that a user has entered on any of its machines.
	numCommands int
}

// newLAN creates a LAN, or skips the test if network namespaces are unavailable.
func newLAN(t *testing.T) *lan {
	t.Helper()
	if err := netns.Check(); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	l := &lan{t: t, binary: weirBinary(t), dir: t.TempDir()}
	if err := os.Chmod(filepath.Dir(l.dir), 0o755); err != nil { // Runs execute under separate user IDs, which must be able to traverse this directory.
		t.Fatal(err)
	}
	var err error
	if l.bridge, err = netns.NewLAN(); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	t.Cleanup(func() {
		if err := l.bridge.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// machine is a network namespace with a home directory that is initially empty.
type machine struct {
	*lan
	host                *netns.Host
	name, address, home string
	// environment holds the variables that the machine's user has exported.
	environment []string
}

// addMachine attaches a new machine to the LAN. number is the last byte of its IP address.
func (l *lan) addMachine(name string, number int) *machine {
	l.t.Helper()
	host, err := l.bridge.AddHost(name, number)
	if err != nil {
		l.t.Fatal(err)
	}
	m := &machine{lan: l, host: host, name: name, address: host.Address, home: filepath.Join(l.dir, name)}
	if err := os.Mkdir(m.home, 0o755); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(m.powerOff) // before the test's later directories are removed
	return m
}

// powerOff kills all processes of the machine and disconnects it. Gateways and serving processes would otherwise outlive their agent.
func (m *machine) powerOff() {
	if err := m.host.PowerOff(); err != nil {
		m.t.Errorf("%s: %v", m.name, err)
	}
}

// command returns a command that runs a program in the machine's home directory.
func (m *machine) command(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	cmd := m.host.Command(ctx, program, arguments...)
	cmd.Dir = m.home
	cmd.Env = append([]string{
		"HOME=" + m.home, "TMPDIR=" + m.home, "PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "AWS_EC2_METADATA_DISABLED=true",
		"GOGC=400", // Short-lived processes start faster without garbage collection.
	}, m.environment...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 20 * time.Second
	return cmd
}

// weirArgs returns the arguments of a command line that begins with "weir".
func weirArgs(t *testing.T, line string) []string {
	t.Helper()
	fields := strings.Fields(line)
	if len(fields) < 2 || fields[0] != "weir" {
		t.Fatalf("%q is not a weir command", line)
	}
	return fields[1:]
}

// run runs a weir command to completion and returns its standard output.
func (m *machine) run(arguments ...string) (string, error) {
	m.numCommands++
	ctx, cancel := context.WithTimeout(m.t.Context(), hang.Timeout)
	defer cancel()
	cmd := m.command(ctx, m.binary, arguments...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	m.t.Logf("%s$ weir %s\n%s%s", m.name, strings.Join(arguments, " "), output, &stderr)
	if err != nil {
		err = fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(output), err
}

func (m *machine) mustRun(arguments ...string) string {
	m.t.Helper()
	output, err := m.run(arguments...)
	if err != nil {
		m.t.Fatalf("weir %s: %v", strings.Join(arguments, " "), err)
	}
	return output
}

// daemon is a weir command that runs in the background.
type daemon struct {
	machine *machine
	cmd     *exec.Cmd
	exited  chan struct{}
	err     error // valid after exited is closed

	mu  sync.Mutex // guards log
	log bytes.Buffer
}

func (d *daemon) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.log.Write(p)
}

func (d *daemon) output() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.log.String()
}

// startDaemon runs a weir command in the background until the test ends.
func (m *machine) startDaemon(arguments ...string) *daemon {
	m.t.Helper()
	m.numCommands++
	d := &daemon{machine: m, cmd: m.command(context.Background(), m.binary, arguments...), exited: make(chan struct{})}
	d.cmd.Stdout, d.cmd.Stderr = d, d
	if err := d.cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	go func() {
		d.err = d.cmd.Wait()
		close(d.exited)
	}()
	m.t.Cleanup(func() {
		d.stop()
		if err := hang.Deadlock(d.output()); err != nil {
			m.t.Error(err)
		}
		if m.t.Failed() {
			m.t.Logf("%s$ weir %s\n%s", m.name, strings.Join(arguments, " "), d.output())
		}
	})
	return d
}

func (d *daemon) stop() {
	_ = d.cmd.Process.Signal(syscall.SIGTERM) // It may have exited already.
	select {
	case <-d.exited:
	case <-time.After(20 * time.Second):
		_ = d.cmd.Process.Kill()
		<-d.exited
	}
}

// awaitFailure waits for the daemon to exit with an error, and returns its output.
func (d *daemon) awaitFailure() string {
	d.machine.t.Helper()
	select {
	case <-d.exited:
	case <-time.After(hang.Timeout):
		d.machine.t.Fatalf("the command is still running, want it to fail\n%s", d.output())
	}
	if d.err == nil {
		d.machine.t.Errorf("the command succeeded, want it to fail\n%s", d.output())
	}
	return d.output()
}

// await polls until done returns true. It fails the test after a timeout, or if one of daemons exits.
func await(t *testing.T, description string, daemons []*daemon, done func() bool) {
	t.Helper()
	deadline := time.Now().Add(hang.Timeout)
	for !done() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", description)
		}
		if i := slices.IndexFunc(daemons, func(d *daemon) bool {
			select {
			case <-d.exited:
				return true
			default:
				return false
			}
		}); i >= 0 {
			t.Fatalf("%s exited while waiting for %s: %v\n%s", daemons[i].machine.name, description, daemons[i].err, daemons[i].output())
		}
		time.Sleep(250 * time.Millisecond) // No events reach the test from other machines, so it polls.
	}
}

var build = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("WEIR_TEST_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	dir, err := os.MkdirTemp("", "weir-hosts-")
	if err != nil {
		return "", err
	}
	binary := filepath.Join(dir, "weir")
	build := exec.Command("go", "build", "-ldflags", hang.LinkerFlags(), "-o", binary, "./cmd/weir")
	build.Dir = "../.."
	if output, err := build.CombinedOutput(); err != nil {
		return "", errors.Join(fmt.Errorf("%w\n%s", err, output), os.RemoveAll(dir))
	}
	buildDir = dir
	return binary, nil
})

// buildDir holds the built binary. TestMain deletes it.
var buildDir string

func weirBinary(t *testing.T) string {
	t.Helper()
	inputs.DeclareModule(t) // The program is built from the module, and reads its examples.
	binary, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

func TestMain(m *testing.M) {
	code := m.Run()
	if buildDir != "" {
		_ = os.RemoveAll(buildDir) // Best effort.
	}
	os.Exit(code)
}
