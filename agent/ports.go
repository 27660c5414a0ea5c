package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/portrange"
)

// PortRange is a range of TCP ports, both ends included. The zero value stands for whatever is free.
type PortRange = portrange.Range

// portsFile has what ports remembers, in a folder that outlives the agent.
const portsFile = "ports.json"

// ports remembers which place of a deployment answers where, so that a replaced process is found at the old address, also after a restart
// of the machine: whoever asks a model by its address must not meet another one there.
type ports struct {
	limit  PortRange
	folder string // "" for none
	// free reports whether nobody listens on a port.
	free func(port int) bool

	mu      sync.Mutex // guards the fields below
	holders map[int]holder
	turn    int
}

// holder is the place that had a port last.
type holder struct {
	Place string `json:"place"`
	Turn  int    `json:"turn"` // counts up with every port that is given, from 1
}

// newPorts takes up what an earlier agent has left in the folder. With an error it begins anew.
func newPorts(limit PortRange, folder string, free func(port int) bool) (*ports, error) {
	p := &ports{limit: limit, folder: folder, free: free, holders: make(map[int]holder)}
	if folder == "" {
		return p, nil
	}
	content, err := os.ReadFile(filepath.Join(folder, portsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	var holders map[int]holder
	if err == nil {
		err = json.Unmarshal(content, &holders)
	}
	if err != nil {
		return p, fmt.Errorf("read the saved deployment ports: %w", err)
	}
	for port, held := range holders {
		p.holders[port], p.turn = held, max(p.turn, held.Turn)
	}
	return p, nil
}

// save writes a new file beside the old one, which takes its place whole. The caller holds p.mu.
func (p *ports) save() error {
	if p.folder == "" {
		return nil
	}
	content, err := json.Marshal(p.holders)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(p.folder, 0o700); err != nil {
		return err
	}
	path := filepath.Join(p.folder, portsFile)
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// servePort returns the port for a serving process.
//
// Agents of the first release gave out ports from the bottom of the range and kept no record, and clients call those
// ports directly. The leader reports such a legacy port with the replica that had it, but other processes may start
// before that replica. So where a gateway is the address for clients, new ports come from the top of the range.
func (r *runner) servePort(spec *weirv1.TaskSpec) (int, error) {
	hasGateway := r.ports.limit != r.cfg.ServePorts
	return r.ports.take(place(spec.GetTaskId()), int(spec.GetLegacyPort()), hasGateway)
}

// take returns the port of a place: its legacy port if that is in range and free, or else the one that it had, or else the
// first unused one, or else the one that was given out longest ago. When all are in use it returns 0, and the process lets
// the system choose. An error means that the port will be forgotten with this agent.
func (p *ports) take(place string, legacy int, fromTop bool) (int, error) {
	if p.limit == (PortRange{}) {
		return 0, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if legacy >= p.limit.First && legacy <= p.limit.Last && p.free(legacy) {
		return p.give(legacy, place)
	}
	best := 0
	for i := range p.limit.Last - p.limit.First + 1 {
		port := p.limit.First + i
		if fromTop {
			port = p.limit.Last - i
		}
		held := p.holders[port]
		if held.Place == place && p.free(port) {
			return port, nil
		}
		if (best == 0 || held.Turn < p.holders[best].Turn) && p.free(port) {
			best = port
		}
	}
	if best == 0 {
		return 0, nil
	}
	return p.give(best, place)
}

// give records that a place has this port and no other. The caller holds p.mu.
func (p *ports) give(port int, place string) (int, error) {
	for other, held := range p.holders {
		if held.Place == place {
			p.holders[other] = holder{Turn: held.Turn}
		}
	}
	p.turn++
	p.holders[port] = holder{place, p.turn}
	return port, p.save()
}

// canListen returns a test of ports: whether a process could listen there, at an address of this machine.
func canListen(host string) func(port int) bool {
	return func(port int) bool {
		listener, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		return err == nil && listener.Close() == nil
	}
}

// freePort returns a port below the range from which the kernel gives ports to outgoing connections: one from there could be taken while
// its process is started again.
func freePort(free func(port int) bool) (int, error) {
	const first, last, tries = 20000, 32000, 1000
	for range tries {
		if port := first + rand.IntN(last-first); free(port) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("agent: no free port between %d and %d", first, last)
}

// taskPort returns a port at which a task of this node may listen for others. Nobody keeps it free for long: whoever takes it soon has it.
func (r *runner) taskPort() (int, error) {
	listener, err := r.cfg.TaskPorts.Listen(r.cfg.Host, portrange.ListenTCP)
	if err != nil {
		return 0, fmt.Errorf("find a port for a task: %w", err)
	}
	return listener.Addr().(*net.TCPAddr).Port, listener.Close()
}
