package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// Some networks allow only HTTP/2. On those, a connection's bytes are tunneled through a gRPC stream; see stream.go.
// This file decides when to fall back to that.

// transport is the way frames are carried between machines.
type transport int

const (
	transportDirect transport = iota // raw frames over TCP or TLS
	transportGRPC                    // frames tunneled through a gRPC stream
)

func (t transport) other() transport { return transportGRPC - t }

// outcome is the result of one attempt to connect to a server.
type outcome int

const (
	outcomeUnreachable outcome = iota // no connection, or the wrong server; another transport would not help
	outcomeNoResponse                 // the connection closed or timed out before the server's challenge arrived
	outcomeResponded
)

// action is the next action to take with a transport.
type action int

const (
	actionTry action = iota
	actionUse
	actionGiveUp
)

// decide returns the next action, given the outcomes of the attempts so far. Attempts start with the preferred
// transport and alternate.
//
// A broken connection may mean either that the network blocks raw frames or that the server is crashing. The direct
// transport is therefore abandoned only if the server responds over gRPC and then fails a second direct attempt.
func decide(preferred transport, outcomes []outcome) (action, transport) {
	switch n := len(outcomes); {
	case n == 0:
		return actionTry, preferred
	case outcomes[n-1] == outcomeUnreachable:
		return actionGiveUp, preferred
	case n == 1 && outcomes[0] == outcomeResponded:
		return actionUse, preferred
	case n == 1:
		return actionTry, preferred.other()
	case n == 2 && outcomes[1] == outcomeNoResponse:
		return actionGiveUp, preferred
	case n == 2 && preferred == transportGRPC:
		return actionUse, transportDirect
	case n == 2:
		return actionTry, transportDirect
	case outcomes[2] == outcomeResponded:
		return actionUse, transportDirect
	}
	return actionUse, transportGRPC
}

// Fallbacks caches which servers are reachable only over gRPC, so that this is discovered and logged once. It is safe
// for concurrent use. A nil Fallbacks caches nothing.
type Fallbacks struct {
	logger *slog.Logger

	mu       sync.Mutex // guards usesGRPC
	usesGRPC map[string]bool
}

// NewFallbacks returns an empty cache, to be shared by all clients of a process.
func NewFallbacks(logger *slog.Logger) *Fallbacks {
	return &Fallbacks{logger: logger, usesGRPC: make(map[string]bool)}
}

const (
	dialTimeout = 5 * time.Second
	// IdleTimeout is how long a server may take to respond to a new connection.
	IdleTimeout = 5 * time.Second
)

// liveServerTimeout is the response timeout for a server that is known to be alive: a few round trips on a busy
// machine.
const liveServerTimeout = 2 * time.Second

// FallbackTime is how long Open waits for raw frames on a network that silently drops them.
const FallbackTime = IdleTimeout + liveServerTimeout

// preferred returns the transport to try first and the response timeout. If the network silently drops raw frames to
// one server, it probably does so for others, so the timeout is shortened to avoid paying it in full for each.
func (f *Fallbacks) preferred(address string) (transport, time.Duration) {
	if f == nil {
		return transportDirect, IdleTimeout
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.usesGRPC[address]:
		return transportGRPC, IdleTimeout
	case len(f.usesGRPC) > 0:
		return transportDirect, liveServerTimeout
	}
	return transportDirect, IdleTimeout
}

// record caches the transport that reached a server. reason is the error of the direct transport, if it failed.
func (f *Fallbacks) record(address string, via transport, reason error) {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if via == transportDirect {
		delete(f.usesGRPC, address)
		return
	}
	if !f.usesGRPC[address] {
		f.usesGRPC[address] = true
		f.logger.Warn("falling back to HTTP/2 for a parameter server; transfers will use three times as much CPU", "address", address, "err", reason)
	}
}

// Server describes a server to connect to with Open.
type Server struct {
	Address string
	// Certificate is the SHA-256 of the server's certificate, or empty if it does not use TLS.
	Certificate []byte
	// Dial opens connections; see the function Dial.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Fallbacks may be nil.
	Fallbacks *Fallbacks
}

