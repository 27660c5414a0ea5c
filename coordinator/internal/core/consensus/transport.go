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
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/state/rules"
	"github.com/weir-ml/weir/internal/wait"
)

// Write access to the Raft log means full control of the cluster, so the Raft port accepts only coordinators, which
// authenticate with mutual TLS. Earlier releases have no certificates, so during an upgrade the port also accepts
// plaintext. When all coordinators support rules.TLS, the entry that enables it closes the plaintext connections,
// and each coordinator permanently records that it requires TLS.

// raftProtocol is the ALPN protocol that distinguishes Raft connections from API connections.
const raftProtocol = "weir-log"

// sealedKey is the stable store key that persists a closed tlsLatch, so that TLS is enforced after a restart before the
// log is replayed.
var sealedKey = []byte("weir sealed")

// tlsLatch is a one-way switch: once it is closed, the Raft transport requires TLS.
type tlsLatch struct {
	closed atomic.Bool
	stable raft.StableStore

	mu        sync.Mutex            // guards plaintext
	plaintext map[net.Conn]struct{} // connections without TLS
}

func newTLSLatch(stable raft.StableStore) *tlsLatch {
	l := &tlsLatch{stable: stable, plaintext: make(map[net.Conn]struct{})}
	value, err := stable.Get(sealedKey) // A missing key is an error too.
	l.closed.Store(err == nil && len(value) > 0)
	return l
}

// close closes all plaintext connections, rejects new ones, and persists that decision.
func (l *tlsLatch) close() error {
	if l.closed.Swap(true) {
		return nil
	}
	l.mu.Lock()
	for conn := range l.plaintext {
		_ = conn.Close() // Raft reconnects.
	}
	clear(l.plaintext)
	l.mu.Unlock()
	return l.stable.Set(sealedKey, []byte{1})
}

// admitPlaintext reports whether plaintext is still allowed. If so, it tracks conn, to close it with the latch.
func (l *tlsLatch) admitPlaintext(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed.Load() {
		return false
	}
	l.plaintext[conn] = struct{}{}
	return true
}

func (l *tlsLatch) forget(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.plaintext, conn)
}

// MayHaveOlderPeers reports whether other coordinators may run a release without certificates.
func (n *Node) MayHaveOlderPeers() bool { return n.latch != nil && !n.latch.closed.Load() }

// latchTLS closes the latch if rules.TLS is in force.
func (n *Node) latchTLS() error {
	if !n.store.Has(rules.TLS) {
		return nil
	}
	return n.latch.close()
}

// dialRaft connects to the Raft port of another coordinator.
func (n *Node) dialRaft(ctx context.Context, address string) (net.Conn, error) {
	conn, err := pki.Dialer{
		Keys: n.certs.Keys, Protocols: n.raftProtocols(), AlwaysTLS: true, AllowPlaintext: n.MayHaveOlderPeers, Dial: n.cfg.Dial,
	}.Connect(ctx, address)
	if err != nil {
		return nil, err
	}
	if _, isTLS := conn.(*tls.Conn); isTLS {
		return conn, nil
	}
	if !n.latch.admitPlaintext(conn) {
		return nil, errors.Join(errors.New("the Raft port now requires TLS"), conn.Close())
	}
	return &plaintextConn{conn, conn, n.latch}, nil
}

// plaintextConn unregisters a connection from the latch when it is closed.
type plaintextConn struct {
	net.Conn
	tracked net.Conn
	latch   *tlsLatch
}

func (c *plaintextConn) Close() error {
	c.latch.forget(c.tracked)
	return c.Conn.Close()
}

// newRaftListener wraps listener so that it accepts only authenticated coordinators.
func (n *Node) newRaftListener(listener net.Listener) net.Listener {
	tlsListener := &pki.Listener{Listener: listener, TLS: pki.Server(n.raftCertificate, []string{raftProtocol}), Admit: n.authenticatePeer}
	return plaintextListener{tlsListener, n.latch}
}

// authenticatePeer returns an error unless the peer has a valid coordinator certificate of this cluster, or uses
// plaintext while the latch is open.
func (n *Node) authenticatePeer(conn *pki.Conn) error {
	err := pki.ErrUntrusted
	if state := conn.State(); state != nil {
		var peer pki.Identity
		if peer, err = n.certs.Pins().Identify(*state, time.Now()); err == nil && (peer.Role != pki.Coordinator || peer.Expired) {
			err = pki.ErrUntrusted
		}
	} else if n.latch.admitPlaintext(conn.Conn) {
		err = nil
	}
	if err != nil {
		n.logger.Debug("connection to the Raft port rejected", "from", conn.RemoteAddr().String(), "error", err)
	}
	return err
}

// plaintextListener wraps each accepted connection in a plaintextConn.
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
