package pki

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"time"
)

// StartsTLS is the first byte of every connection by TLS (RFC 8446, section 5.1).
const StartsTLS = 22

// greetingTimeout is how long a connection may stay silent at first.
const greetingTimeout = 20 * time.Second

// Peeked is a connection of which the first bytes were looked at.
type Peeked struct {
	net.Conn
	reader *bufio.Reader // nil when all that it held was read
}

// NewPeeked returns a connection for Peek.
func NewPeeked(conn net.Conn) *Peeked { return &Peeked{conn, bufio.NewReaderSize(conn, 16)} }

// Peek waits for the first n bytes, 16 at most. It must not be called after Read.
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

// Listener takes connections by TLS and in clear at one port. The first Read finds out which it is, so nobody waits for those who are silent.
type Listener struct {
	net.Listener
	TLS *tls.Config
	// Admit looks at a connection before anything of it is read. An error ends it: its reader sees io.EOF.
	Admit func(*Conn) error
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &Conn{Conn: conn, from: l}, nil
}

// Conn is a connection that a Listener has taken. Whoever accepts it has to read before he writes, and from one goroutine at a time.
type Conn struct {
	net.Conn
	from   *Listener
	looked bool
	state  *tls.ConnectionState
	opened net.Conn // nil for those that were refused
}

// State returns what TLS has agreed, or nil for a connection in clear. It is known after the first Read.
func (c *Conn) State() *tls.ConnectionState { return c.state }

func (c *Conn) Read(b []byte) (int, error) {
	if !c.looked {
		c.looked = true
		if opened, err := c.open(); err == nil {
			c.opened = opened
		}
	}
	if c.opened == nil {
		return 0, io.EOF
	}
	return c.opened.Read(b)
}

func (c *Conn) open() (opened net.Conn, err error) {
	if err := c.SetDeadline(time.Now().Add(greetingTimeout)); err != nil {
		return nil, err
	}
	peeked := NewPeeked(c.Conn)
	opened = peeked
	first, err := peeked.Peek(1)
	if err != nil {
		return nil, err
	}
	if first[0] == StartsTLS {
		secured := tls.Server(peeked, c.from.TLS)
		if err := secured.Handshake(); err != nil {
			return nil, err
		}
		state := secured.ConnectionState()
		opened, c.state = secured, &state
	}
	if err := c.from.Admit(c); err != nil {
		return nil, err
	}
	return opened, c.SetDeadline(time.Time{})
}

func (c *Conn) Write(b []byte) (int, error) {
	if c.opened == nil {
		return 0, net.ErrClosed
	}
	return c.opened.Write(b)
}
