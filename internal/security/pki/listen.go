package pki

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"time"
)

// HandshakeRecordType is the first byte of every TLS connection (RFC 8446, section 5.1).
const HandshakeRecordType = 22

// handshakeTimeout limits the wait for a connection's first byte and TLS handshake.
const handshakeTimeout = 20 * time.Second

// Peeked is a connection whose first bytes can be inspected without consuming them.
type Peeked struct {
	net.Conn
	reader *bufio.Reader // nil once its buffer is drained
}

// NewPeeked wraps conn to support Peek.
func NewPeeked(conn net.Conn) *Peeked { return &Peeked{conn, bufio.NewReaderSize(conn, 16)} }

// Peek waits for the first n bytes and returns them. n must be at most 16. Peek must not be called after Read.
func (p *Peeked) Peek(n int) ([]byte, error) { return p.reader.Peek(n) }

func (p *Peeked) Read(b []byte) (int, error) {
	if p.reader != nil {
		if p.reader.Buffered() > 0 {
			return p.reader.Read(b)
		}
		p.reader = nil
	}
	return p.Conn.Read(b)
}

// Listener accepts both TLS and plaintext connections on one port. The protocol is detected on the first Read, so an
// idle client cannot block Accept.
type Listener struct {
	net.Listener
	TLS *tls.Config
	// Admit authorizes a connection before any application data is read. If it returns an error, Read returns io.EOF.
	Admit func(*Conn) error
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &Conn{Conn: conn, listener: l}, nil
}

// Conn is a connection accepted by a Listener. The server must read before it writes, and from one goroutine at a time.
type Conn struct {
	net.Conn
	listener *Listener
	sniffed  bool
	state    *tls.ConnectionState
	inner    net.Conn // nil if the connection was rejected
}

// State returns the TLS state, or nil for a plaintext connection. It is valid after the first Read.
func (c *Conn) State() *tls.ConnectionState { return c.state }

func (c *Conn) Read(b []byte) (int, error) {
	if !c.sniffed {
		c.sniffed = true
		if inner, err := c.open(); err == nil {
			c.inner = inner
		}
	}
	if c.inner == nil {
		return 0, io.EOF
	}
	return c.inner.Read(b)
}

func (c *Conn) open() (opened net.Conn, err error) {
	if err := c.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	peeked := NewPeeked(c.Conn)
	opened = peeked
	head, err := peeked.Peek(1)
	if err != nil {
		return nil, err
	}
	if head[0] == HandshakeRecordType {
		tlsConn := tls.Server(peeked, c.listener.TLS)
		if err := tlsConn.Handshake(); err != nil {
			return nil, err
		}
		state := tlsConn.ConnectionState()
		opened, c.state = tlsConn, &state
	}
	if err := c.listener.Admit(c); err != nil {
		return nil, err
	}
	return opened, c.SetDeadline(time.Time{})
}

func (c *Conn) Write(b []byte) (int, error) {
	if c.inner == nil {
		return 0, net.ErrClosed
	}
	return c.inner.Write(b)
}
