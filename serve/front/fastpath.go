package front

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/requestid"
)

// This file is the fast path for simple HTTP/1.1 requests (X7), for which net/http takes several times as long as the
// rest of the request path. Anything that head.parse rejects falls back to net/http.

const (
	readBufferBytes = 8 << 10
	headEnd         = "\r\n\r\n"
)

// phase is the stage of a connection's current request.
type phase uint64

const (
	phaseIdle     phase = iota // waiting for a request
	phaseReading               // reading a request
	phaseHandling              // running the handler
	phaseWriting               // writing the response
	numPhases
)

// fastConn is a connection whose requests have all taken the fast path so far.
type fastConn struct {
	server *Server
	conn   net.Conn
	r      *bufio.Reader
	caller auth.Caller // without a token
	// state is sequence*phases + phase, where sequence increases with every transition. The watchdog compares
	// successive values to measure how long a phase lasts.
	state atomic.Uint64
	ctx   atomic.Pointer[mux.RequestContext]
	out   []byte
	// rawHead caches the last request head. Clients often repeat it, and then head, request and rejection are reused.
	rawHead   []byte
	head      requestHead
	request   *protocol.Request // without a body
	rejection *protocol.Answer
	current   *protocol.Request // the copy passed to the handler
}

func (c *fastConn) setPhase(next phase) {
	state := c.state.Load()
	c.state.Store(state - state%uint64(numPhases) + uint64(numPhases) + uint64(next))
}

// serveConn serves requests until the connection closes or is handed off to net/http.
func (s *Server) serveConn(conn net.Conn, caller auth.Caller) {
	t := &fastConn{server: s, conn: conn, r: bufio.NewReaderSize(conn, readBufferBytes), caller: caller, current: new(protocol.Request)}
	t.ctx.Store(mux.NewRequestContext())
	s.watchdog.add(t)
	defer s.watchdog.remove(t)
	for {
		isSimple, err := t.readHead()
		if errors.Is(err, errEncrypted) {
			s.watchdog.remove(t)
			s.serveTLS(&handoffConn{Conn: conn, r: t.r}, caller)
			return
		}
		if err != nil {
			_ = conn.Close() // The client disconnected or timed out.
			return
		}
		if !isSimple {
			s.watchdog.remove(t)
			s.fallback.handOff(&handoffConn{Conn: conn, r: t.r, caller: caller})
			return
		}
		if !t.respond() {
			t.close()
			return
		}
		t.setPhase(phaseIdle)
	}
}

// readHead reads the next request head. If the request needs net/http, it returns false and consumes nothing.
func (c *fastConn) readHead() (isSimple bool, err error) {
	first, err := c.r.Peek(1)
	if err != nil {
		return false, err
	}
	if first[0] < 'A' || first[0] > 'Z' {
		if first[0] == pki.HandshakeRecordType && !c.caller.Encrypted && c.server.cfg.TLS() != nil {
			return false, errEncrypted
		}
		return false, nil
	}
	c.setPhase(phaseReading)
	for {
		text, _ := c.r.Peek(c.r.Buffered()) // cannot fail: the bytes are buffered
		if len(c.rawHead) > 0 && bytes.HasPrefix(text, c.rawHead) {
			_, _ = c.r.Discard(len(c.rawHead)) // as above
			return true, nil
		}
		if end := bytes.Index(text, []byte(headEnd)); end >= 0 {
			if !c.head.parse(text[:end]) {
				c.rawHead = c.rawHead[:0]
				return false, nil
			}
			c.request, c.rejection = newRequest(&c.head)
			c.rawHead = append(c.rawHead[:0], text[:end+len(headEnd)]...)
			_, _ = c.r.Discard(len(c.rawHead)) // as above
			return true, nil
		}
		if len(text) == readBufferBytes {
			return false, nil
		}
		if _, err := c.r.Peek(len(text) + 1); err != nil {
			return false, err
		}
	}
}

