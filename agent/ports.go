package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/host/portrange"
)

// PortRange is an inclusive range of TCP ports. The zero value means any free port.
type PortRange = portrange.Range

// portsFile is the file in the cache directory that stores the port assignments.
const portsFile = "ports.json"

// portTable remembers the port of each serving slot, so that a replacement process gets the same address, even after a
// reboot. A client that calls a model by its address must not reach another model.
type portTable struct {
	portRange PortRange
	dir       string // "" if the table is not persisted
	// isFree reports whether a port is available for listening.
	isFree func(port int) bool

	mu       sync.Mutex // guards the fields below
	leases   map[int]portLease
	sequence int
}

// portLease records the slot that last had a port.
type portLease struct {
	Slot     string `json:"place"`
	Sequence int    `json:"turn"` // increases with every assignment, from 1
}

// newPortTable loads the table that an earlier agent saved in dir. If that fails, it returns an empty table along with
// the error.
func newPortTable(limit PortRange, dir string, isFree func(port int) bool) (*portTable, error) {
	p := &portTable{portRange: limit, dir: dir, isFree: isFree, leases: make(map[int]portLease)}
	if dir == "" {
		return p, nil
	}
	content, err := checksum.ReadFile(filepath.Join(dir, portsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	var leases map[int]portLease
	if err == nil {
		err = json.Unmarshal(content, &leases)
	}
	if err != nil {
		return p, fmt.Errorf("read the saved deployment ports: %w", err)
	}
	for port, lease := range leases {
		p.leases[port], p.sequence = lease, max(p.sequence, lease.Sequence)
	}
	return p, nil
}

// save replaces the file atomically. The caller holds p.mu.
func (p *portTable) save() error {
	if p.dir == "" {
		return nil
	}
	content, err := json.Marshal(p.leases)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Join(p.dir, portsFile), content)
}

// servePort returns the port for a serving process. A gateway takes the bottom of the range, so beside one, new ports come
// from the top.
func (r *runner) servePort(spec *weirv1.TaskSpec) (int, error) {
	hasGateway := r.ports.portRange != r.cfg.ServePorts
	return r.ports.acquire(taskspec.Slot(spec.GetTaskId()), hasGateway)
}

// acquire returns a free port for a slot. In order of preference, that is its previous port, the first port that was never
// used, or the least recently assigned one. If all are in use it returns 0, which lets the OS choose. An error means that
// the assignment was not saved; the port is still valid.
func (p *portTable) acquire(slot string, fromTop bool) (int, error) {
	if p.portRange == (PortRange{}) {
		return 0, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	best := 0
	for i := range p.portRange.Last - p.portRange.First + 1 {
		port := p.portRange.First + i
		if fromTop {
			port = p.portRange.Last - i
		}
		lease := p.leases[port]
		if lease.Slot == slot && p.isFree(port) {
			return port, nil
		}
		if (best == 0 || lease.Sequence < p.leases[best].Sequence) && p.isFree(port) {
			best = port
		}
	}
	if best == 0 {
		return 0, nil
	}
	return p.assign(best, slot)
}

// assign makes port the only port of a slot. The caller holds p.mu.
func (p *portTable) assign(port int, slot string) (int, error) {
	for other, lease := range p.leases {
		if lease.Slot == slot {
			p.leases[other] = portLease{Sequence: lease.Sequence}
		}
	}
	p.sequence++
	p.leases[port] = portLease{slot, p.sequence}
	return port, p.save()
}

// canListen returns a function that reports whether a port is available on a local address.
func canListen(host string) func(port int) bool {
	return func(port int) bool {
		listener, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		return err == nil && listener.Close() == nil
	}
}
