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

// Some networks let only HTTP/2 through. There the bytes of a connection travel as messages of a gRPC stream, see stream.go. This
// file decides when.

// transport is how frames travel between machines.
type transport int

const (
	direct   transport = iota // as they are, by TCP or TLS
	streamed                  // in a gRPC stream
)

func (t transport) other() transport { return streamed - t }

// outcome is what came of a try to reach a server.
type outcome int

const (
	unreachable outcome = iota // there was no connection, or one to somebody else: another transport changes nothing
	unanswered                 // the connection ended, or stayed silent, before the server's challenge came
	answered
)

// verdict is what to do with a transport.
type verdict int

const (
	try verdict = iota
	take
	giveUp
)

// decide says how to go on after some tries to reach a server, which began with the usual transport and took turns.
//
// A connection that breaks off may mean a network that refuses frames, or a server that is about to die. So frames are given up
// only after the server has answered in a gRPC stream, and then not to frames again.
func decide(usual transport, tries []outcome) (verdict, transport) {
	switch n := len(tries); {
	case n == 0:
		return try, usual
	case tries[n-1] == unreachable:
		return giveUp, usual
	case n == 1 && tries[0] == answered:
		return take, usual
	case n == 1:
		return try, usual.other()
	case n == 2 && tries[1] == unanswered:
		return giveUp, usual
	case n == 2 && usual == streamed:
		return take, direct
	case n == 2:
		return try, direct
	case tries[2] == answered:
		return take, direct
	}
	return take, streamed
}

// Fallbacks remembers which servers can be reached only by gRPC, so that it is found out, and logged, once. Its methods may be called
// from several goroutines at once. Nil remembers nothing.
type Fallbacks struct {
	logger *slog.Logger

	mu       sync.Mutex // guards streamed
	streamed map[string]bool
}

// NewFallbacks returns a memory for all clients of a process.
func NewFallbacks(logger *slog.Logger) *Fallbacks {
	return &Fallbacks{logger: logger, streamed: make(map[string]bool)}
}

const (
	dialTimeout = 5 * time.Second
	// Silence is how long a server may say nothing before it is asked whether it lives, and again before it is given up.
	Silence = 5 * time.Second
)

// promptness is how soon a server answers that is known to live: within some round trips, on a machine that has a lot to do.
const promptness = 2 * time.Second

// advice returns the transport to begin with, and how long a server may take to answer. Where one network swallows frames silently,
// others are likely to do so too, and each server would cost that time.
func (f *Fallbacks) advice(address string) (transport, time.Duration) {
	if f == nil {
		return direct, Silence
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.streamed[address]:
		return streamed, Silence
	case len(f.streamed) > 0:
		return direct, promptness
	}
	return direct, Silence
}

// note remembers how a server was reached, and why not by frames as they are.
func (f *Fallbacks) note(address string, by transport, reason error) {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if by == direct {
		delete(f.streamed, address)
		return
	}
	if !f.streamed[address] {
		f.streamed[address] = true
		f.logger.Warn("falling back to HTTP/2 for a parameter server; transfers will use three times as much CPU", "address", address, "err", reason)
	}
}

// Server is one that Open connects to.
type Server struct {
	Address string
	// Certificate is the SHA-256 of its certificate; empty if it speaks without TLS.
	Certificate []byte
	// Dial opens connections; see the function of that name.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Fallbacks may be nil.
	Fallbacks *Fallbacks
}

// Opened is a connection on which the server has spoken.
type Opened struct {
	net.Conn
	Reader *Reader
	// Nonce is that of the server's challenge.
	Nonce []byte

	forget func() bool // that the end of a context closes it
}

// Close ends the connection. If the end of its context does so at the same time, this waits for that.
func (o *Opened) Close() error {
	o.forget()
	return o.Conn.Close()
}

func (o *Opened) abandon() {
	if o != nil {
		_ = o.Close() // nothing is under way
	}
}

// Open opens a connection by a transport that the network lets through. It is closed when ctx ends.
func (s *Server) Open(ctx context.Context) (*Opened, error) {
	usual, patience := s.Fallbacks.advice(s.Address)
	var links [2]*Opened // by transport
	var tries []outcome
	var failure error // the first one, unless a later one says more
	for {
		next, by := decide(usual, tries)
		switch next {
		case take:
			links[by.other()].abandon()
			s.Fallbacks.note(s.Address, by, failure)
			return links[by], nil
		case giveUp:
			links[streamed].abandon()
			return nil, failure
		}
		o, result, err := s.try(ctx, by, patience)
		if failure == nil || result == unreachable {
			failure = err
		}
		if result == answered {
			patience = promptness
		}
		links[by], tries = o, append(tries, result)
	}
}

// try connects by one transport. There is a connection if the server has answered.
func (s *Server) try(ctx context.Context, by transport, patience time.Duration) (*Opened, outcome, error) {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := s.Dial(dialing, s.Address)
	if err != nil {
		return nil, unreachable, err
	}
	_, here := conn.(*net.UnixConn)
	if here {
		patience = 2 * Silence // There is no network that could be in the way.
	} else if len(s.Certificate) > 0 {
		conn = encrypted(conn, s.Certificate, by)
	}
	meeting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// Closing ends whatever read or write is under way.
	inTime := context.AfterFunc(meeting, func() { _ = conn.Close() })
	o, err := s.meet(ctx, conn, by)
	if !inTime() {
		o.abandon()
		err = fmt.Errorf("connected, but no response for %v", patience)
	}
	switch {
	case err == nil:
		return o, answered, nil
	case here, errors.Is(err, pki.ErrAnother):
		return nil, unreachable, err
	}
	return nil, unanswered, err
}

// meet lets the server know how frames will travel, and reads its challenge.
func (s *Server) meet(ctx context.Context, conn net.Conn, by transport) (*Opened, error) {
	var err error
	if encrypted, ok := conn.(*tlsConn); ok {
		err = encrypted.Handshake()
	}
	switch _, here := conn.(*net.UnixConn); {
	case err != nil, here: // On one machine there is nothing to choose.
	case by == streamed:
		conn, err = openStream(ctx, conn, s.Address)
	default:
		_, err = conn.Write([]byte(framesPreface))
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	o := &Opened{Conn: conn, Reader: NewReader(conn), Nonce: make([]byte, wire.NonceBytes)}
	o.forget = context.AfterFunc(ctx, func() { _ = conn.Close() })
	var h wire.Header
	err = o.Reader.Next(&h)
	if err == nil && (h.Type != wire.Challenge || h.PayloadBytes != wire.NonceBytes) {
		err = fmt.Errorf("%w: the peer sent no authentication challenge", wire.ErrCorrupt)
	}
	if err == nil {
		err = o.Reader.Payload(o.Nonce)
	}
	if err != nil {
		o.abandon()
		return nil, err
	}
	return o, nil
}
