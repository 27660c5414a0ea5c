package coordinator

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// streamLayer carries raft over the coordinator's own network. Closing it closes the connections that it accepted: raft
// would leave them to the other side.
type streamLayer struct {
	net.Listener
	address string
	dial    func(ctx context.Context, address string) (net.Conn, error)
	// hangUps gets a token when the other side has closed or broken an accepted connection.
	hangUps chan struct{}

	mu       sync.Mutex // guards the fields below
	accepted map[net.Conn]struct{}
	closed   bool
}

func newStreamLayer(
	listener net.Listener, address string, dial func(ctx context.Context, address string) (net.Conn, error),
) *streamLayer {
	return &streamLayer{Listener: listener, address: address, dial: dial, hangUps: make(chan struct{}, 1), accepted: make(map[net.Conn]struct{})}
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
		case c.layer.hangUps <- struct{}{}:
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

func (peerAddress) Network() string  { return "raft" }
func (a peerAddress) String() string { return string(a) }
