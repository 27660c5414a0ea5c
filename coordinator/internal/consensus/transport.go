package consensus

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
)

// Whoever writes to the log decides everything, so its port takes coordinators alone, and knows them by their certificates. Earlier releases
// have none: in a cluster of theirs the port takes connections in clear, too, until all coordinators know the rules of today. The entry that
// puts these into force ends such connections, and from then on this coordinator remembers that it is sealed.

// raftProtocol keeps connections for the log apart from those for people.
const raftProtocol = "weir-log"

// sealedKey is that of the storage of votes under which a sealed coordinator remembers it: after a start it would else have to read the
// log first.
var sealedKey = []byte("weir sealed")

// tlsLatch is closed for good.
type tlsLatch struct {
	closed atomic.Bool
	stable raft.StableStore

	mu        sync.Mutex            // guards clear
	plaintext map[net.Conn]struct{} // connections without TLS
}

func newTLSLatch(stable raft.StableStore) *tlsLatch {
	s := &tlsLatch{stable: stable, plaintext: make(map[net.Conn]struct{})}
	value, err := stable.Get(sealedKey) // a missing one is an error, too
	s.closed.Store(err == nil && len(value) > 0)
	return s
}

// close ends connections in clear, and refuses new ones.
func (s *tlsLatch) close() error {
	if s.closed.Swap(true) {
		return nil
	}
	s.mu.Lock()
	for conn := range s.plaintext {
		_ = conn.Close() // raft opens it anew
	}
	clear(s.plaintext)
	s.mu.Unlock()
	return s.stable.Set(sealedKey, []byte{1})
}

// admitPlaintext lets a connection in clear live until the seal is closed, and reports whether it may.
func (s *tlsLatch) admitPlaintext(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Load() {
		return false
	}
	s.plaintext[conn] = struct{}{}
	return true
}

func (s *tlsLatch) forget(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.plaintext, conn)
}

// MayHaveOlderPeers reports whether other coordinators may be of a release without certificates.
func (n *Node) MayHaveOlderPeers() bool { return n.latch != nil && !n.latch.closed.Load() }

// latchTLS does so if the rules of today are in force.
func (n *Node) latchTLS() error {
	if !n.store.Has(state.RuleTLS) {
		return nil
	}
	return n.latch.close()
}

// dialRaft connects to the log of another coordinator.
func (n *Node) dialRaft(ctx context.Context, address string) (net.Conn, error) {
	conn, err := pki.Dialer{
		Keys: n.certs.Keys, Protocols: []string{raftProtocol}, Everywhere: true, Older: n.MayHaveOlderPeers, Dial: n.cfg.Dial,
	}.Connect(ctx, address)
	if err != nil {
		return nil, err
	}
	if _, secured := conn.(*tls.Conn); secured {
		return conn, nil
	}
	if !n.latch.admitPlaintext(conn) {
		return nil, errors.Join(errors.New("the Raft port now requires TLS"), conn.Close())
	}
	return &plaintextConn{conn, conn, n.latch}, nil
}

// plaintextConn leaves the list of its seal when it is closed.
type plaintextConn struct {
	net.Conn
	listed net.Conn
	latch  *tlsLatch
}

func (c *plaintextConn) Close() error {
	c.latch.forget(c.listed)
	return c.Conn.Close()
}

// newRaftListener returns the listener for the logs of other coordinators.
func (n *Node) newRaftListener(listener net.Listener) net.Listener {
	door := &pki.Listener{Listener: listener, TLS: pki.Server(n.certs.GetCertificate, []string{raftProtocol}), Admit: n.authenticatePeer}
	return plaintextListener{door, n.latch}
}

// authenticatePeer returns an error for those who are no coordinators of this cluster.
func (n *Node) authenticatePeer(conn *pki.Conn) error {
	err := pki.ErrStranger
	if state := conn.State(); state != nil {
		var who pki.Identity
		if who, err = n.certs.Pins().Identify(*state, time.Now()); err == nil && (who.Role != pki.Coordinator || who.Expired) {
			err = pki.ErrStranger
		}
	} else if n.latch.admitPlaintext(conn.Conn) {
		err = nil
	}
	if err != nil {
		n.logger.Debug("connection to the Raft port rejected", "from", conn.RemoteAddr().String(), "error", err)
	}
	return err
}

// plaintextListener lets its connections leave the list of the seal when they are closed.
type plaintextListener struct {
	net.Listener
	latch *tlsLatch
}

func (l plaintextListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &plaintextConn{conn, conn.(*pki.Conn).Conn, l.latch}, nil
}

// streamLayer carries raft over the coordinator's own network. Closing it closes the connections that it accepted: raft
// would leave them to the other side.
type streamLayer struct {
	net.Listener
	address string
	dial    func(ctx context.Context, address string) (net.Conn, error)
	// disconnects gets a token when the other side has closed or broken an accepted connection.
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

// Addr returns the address that others use, which may differ from the one that is listened on.
func (s *streamLayer) Addr() net.Addr { return peerAddress(s.address) }

func (s *streamLayer) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = conn.Close() // nobody used it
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
		_ = conn.Close() // raft repeats what was lost
	}
	clear(s.accepted)
	return s.Listener.Close()
}

// acceptedConn leaves the list when raft closes it.
type acceptedConn struct {
	net.Conn
	layer *streamLayer
}

// Read ends with io.EOF when this side has closed the connection: raft complains about anything else.
func (c *acceptedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, net.ErrClosed) {
		return n, io.EOF
	}
	if err != nil {
		select {
		case c.layer.disconnects <- struct{}{}:
		default: // One is enough.
		}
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

// TrackConnections returns a listener that closes the connections that it has accepted when it is closed.
func TrackConnections(listener net.Listener, address string) net.Listener {
	return newStreamLayer(listener, address, nil)
}
