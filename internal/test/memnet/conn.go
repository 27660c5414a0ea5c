package memnet

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

// maxBufferedBytes is how much one direction of a connection buffers before writers block.
const maxBufferedBytes = 256 << 10

// conn is one end of a connection.
type conn struct {
	network               *Network
	localHost, remoteHost string
	local, remote         addr
	in, out               *stream
	readDeadline          *deadline
	writeDeadline         *deadline
	dialer                *conn // the dialing end, which is the key in Network.conns
}

// connect returns the two ends of a new connection. The caller holds the network's lock.
func connect(n *Network, from, to string, address addr) (client, server *conn) {
	forward, backward := newStream(n.latency), newStream(n.latency)
	source := addr(net.JoinHostPort(from, "0"))
	client = &conn{
		network: n, localHost: from, remoteHost: to, local: source, remote: address,
		in: backward, out: forward, readDeadline: newDeadline(), writeDeadline: newDeadline(),
	}
	server = &conn{
		network: n, localHost: to, remoteHost: from, local: address, remote: source,
		in: forward, out: backward, readDeadline: newDeadline(), writeDeadline: newDeadline(),
	}
	client.dialer, server.dialer = client, client
	return client, server
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p, c.readDeadline, c.stall)
	return n, c.wrapError("read", err)
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.out.write(p, c.writeDeadline, c.stall)
	return n, c.wrapError("write", err)
}

// stall returns a channel that is closed when the connection's stall ends, or nil if it is not stalled.
func (c *conn) stall() (resumed <-chan struct{}) { return c.network.stall(c.localHost, c.remoteHost) }

// wrapError wraps errors as package net does. io.EOF is returned unwrapped.
func (c *conn) wrapError(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: "mem", Source: c.local, Addr: c.remote, Err: err}
}

// Close closes both directions. The peer can still read the data already written.
func (c *conn) Close() error {
	c.out.end(io.EOF, syscall.EPIPE)
	c.in.end(net.ErrClosed, syscall.ECONNRESET)
	c.in.discard()
	c.network.removeConn(c.dialer)
	return nil
}

// reset aborts the connection for both ends immediately. Data in flight is lost.
func (c *conn) reset() {
	for _, s := range []*stream{c.in, c.out} {
		s.end(syscall.ECONNRESET, syscall.ECONNRESET)
		s.discard()
	}
	c.network.removeConn(c.dialer)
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

// stream is one direction of a connection: a bounded queue of bytes.
type stream struct {
	latency time.Duration

	mu       sync.Mutex // guards the fields below
	packets  []packet   // in write order
	size     int        // bytes in all packets
	readErr  error      // returned to readers after the last byte; nil while the stream is open
	writeErr error      // returned to writers; nil while the stream is open
	changed  chan struct{}
}

// packet is the data of one write, which becomes readable at its arrival time.
type packet struct {
	data    []byte
	arrival time.Time
}

func newStream(latency time.Duration) *stream {
	return &stream{latency: latency, changed: make(chan struct{})}
}

// wake wakes all blocked readers and writers. The caller holds mu.
func (s *stream) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *stream) read(p []byte, d *deadline, stall func() <-chan struct{}) (int, error) {
	for {
		expired := d.expired()
		if wait.IsClosed(expired) {
			return 0, os.ErrDeadlineExceeded
		}
		resumed := stall()
		n, delay, changed, err := s.tryRead(p, resumed != nil)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		var arrived <-chan time.Time
		if delay > 0 {
			arrived = time.After(delay)
		}
		select {
		case <-changed:
		case <-arrived:
		case <-resumed:
		case <-expired:
		}
	}
}

// tryRead copies the data that has arrived to p, without blocking. If there is none, delay is the time until the next
// packet arrives, or 0 if none is in flight, and changed is closed on the next state change. A stalled connection
// reports nothing except a local Close.
func (s *stream) tryRead(p []byte, stalled bool) (n int, delay time.Duration, changed <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stalled && s.readErr != net.ErrClosed {
		return 0, 0, s.changed, nil
	}
	for len(s.packets) > 0 && n < len(p) {
		first := &s.packets[0]
		if s.latency > 0 {
			delay = time.Until(first.arrival)
			if delay > 0 {
				break
			}
		}
		copied := copy(p[n:], first.data)
		n += copied
		first.data = first.data[copied:]
		if len(first.data) == 0 {
			s.packets = s.packets[1:]
		}
	}
	if n > 0 {
		s.size -= n
		s.wake()
	} else if len(s.packets) == 0 {
		err = s.readErr
	}
	return n, delay, s.changed, err
}

func (s *stream) write(p []byte, d *deadline, stall func() <-chan struct{}) (written int, err error) {
	for {
		expired := d.expired()
		resumed := stall()
		s.mu.Lock()
		switch {
		case wait.IsClosed(expired):
			s.mu.Unlock()
			return written, os.ErrDeadlineExceeded
		case s.writeErr != nil && (resumed == nil || s.writeErr != syscall.ECONNRESET): // A stalled end sees the peer's reset only after it resumes.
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

// end closes the stream. The errors of the first call take precedence.
func (s *stream) end(readErr, writeErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readErr = cmp.Or(s.readErr, readErr)
	s.writeErr = cmp.Or(s.writeErr, writeErr)
	s.wake()
}

func (s *stream) discard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.packets, s.size = nil, 0
}

// deadline is a point in time that can be changed while goroutines wait for it.
type deadline struct {
	mu    sync.Mutex // guards the fields below
	timer *time.Timer
	done  chan struct{} // closed when the deadline has passed
}

func newDeadline() *deadline { return &deadline{done: make(chan struct{})} }

func (d *deadline) expired() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.done
}

// set moves the deadline; the zero time means none.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	if wait.IsClosed(d.done) {
		d.done = make(chan struct{})
	}
	if t.IsZero() {
		return
	}
	done := d.done
	wait := time.Until(t)
	if wait <= 0 {
		close(done)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(wait, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		// Ignore a stale timer whose deadline has been changed.
		if d.timer == timer {
			close(done)
			d.timer = nil
		}
	})
	d.timer = timer
}
