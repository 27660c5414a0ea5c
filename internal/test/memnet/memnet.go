// Package memnet is an in-memory network whose listeners and connections behave like TCP on a fast LAN, without ports
// or file descriptors. All blocking is visible to testing/synctest, so a whole cluster can run on virtual time. Start
// with New. A test that isolates hosts gives each participant a separate Host.
//
// An address is host:port. Port 0 selects a free port.
package memnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

// backlog is how many connections may wait for Accept before Dial blocks.
const backlog = 64

// firstFreePort is where the search for a free port begins.
const firstFreePort = 20000

// Network connects hosts by name. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards all fields below
	listeners map[string]*listener
	conns     map[*conn]struct{} // the dialing ends of all open connections
	isolated  map[string]bool
	stalled   map[string]chan struct{} // by host; closed by Resume
	links     []*stalledLinks
	lastPort  int
	latency   time.Duration
}

// New returns a network without hosts.
func New() *Network {
	return &Network{
		listeners: make(map[string]*listener),
		conns:     make(map[*conn]struct{}),
		isolated:  make(map[string]bool),
		stalled:   make(map[string]chan struct{}),
		lastPort:  firstFreePort,
	}
}

// SetLatency sets the one-way latency of connections created afterward. The default is zero. Tests set a latency so
// that virtual time advances while a cluster works.
func (n *Network) SetLatency(latency time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = latency
}

// Listen listens on an address such as "a:80" or "a:0".
func (n *Network) Listen(address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("memnet: listen on %q: %w", address, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == "0" {
		n.lastPort++
		port = strconv.Itoa(n.lastPort)
	}
	l := &listener{
		network: n,
		address: addr(net.JoinHostPort(host, port)),
		queue:   make(chan *conn, backlog),
		closed:  make(chan struct{}),
	}
	if _, inUse := n.listeners[l.address.String()]; inUse {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: l.address, Err: syscall.EADDRINUSE}
	}
	n.listeners[l.address.String()] = l
	return l, nil
}

// Dial connects to a listener from an unnamed host.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.Host("").Dial(ctx, address)
}

// Host is a named participant in the network, which can be isolated or stalled.
type Host struct {
	network *Network
	name    string
}

// Host returns the host with the given name. Hosts need no registration.
func (n *Network) Host(name string) *Host { return &Host{network: n, name: name} }

// Dial connects this host to a listener. It blocks while the listener's backlog is full.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	n := h.network
	errRefused := &net.OpError{Op: "dial", Net: "mem", Addr: addr(address), Err: syscall.ECONNREFUSED}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("memnet: dial %q: %w", address, err)
	}

	n.mu.Lock()
	l, known := n.listeners[address]
	if !known || n.isolated[h.name] || n.isolated[host] {
		n.mu.Unlock()
		return nil, errRefused
	}
	client, server := connect(n, h.name, host, l.address)
	n.conns[client] = struct{}{}
	n.mu.Unlock()

	select {
	case l.queue <- server:
		if !wait.IsClosed(l.closed) {
			return client, nil
		}
		l.drain()
		return nil, errRefused
	case <-l.closed:
		err = errRefused
	case <-ctx.Done():
		err = ctx.Err()
	}
	client.reset()
	return nil, err
}

// Isolate disconnects a host: its connections are reset, and it cannot open or accept new ones until Rejoin.
func (n *Network) Isolate(host string) {
	n.mu.Lock()
	n.isolated[host] = true
	var affected []*conn
	for c := range n.conns {
		if c.localHost == host || c.remoteHost == host {
			affected = append(affected, c)
		}
	}
	n.mu.Unlock()
	for _, c := range affected {
		c.reset()
	}
}

// Rejoin ends the isolation of a host.
func (n *Network) Rejoin(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.isolated, host)
}

// Stall makes a host hang like a stopped process: its connections stay open and others can open new ones, but no data
// passes until Resume.
func (n *Network) Stall(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stalled[host] == nil {
		n.stalled[host] = make(chan struct{})
	}
}

// Resume ends a stall, and delivers all data sent to or from the host in the meantime.
func (n *Network) Resume(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if resumed := n.stalled[host]; resumed != nil {
		close(resumed)
		delete(n.stalled, host)
	}
}

type stalledLinks struct {
	matches func(a, b string) bool
	resumed chan struct{}
}

// StallLinks holds all bytes between the pairs of hosts for which matches returns true, in either order, until resume
// is called. TCP behaves like this when packets are dropped in one direction, because acknowledgements are lost too.
func (n *Network) StallLinks(matches func(a, b string) bool) (resume func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	links := &stalledLinks{matches, make(chan struct{})}
	n.links = append(n.links, links)
	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.links = slices.DeleteFunc(n.links, func(other *stalledLinks) bool { return other == links })
		close(links.resumed)
	})
}

// stall returns a channel that is closed when the stall between two hosts ends, or nil if there is none.
func (n *Network) stall(a, b string) (resumed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, host := range [...]string{a, b} {
		if resumed := n.stalled[host]; resumed != nil {
			return resumed
		}
	}
	for _, links := range n.links {
		if links.matches(a, b) || links.matches(b, a) {
			return links.resumed
		}
	}
	return nil
}

func (n *Network) removeConn(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

// addr is a host:port.
type addr string

func (addr) Network() string  { return "mem" }
func (a addr) String() string { return string(a) }

type listener struct {
	network   *Network
	address   addr
	queue     chan *conn
	closed    chan struct{}
	closeOnce sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	if wait.IsClosed(l.closed) {
		return nil, l.closedError()
	}
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.closed:
		return nil, l.closedError()
	}
}

func (l *listener) closedError() error {
	return &net.OpError{Op: "accept", Net: "mem", Addr: l.address, Err: net.ErrClosed}
}

// Close frees the address and resets the connections that were not accepted.
func (l *listener) Close() error {
	err := net.ErrClosed
	l.closeOnce.Do(func() {
		l.network.mu.Lock()
		delete(l.network.listeners, l.address.String())
		l.network.mu.Unlock()
		close(l.closed)
		l.drain()
		err = nil
	})
	return err
}

func (l *listener) drain() {
	for {
		select {
		case c := <-l.queue:
			c.reset()
		default:
			return
		}
	}
}

func (l *listener) Addr() net.Addr { return l.address }
