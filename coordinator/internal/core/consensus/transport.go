package consensus

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
)

// Write access to the Raft log means full control of the cluster, so the Raft port accepts only coordinators, which
// authenticate with mutual TLS.

// raftProtocol is the ALPN protocol that distinguishes Raft connections from API connections.
const raftProtocol = "weir-log"

// dialRaft connects to the Raft port of another coordinator.
func (n *Node) dialRaft(ctx context.Context, address string) (net.Conn, error) {
	return pki.Dialer{Keys: n.certs.Keys, Protocols: n.raftProtocols(), AlwaysTLS: true, Dial: n.cfg.Dial}.Connect(ctx, address)
}

// newRaftListener wraps listener so that it accepts only authenticated coordinators.
func (n *Node) newRaftListener(listener net.Listener) net.Listener {
	return &pki.Listener{Listener: listener, TLS: pki.Server(n.raftCertificate, []string{raftProtocol}), Admit: n.authenticatePeer}
}

// authenticatePeer returns an error unless the peer has a valid coordinator certificate of this cluster.
func (n *Node) authenticatePeer(conn *pki.Conn) error {
	err := pki.ErrUntrusted
	if state := conn.State(); state != nil {
		var peer pki.Identity
		if peer, err = n.certs.Pins().Identify(*state, time.Now()); err == nil && (peer.Role != pki.Coordinator || peer.Expired) {
			err = pki.ErrUntrusted
		}
	}
	if err != nil {
		n.logger.Debug("connection to the Raft port rejected", "from", conn.RemoteAddr().String(), "error", err)
	}
	return err
}

// streamLayer implements raft.StreamLayer. Closing it also closes the accepted connections, which Raft would leave open
// until the peer closes them.
type streamLayer struct {
	net.Listener
	address string
	dial    func(ctx context.Context, address string) (net.Conn, error)
	// disconnects is signaled when a peer closes or resets an accepted connection.
	disconnects chan struct{}

	mu       sync.Mutex // guards the fields below
	accepted map[net.Conn]struct{}
	closed   bool
}

func newStreamLayer(
	listener net.Listener, address string, dial func(ctx context.Context, address string) (net.Conn, error),
) *streamLayer {
	return &streamLayer{Listener: listener, address: address, dial: dial, disconnects: make(chan struct{}, 1), accepted: make(map[net.Conn]struct{})}
}

// Dial implements raft.StreamLayer.
func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.dial(ctx, string(address))
}

// Addr returns the advertised address, which may differ from the listening address.
func (s *streamLayer) Addr() net.Addr { return peerAddress(s.address) }

func (s *streamLayer) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = conn.Close() // The connection was never used.
		return nil, net.ErrClosed
	}
	s.accepted[conn] = struct{}{}
	return &acceptedConn{Conn: conn, layer: s}, nil
}

func (s *streamLayer) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for conn := range s.accepted {
		_ = conn.Close() // Raft retransmits anything that is lost.
	}
	clear(s.accepted)
	return s.Listener.Close()
}

// acceptedConn reports disconnects to its streamLayer, and unregisters itself when it is closed.
type acceptedConn struct {
	net.Conn
	layer *streamLayer
}

// Read returns io.EOF after a local close, because Raft logs any other error.
func (c *acceptedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, net.ErrClosed) {
		return n, io.EOF
	}
	if err != nil {
		wait.Notify(c.layer.disconnects)
	}
	return n, err
}

func (c *acceptedConn) Close() error {
	c.layer.mu.Lock()
	defer c.layer.mu.Unlock()
	delete(c.layer.accepted, c.Conn)
	return c.Conn.Close()
}

type peerAddress string

func (peerAddress) Network() string { return "raft" }

func (a peerAddress) String() string { return string(a) }

// TrackConnections returns a listener whose Close also closes all accepted connections.
func TrackConnections(listener net.Listener, address string) net.Listener {
	return newStreamLayer(listener, address, nil)
}