// ClientConn is a connection on which the server's challenge has been received.
type ClientConn struct {
	net.Conn
	Reader *Reader
	// Nonce is the nonce of the server's challenge.
	Nonce []byte
	// Flags are the flags of that challenge.
	Flags uint16

	// socket is the connection below TLS. source counts the received bytes. It is the same as socket, unless socket also
	// carries HTTP/2 control frames or reads bypass it.
	socket, source *countingConn
	rateLimit      float64     // see LimitRate
	stopAutoClose  func() bool // cancels the automatic Close when the context is done
}

// Close closes the connection. If the context is closing it concurrently, Close waits for that.
func (c *ClientConn) Close() error {
	c.stopAutoClose()
	return c.Conn.Close()
}

func (c *ClientConn) abandon() {
	if c != nil {
		_ = c.Close() // no I/O is in progress
	}
}

// Open connects using a transport that the network allows. The connection is closed when ctx is done.
func (s *Server) Open(ctx context.Context) (*ClientConn, error) {
	preferred, timeout := s.Fallbacks.preferred(s.Address)
	var conns [2]*ClientConn // by transport
	var outcomes []outcome
	var failure error // the first error, unless a later one is more informative
	for {
		next, via := decide(preferred, outcomes)
		switch next {
		case actionUse:
			conns[via.other()].abandon()
			s.Fallbacks.record(s.Address, via, failure)
			return conns[via], nil
		case actionGiveUp:
			conns[transportGRPC].abandon()
			return nil, failure
		}
		c, result, err := s.attempt(ctx, via, timeout)
		if failure == nil || result == outcomeUnreachable {
			failure = err
		}
		if result == outcomeResponded {
			timeout = liveServerTimeout
		}
		conns[via], outcomes = c, append(outcomes, result)
	}
}

// attempt connects using one transport. It returns a connection only if the server responded.
func (s *Server) attempt(ctx context.Context, via transport, timeout time.Duration) (*ClientConn, outcome, error) {
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := s.Dial(dialCtx, s.Address)
	if err != nil {
		return nil, outcomeUnreachable, err
	}
	socket := newCountingConn(conn)
	_, isUnix := conn.(*net.UnixConn)
	switch {
	case isUnix:
		timeout = 2 * IdleTimeout // No network can interfere with a local connection.
	case len(s.Certificate) > 0:
		conn = newTLSClient(socket, s.Certificate, via)
	default:
		conn = socket
	}
	handshakeCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// Closing interrupts any read or write in progress.
	stopTimeout := context.AfterFunc(handshakeCtx, func() { _ = conn.Close() })
	c, err := s.handshake(ctx, conn, socket, via)
	if !stopTimeout() {
		c.abandon()
		err = fmt.Errorf("connected, but no response for %v", timeout)
	}
	switch {
	case err == nil:
		return c, outcomeResponded, nil
	case isUnix, errors.Is(err, pki.ErrCertificateMismatch):
		return nil, outcomeUnreachable, err
	}
	return nil, outcomeNoResponse, err
}

// handshake announces the transport to the server and reads its challenge.
func (s *Server) handshake(ctx context.Context, conn net.Conn, socket *countingConn, via transport) (*ClientConn, error) {
	var err error
	if secureConn, ok := conn.(*tlsConn); ok {
		err = secureConn.Handshake()
	}
	_, local := conn.(*net.UnixConn)
	switch {
	case err != nil, local: // Unix sockets have only one transport.
	case via == transportGRPC:
		conn, err = openStream(ctx, conn, s.Address)
	default:
		_, err = conn.Write([]byte(framesPreface))
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	source, frames := socket, conn
	if local || via == transportGRPC {
		source = &countingConn{Conn: conn, direct: Direct(conn)}
		frames = source
	}
	c := &ClientConn{Conn: conn, Reader: NewReader(frames), Nonce: make([]byte, wire.NonceBytes), socket: socket, source: source}
	c.stopAutoClose = context.AfterFunc(ctx, func() { _ = conn.Close() })
	var h wire.Header
	err = c.Reader.Next(&h)
	if err == nil && (h.Type != wire.Challenge || h.PayloadBytes != wire.NonceBytes) {
		err = fmt.Errorf("%w: the peer sent no authentication challenge", wire.ErrCorrupt)
	}
	if err == nil {
		c.Flags, err = h.Flags, c.Reader.Payload(c.Nonce)
	}
	if err != nil {
		c.abandon()
		return nil, err
	}
	return c, nil
}
