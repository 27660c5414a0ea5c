// Package netns simulates hosts on one machine. Each host is a network namespace with a veth pair to a bridge, which is
// in a separate namespace, so the machine's network never changes. The namespaces have no names: the kernel deletes
// them, with their links, when this process and the hosts' processes have exited. The package needs Linux and root.
//
// Start with Check and NewLAN. Isolate ties processes and temporary files to the lifetime of this process.
package netns

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Interface is the name of the network interface of every host.
const Interface = "eth0"

// timeout bounds each change to a LAN. It is long enough for a busy machine.
const timeout = time.Minute

// Check returns an error with the cause and the remedy if this process cannot create a LAN.
func Check() error {
	if runtime.GOOS != "linux" {
		return errors.New("network namespaces exist only on Linux; use a Linux machine")
	}
	if os.Geteuid() != 0 {
		return errors.New("only root can create network namespaces; run the command with sudo")
	}
	for _, p := range [][2]string{
		{"ip", "iproute2"}, {"tc", "iproute2"}, {"nsenter", "util-linux"}, {"unshare", "util-linux"}, {"mount", "util-linux"}, {"hostname", "hostname"},
	} {
		if _, err := exec.LookPath(p[0]); err != nil {
			return fmt.Errorf("the program %s is not in PATH; install the package %s", p[0], p[1])
		}
	}
	n, err := newNamespace()
	if err != nil {
		return fmt.Errorf("%w; in a container, add the capabilities SYS_ADMIN and NET_ADMIN", err)
	}
	return n.file.Close()
}

// namespace is a network namespace, which its open file keeps alive.
type namespace struct{ file *os.File }

// path returns a name by which other processes can open the namespace.
func (n namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.file.Fd()) }

// configure runs command lines in the namespace, and stops at the first that fails. Spaces separate the arguments.
func (n namespace) configure(lines ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, line := range lines {
		arguments := append([]string{"--net=" + n.path()}, strings.Fields(line)...)
		if output, err := exec.CommandContext(ctx, "nsenter", arguments...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", line, err, bytes.TrimSpace(output))
		}
	}
	return nil
}

// LAN is a bridge that connects hosts. It is safe for concurrent use.
type LAN struct {
	bridge namespace

	mu    sync.Mutex // guards hosts
	hosts []*Host
}

// NewLAN creates a LAN without hosts. The caller must close it.
func NewLAN() (*LAN, error) {
	bridge, err := newNamespace()
	if err != nil {
		return nil, err
	}
	if err := bridge.configure("ip link add name wire up type bridge"); err != nil {
		return nil, errors.Join(err, bridge.file.Close())
	}
	return &LAN{bridge: bridge}, nil
}

// Close kills the processes of all hosts and deletes the LAN.
func (l *LAN) Close() error {
	l.mu.Lock()
	hosts := l.hosts
	l.hosts = nil
	l.mu.Unlock()
	var err error
	for _, h := range hosts {
		err = errors.Join(err, h.kill(), h.line.close(), h.file.Close())
	}
	return errors.Join(err, l.bridge.file.Close())
}

// Host is a machine with its own network stack and host name. It shares everything else with this process.
type Host struct {
	Name, Address string
	namespace
	bridge namespace
	line   *delayLine // nil without a delay
}

// AddHost connects a new host with the address 10.77.0.number. Its name also names its port on the bridge, so it must
// be unique and at most 15 bytes long.
func (l *LAN) AddHost(name string, number int) (*Host, error) {
	n, err := newNamespace()
	if err != nil {
		return nil, err
	}
	h := &Host{Name: name, Address: fmt.Sprintf("10.77.0.%d", number), namespace: n, bridge: l.bridge}
	l.mu.Lock()
	l.hosts = append(l.hosts, h)
	l.mu.Unlock()
	err = l.bridge.configure("ip link add name " + name + " up master wire type veth peer name " + Interface + " netns " + h.path())
	if err != nil {
		return nil, err
	}
	return h, h.configure("ip addr add "+h.Address+"/24 dev "+Interface, "ip link set "+Interface+" up", "ip link set lo up")
}

// Shape limits the host's link to a rate in each direction, with a token bucket filter on both ends.
func (h *Host) Shape(bitsPerSecond int) error {
	filter := fmt.Sprintf(" root tbf rate %dbit burst 64kb latency 100ms", bitsPerSecond)
	err := errors.Join(h.configure("tc qdisc replace dev "+Interface+filter), h.bridge.configure("tc qdisc replace dev "+h.Name+filter))
	if err != nil {
		return fmt.Errorf("limit the rate of a link, which needs the kernel module sch_tbf: %w", err)
	}
	return nil
}

// Command returns a command that runs a program on the host. The program replaces the command's process, so it receives
// the signals that are sent to it.
func (h *Host) Command(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	enter := []string{"--net=" + h.path(), "unshare", "--uts", "sh", "-c", `hostname "$0" && exec "$@"`, h.Name, program}
	return exec.CommandContext(ctx, "nsenter", append(enter, arguments...)...)
}

// Do calls f on a thread in the host's network namespace. Sockets that f opens stay on the host, but goroutines that it
// starts do not run there.
func (h *Host) Do(f func() error) error { return h.do(f) }

// SentBytes returns the number of bytes that the host has sent over its link, including packet headers.
func (h *Host) SentBytes() (sent int64, err error) {
	err = h.do(func() error {
		table, err := os.ReadFile("/proc/thread-self/net/dev")
		if err == nil {
			sent, err = parseSentBytes(string(table))
		}
		return err
	})
	return sent, err
}

// parseSentBytes returns the transmit counter of Interface from the contents of /proc/net/dev.
func parseSentBytes(table string) (int64, error) {
	const column = 8 // after the receive counters
	for line := range strings.Lines(table) {
		counters, found := strings.CutPrefix(strings.TrimSpace(line), Interface+":")
		if fields := strings.Fields(counters); found && len(fields) > column {
			return strconv.ParseInt(fields[column], 10, 64)
		}
	}
	return 0, fmt.Errorf("/proc/net/dev has no counters for %s", Interface)
}

// PowerOff kills the host's processes and disconnects its link.
func (h *Host) PowerOff() error {
	return errors.Join(h.kill(), h.bridge.configure("ip link set dev "+h.Name+" down"))
}

// kill kills the processes in the namespace, including those that have left their parent, and waits until they exit.
func (n namespace) kill() error {
	self, err := n.file.Stat()
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		paths, _ := filepath.Glob("/proc/[0-9]*/ns/net") // The pattern is valid.
		found := false
		for _, path := range paths {
			pid, _ := strconv.Atoi(strings.Split(path, "/")[2]) // Only processes have names that start with a digit.
			if other, err := os.Stat(path); err == nil && os.SameFile(self, other) && pid != os.Getpid() {
				found = true
				_ = syscall.Kill(pid, syscall.SIGKILL) // It may have exited already.
			}
		}
		if !found {
			return nil
		}
	}
	return fmt.Errorf("processes of a network namespace are still running %v after SIGKILL", timeout)
}
