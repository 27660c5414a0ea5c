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
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// lan is a wire between machines.
type lan struct {
	t      *testing.T
	binary string
	folder string // has a home folder for each machine
	prefix string // of the names of its namespaces
	// typed counts what somebody has typed on any machine.
	typed int
}

// wires counts them: clusters of one test do not meet.
var wires atomic.Int32

// newLAN skips the test where there can be no namespaces.
func newLAN(t *testing.T) *lan {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: only root can make machines out of network namespaces")
	}
	for _, program := range []string{"ip", "nsenter", "unshare"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("SKIPPED: ", err)
		}
	}
	l := &lan{t: t, binary: weir(t), folder: t.TempDir(), prefix: fmt.Sprintf("weir%d-%d-", os.Getpid(), wires.Add(1))}
	if err := os.Chmod(filepath.Dir(l.folder), 0o755); err != nil { // runs have users of their own, who go through it
		t.Fatal(err)
	}
	if output, err := exec.Command("ip", "netns", "add", l.prefix+"wire").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: no network namespaces here: %v: %s", err, output)
	}
	t.Cleanup(func() { l.ip("netns", "del", l.prefix+"wire") })
	l.ip("-n", l.prefix+"wire", "link", "add", "wire", "type", "bridge")
	l.ip("-n", l.prefix+"wire", "link", "set", "wire", "up")
	return l
}

func (l *lan) ip(arguments ...string) {
	l.t.Helper()
	if output, err := exec.Command("ip", arguments...).CombinedOutput(); err != nil {
		l.t.Fatalf("ip %s: %v\n%s", strings.Join(arguments, " "), err, output)
	}
}

// machine is an empty one at the beginning.
type machine struct {
	*lan
	name, address, home string
	// environment has what its user has exported.
	environment []string
}

// machine plugs one in, with this last byte of its address.
func (l *lan) machine(name string, number int) *machine {
	l.t.Helper()
	m := &machine{lan: l, name: name, address: fmt.Sprintf("10.77.0.%d", number), home: filepath.Join(l.folder, name)}
	if err := os.Mkdir(m.home, 0o755); err != nil {
		l.t.Fatal(err)
	}
	space := l.prefix + name
	l.ip("netns", "add", space)
	l.t.Cleanup(func() {
		l.powerOff(space)
		l.ip("netns", "del", space)
	})
	l.ip("-n", space, "link", "add", "eth0", "type", "veth", "peer", "name", name, "netns", l.prefix+"wire")
	l.ip("-n", l.prefix+"wire", "link", "set", name, "master", "wire", "up")
	l.ip("-n", space, "addr", "add", m.address+"/24", "dev", "eth0")
	l.ip("-n", space, "link", "set", "eth0", "up")
	l.ip("-n", space, "link", "set", "lo", "up")
	return m
}

// powerOff ends what still runs on a machine: gateways and serving processes outlive their agent.
func (l *lan) powerOff(space string) {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		output, err := exec.Command("ip", "netns", "pids", space).Output()
		if err != nil || len(output) == 0 {
			return
		}
		for _, text := range strings.Fields(string(output)) {
			if pid, err := strconv.Atoi(text); err == nil {
				_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
			}
		}
	}
	l.t.Errorf("processes are left on %s", space)
}

// command runs a program on the machine, in the home folder there.
func (m *machine) command(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	enter := []string{"--net=/run/netns/" + m.prefix + m.name, "unshare", "--uts", "sh", "-c", `hostname "$0" && exec "$@"`, m.name, program}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, arguments...)...)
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

// words are the arguments of a line that begins with "weir".
func words(t *testing.T, line string) []string {
	t.Helper()
	fields := strings.Fields(line)
	if len(fields) < 2 || fields[0] != "weir" {
		t.Fatalf("%q is no command", line)
	}
	return fields[1:]
}

// types runs a command of weir to its end, and returns what it prints.
func (m *machine) types(arguments ...string) (string, error) {
	m.typed++
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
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

func (m *machine) mustType(arguments ...string) string {
	m.t.Helper()
	output, err := m.types(arguments...)
	if err != nil {
		m.t.Fatalf("weir %s: %v", strings.Join(arguments, " "), err)
	}
	return output
}

// daemon is a command that stays.
type daemon struct {
	machine *machine
	cmd     *exec.Cmd
	ended   chan struct{}
	err     error // once it has ended

	mu  sync.Mutex // guards log
	log bytes.Buffer
}

func (d *daemon) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.log.Write(p)
}

func (d *daemon) said() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.log.String()
}

// starts runs a command of weir in the background until the test ends.
func (m *machine) starts(arguments ...string) *daemon {
	m.t.Helper()
	m.typed++
	d := &daemon{machine: m, cmd: m.command(context.Background(), m.binary, arguments...), ended: make(chan struct{})}
	d.cmd.Stdout, d.cmd.Stderr = d, d
	if err := d.cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	go func() {
		d.err = d.cmd.Wait()
		close(d.ended)
	}()
	m.t.Cleanup(func() {
		d.stop()
		if m.t.Failed() {
			m.t.Logf("%s$ weir %s\n%s", m.name, strings.Join(arguments, " "), d.said())
		}
	})
	return d
}

func (d *daemon) stop() {
	_ = d.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	select {
	case <-d.ended:
	case <-time.After(20 * time.Second):
		_ = d.cmd.Process.Kill()
		<-d.ended
	}
}

// fails returns what a command says that ends by itself, with an error.
func (d *daemon) fails() string {
	d.machine.t.Helper()
	select {
	case <-d.ended:
	case <-time.After(patience):
		d.machine.t.Fatalf("it goes on, and should have ended\n%s", d.said())
	}
	if d.err == nil {
		d.machine.t.Errorf("it ended well, and should have failed\n%s", d.said())
	}
	return d.said()
}

// patience is for machines that do much besides.
const patience = 3 * time.Minute

// await asks until the answer is yes, and fails when a daemon ends before.
func await(t *testing.T, what string, living []*daemon, ask func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for !ask() {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain for %s", what)
		}
		if i := slices.IndexFunc(living, func(d *daemon) bool {
			select {
			case <-d.ended:
				return true
			default:
				return false
			}
		}); i >= 0 {
			t.Fatalf("%s has ended while we wait for %s: %v\n%s", living[i].machine.name, what, living[i].err, living[i].said())
		}
		time.Sleep(250 * time.Millisecond) // Processes on other machines send no events to this one.
	}
}

var build = sync.OnceValues(func() (string, error) {
	if given := os.Getenv("WEIR_TEST_BINARY"); given != "" { // for those who have built it already
		return filepath.Abs(given)
	}
	folder, err := os.MkdirTemp("", "weir-hosts-")
	if err != nil {
		return "", err
	}
	binary := filepath.Join(folder, "weir")
	build := exec.Command("go", "build", "-ldflags", "-s -w", "-o", binary, "./cmd/weir")
	build.Dir = "../.."
	if output, err := build.CombinedOutput(); err != nil {
		return "", errors.Join(fmt.Errorf("%w\n%s", err, output), os.RemoveAll(folder))
	}
	built = folder
	return binary, nil
})

// built is deleted at the end of all tests.
var built string

func weir(t *testing.T) string {
	t.Helper()
	binary, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

func TestMain(m *testing.M) {
	code := m.Run()
	if built != "" {
		_ = os.RemoveAll(built) // of no use to anyone after this
	}
	os.Exit(code)
}
