package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// maxBufferedBytes is how much one direction of a connection holds before writers wait.
const maxBufferedBytes = 256 << 10

// conn is one end of a connection.
type conn struct {
	network               *Network
	localHost, remoteHost string
	local, remote         addr
	in, out               *stream
	readDeadline          *deadline
	writeDeadline         *deadline
	dialler               *conn // the end that the network keeps a list of
}

// connect returns the two ends of a new connection. The caller holds the network's lock.
func connect(n *Network, from, to string, address addr) (near, far *conn) {
	there, back := newStream(n.latency), newStream(n.latency)
	source := addr(net.JoinHostPort(from, "0"))
	near = &conn{
		network: n, localHost: from, remoteHost: to, local: source, remote: address,
		in: back, out: there, readDeadline: newDeadline(), writeDeadline: newDeadline(),
	}
	far = &conn{
		network: n, localHost: to, remoteHost: from, local: address, remote: source,
		in: there, out: back, readDeadline: newDeadline(), writeDeadline: newDeadline(),
	}
	near.dialler, far.dialler = near, near
	return near, far
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p, c.readDeadline, c.stall)
	return n, c.describe("read", err)
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.out.write(p, c.writeDeadline, c.stall)
	return n, c.describe("write", err)
}

// stall returns a channel that is closed when an end that hangs goes on, nil if none does.
func (c *conn) stall() (resumed <-chan struct{}) { return c.network.stall(c.localHost, c.remoteHost) }

// describe wraps errors as package net does; io.EOF stays bare.
func (c *conn) describe(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: "mem", Source: c.local, Addr: c.remote, Err: err}
}

// Close lets the peer read what was written, and ends both directions here.
func (c *conn) Close() error {
	c.out.end(io.EOF, syscall.EPIPE)
	c.in.end(net.ErrClosed, syscall.ECONNRESET)
	c.in.discard()
	c.network.forget(c.dialler)
	return nil
}

// reset ends the connection for both sides at once; what is on the way is lost.
func (c *conn) reset() {
	for _, s := range []*stream{c.in, c.out} {
		s.end(syscall.ECONNRESET, syscall.ECONNRESET)
		s.discard()
	}
	c.network.forget(c.dialler)
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	c.readDeadline.set(t)
	c.writeDeadline.set(t)
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline.set(t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.writeDeadline.set(t)
	return nil
}

// stream is one direction: a bounded queue of bytes.
type stream struct {
	latency time.Duration

	mu       sync.Mutex // guards the fields below
	packets  []packet   // in the order in which they were written
	size     int        // bytes in all packets
	readErr  error      // what readers get after the last byte; nil while the stream is open
	writeErr error      // what writers get; nil while the stream is open
	changed  chan struct{}
}

// packet is what one write added, readable from its arrival on.
type packet struct {
	data    []byte
	arrival time.Time
}

func newStream(latency time.Duration) *stream {
	return &stream{latency: latency, changed: make(chan struct{})}
}

// wake lets everybody who waits look again. The caller holds mu.
func (s *stream) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *stream) read(p []byte, d *deadline, stall func() <-chan struct{}) (int, error) {
	for {
		expired := d.expired()
		if isClosed(expired) {
			return 0, os.ErrDeadlineExceeded
		}
		resumed := stall()
		n, travel, changed, err := s.take(p, resumed != nil)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		var arrived <-chan time.Time
		if travel > 0 {
			arrived = time.After(travel)
		}
		select {
		case <-changed:
		case <-arrived:
		case <-resumed:
		case <-expired:
		}
	}
}

// take moves what has arrived to p. If that is nothing, travel says how long the next packet is still on its way, 0 if there
// is none, and changed is closed when it is worth another look. A connection that is stalled gives nothing but its own end.
func (s *stream) take(p []byte, stalled bool) (n int, travel time.Duration, changed <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stalled && s.readErr != net.ErrClosed {
		return 0, 0, s.changed, nil
	}
	for len(s.packets) > 0 && n < len(p) {
		first := &s.packets[0]
		if s.latency > 0 {
			if travel = time.Until(first.arrival); travel > 0 {
				break
			}
		}
		copied := copy(p[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			s.packets = s.packets[1:]
		}
	}
	if n > 0 {
		s.size -= n
		s.wake()
	} else if len(s.packets) == 0 {
		err = s.readErr
	}
	return n, travel, s.changed, err
}

func (s *stream) write(p []byte, d *deadline, stall func() <-chan struct{}) (written int, err error) {
	for {
		expired := d.expired()
		resumed := stall()
		s.mu.Lock()
		switch {
		case isClosed(expired):
			s.mu.Unlock()
			return written, os.ErrDeadlineExceeded
		case s.writeErr != nil && (resumed == nil || s.writeErr != syscall.ECONNRESET): // a stalled end learns later what the other did
			defer s.mu.Unlock()
			return written, s.writeErr
		}
		if n := min(maxBufferedBytes-s.size, len(p)); n > 0 && s.writeErr == nil {
			s.packets = append(s.packets, packet{data: bytes.Clone(p[:n]), arrival: time.Now().Add(s.latency)})
			s.size += n
			p, written = p[n:], written+n
			s.wake()
		}
		changed := s.changed
		s.mu.Unlock()
		if len(p) == 0 {
			return written, nil
		}
		select {
		case <-changed:
		case <-resumed:
		case <-expired:
		}
	}
}

// end closes the stream; the first errors given stay.
func (s *stream) end(readErr, writeErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readErr == nil {
		s.readErr = readErr
	}
	if s.writeErr == nil {
		s.writeErr = writeErr
	}
	s.wake()
}

func (s *stream) discard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.packets, s.size = nil, 0
}

// deadline is a moment that can be moved while others wait for it.
type deadline struct {
	mu    sync.Mutex // guards the fields below
	timer *time.Timer
	gone  chan struct{} // closed when the deadline has passed
}

func newDeadline() *deadline { return &deadline{gone: make(chan struct{})} }

func (d *deadline) expired() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.gone
}

// set moves the deadline; the zero time means none.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	if isClosed(d.gone) {
		d.gone = make(chan struct{})
	}
	if t.IsZero() {
		return
	}
	gone := d.gone
	wait := time.Until(t)
	if wait <= 0 {
		close(gone)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(wait, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		// A deadline that was moved meanwhile is not this timer's any more.
		if d.timer == timer {
			close(gone)
			d.timer = nil
		}
	})
	d.timer = timer
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