// respond reads the body, calls the handler and writes the response. It reports whether the connection can be reused.
func (c *fastConn) respond() bool {
	s, h := c.server, &c.head
	body := body{limiter: s.cfg.Limiter}
	id := requestid.OrNew(h.requestID)
	identity, a := s.admit(c.caller, h.token, h.path)
	request, inUse := c.current, false
	if a == nil && c.rejection == nil {
		*request = *c.request
		request.Visitor, request.RequestID = identity, id
		a = s.shed(c.ctx.Load(), request, h.length, c.caller.Encrypted)
	}
	if a == nil {
		a = errorResponse(body.read(c.r, h.length, s.cfg.MaxBodyBytes))
	}
	// After a rejection for overload, the client may still be sending, and will retry.
	complete := a == nil || (a.Code == http.StatusTooManyRequests && c.discard(h.length-int64(len(body.bytes))))
	if a == nil {
		a = c.rejection
		if a == nil {
			request.Body = body.bytes
			p := c.ctx.Load()
			p.SetDeadline(time.Now().Add(s.cfg.ResponseTimeout))
			c.setPhase(phaseHandling)
			a = s.answer(p, request, c.caller.Encrypted)
			inUse = p.Err() != nil
			if inUse { // After cancellation, the handler may still reference the request.
				c.current = new(protocol.Request)
				c.ctx.Store(mux.NewRequestContext())
			}
		}
	}
	defer body.release(inUse)
	c.setPhase(phaseWriting)
	last := !complete || h.connectionClose || s.isClosing()
	o := append(c.out[:0], "HTTP/1.1 "...)
	o = strconv.AppendInt(o, int64(a.Code), 10)
	o = append(append(append(o, ' '), http.StatusText(a.Code)...), "\r\nDate: "...)
	o = append(o, s.watchdog.date.Load().(string)...)
	setHeaders(request, id, a, func(name, value string) {
		o = append(append(append(append(o, "\r\n"...), name...), ": "...), value...)
	})
	if last {
		o = append(o, "\r\nConnection: close"...)
	}
	o = append(o, headEnd...)
	var err error
	if len(a.Body) <= mux.SmallBytes {
		o = append(o, a.Body...)
		_, err = c.conn.Write(o)
	} else {
		_, err = (&net.Buffers{o, a.Body}).WriteTo(c.conn)
	}
	c.out = o
	if complete && h.connectionClose && c.r.Buffered() == 0 {
		_ = c.conn.Close() // The client sends nothing more, so close need not wait for it.
	}
	return err == nil && !last
}

// close half-closes the connection and drains it before closing. Closing with unread data would reset the connection,
// and the client could lose the last response.
func (c *fastConn) close() {
	if closer, ok := c.conn.(interface{ CloseWrite() error }); ok && closer.CloseWrite() == nil {
		_ = c.conn.SetReadDeadline(time.Now().Add(lingerTime)) // fails only if the connection is closed
		_, _ = io.Copy(io.Discard, c.r)                        // until the client closes or the deadline passes
	}
	_ = c.conn.Close() // No request is in flight.
}

// lingerTime is how long close waits for the client to close its side.
const lingerTime = time.Second

// handoffConn is a connection with data that the fast path has buffered but not consumed.
type handoffConn struct {
	net.Conn
	r      *bufio.Reader
	caller auth.Caller // without a token
}

// Read returns the buffered data first.
func (c *handoffConn) Read(b []byte) (int, error) {
	if c.r != nil {
		if c.r.Buffered() > 0 {
			return c.r.Read(b[:min(len(b), c.r.Buffered())])
		}
		c.r = nil
	}
	return c.Conn.Read(b)
}

// handoffListener is the net.Listener through which net/http receives connections from the fast path.
type handoffListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func newHandoffListener() *handoffListener {
	return &handoffListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *handoffListener) handOff(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close() // The server has shut down.
	}
}

func (l *handoffListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close is called once, by package net/http.
func (l *handoffListener) Close() error {
	close(l.closed)
	return nil
}

func (l *handoffListener) Addr() net.Addr { return &net.TCPAddr{} }

// accept serves connections until the listener is closed.
func (s *Server) accept(listener net.Listener) error {
	for failures := 0; ; {
		conn, err := listener.Accept()
		if err == nil {
			failures = 0
			s.active.Go(func() { s.serveConn(conn, auth.Caller{Local: pki.IsLocal(conn)}) })
			continue
		}
		if errors.Is(err, net.ErrClosed) {
			return err
		}
		// Back off: the error may be temporary, such as running out of file descriptors.
		failures++
		delay := backoff.Exponential{Initial: 5 * time.Millisecond, Max: time.Second}.Delay(failures)
		s.cfg.Logger.Warn("cannot accept a connection", "error", err, "retry", delay)
		time.Sleep(delay)
	}
}
