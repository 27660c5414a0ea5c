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

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/serve/auth"
	"github.com/weir-ml/weir/internal/serve/mux"
)

// Plain requests of HTTP/1.1 are read and answered here. Package net/http takes several times as long for them as everything else on their
// way, and gets all that is not plain: see head.parse.

const (
	talkBufferBytes = 8 << 10
	headEnd         = "\r\n\r\n"
)

// phase is what a connection does.
type phase uint64

const (
	idle      phase = iota // waits for a request
	reading                // has a part of one
	answering              // has it whole
	writing                // has an answer
	phases
)

// talk is a connection whose requests are plain so far.
type talk struct {
	server *Server
	conn   net.Conn
	r      *bufio.Reader
	caller auth.Caller // without a token
	// state is a number that grows with each change, times phases, plus the phase. The watch of the server knows by it how long that lasts.
	state    atomic.Uint64
	patience atomic.Pointer[mux.Patience]
	out      []byte
	// text is the last head, which is often that of the next request too: then so are head, request and refusal.
	text    []byte
	head    head
	request *mux.Request // without a body
	refusal *mux.Answer
	current *mux.Request // what the handler gets
}

func (t *talk) enter(next phase) {
	state := t.state.Load()
	t.state.Store(state - state%uint64(phases) + uint64(phases) + uint64(next))
}

// converse answers requests until the connection ends, or passes it on.
func (s *Server) converse(conn net.Conn, caller auth.Caller) {
	t := &talk{server: s, conn: conn, r: bufio.NewReaderSize(conn, talkBufferBytes), caller: caller, current: new(mux.Request)}
	t.patience.Store(mux.NewPatience())
	s.watch.add(t)
	defer s.watch.remove(t)
	for {
		plain, err := t.next()
		if errors.Is(err, errEncrypted) {
			s.watch.remove(t)
			s.decrypt(&passed{Conn: conn, r: t.r}, caller)
			return
		}
		if err != nil {
			_ = conn.Close() // It has ended, or took too long.
			return
		}
		if !plain {
			s.watch.remove(t)
			s.others.pass(&passed{Conn: conn, r: t.r, caller: caller})
			return
		}
		if !t.answer() {
			t.close()
			return
		}
		t.enter(idle)
	}
}

// next reads the head of a request. It leaves one that is not plain in the buffer.
func (t *talk) next() (plain bool, err error) {
	first, err := t.r.Peek(1)
	if err != nil {
		return false, err
	}
	if first[0] < 'A' || first[0] > 'Z' {
		if first[0] == pki.StartsTLS && !t.caller.Encrypted && t.server.cfg.TLS() != nil {
			return false, errEncrypted
		}
		return false, nil
	}
	t.enter(reading)
	for {
		text, _ := t.r.Peek(t.r.Buffered()) // cannot fail: these are the buffered bytes
		if len(t.text) > 0 && bytes.HasPrefix(text, t.text) {
			_, _ = t.r.Discard(len(t.text)) // as above
			return true, nil
		}
		if end := bytes.Index(text, []byte(headEnd)); end >= 0 {
			if !t.head.parse(text[:end]) {
				t.text = t.text[:0]
				return false, nil
			}
			t.request, t.refusal = newRequest(&t.head)
			t.text = append(t.text[:0], text[:end+len(headEnd)]...)
			_, _ = t.r.Discard(len(t.text)) // as above
			return true, nil
		}
		if len(text) == talkBufferBytes {
			return false, nil
		}
		if _, err := t.r.Peek(len(text) + 1); err != nil {
			return false, err
		}
	}
}

// answer reads the body and writes the answer. It reports whether the connection takes another request.
func (t *talk) answer() bool {
	s, h := t.server, &t.head
	body := body{room: s.cfg.Room}
	visitor, a := s.admit(t.caller, h.token, h.path)
	if a == nil {
		a = refused(body.read(t.r, h.length, s.cfg.MaxBodyBytes))
	}
	whole := a == nil
	request, inUse := t.current, false
	if whole {
		if a = t.refusal; a == nil {
			*request = *t.request
			request.Body, request.Visitor = body.bytes, visitor
			p := t.patience.Load()
			p.Until(time.Now().Add(s.cfg.AnswerTimeout))
			t.enter(answering)
			a = s.cfg.Handler.Answer(p, request)
			if inUse = p.Err() != nil; inUse { // Somebody may still look at the request.
				t.current = new(mux.Request)
				t.patience.Store(mux.NewPatience())
			}
		}
	}
	defer body.release(inUse)
	t.enter(writing)
	last := !whole || h.closes || s.draining.Load()
	o := append(t.out[:0], "HTTP/1.1 "...)
	o = strconv.AppendInt(o, int64(a.Code), 10)
	o = append(append(append(o, ' '), http.StatusText(a.Code)...), "\r\nDate: "...)
	o = append(o, s.watch.date.Load().(string)...)
	fields(request, a, func(name, value string) {
		o = append(append(append(append(o, "\r\n"...), name...), ": "...), value...)
	})
	if last {
		o = append(o, "\r\nConnection: close"...)
	}
	o = append(o, headEnd...)
	var err error
	if len(a.Body) <= mux.SmallBytes {
		o = append(o, a.Body...)
		_, err = t.conn.Write(o)
	} else {
		_, err = (&net.Buffers{o, a.Body}).WriteTo(t.conn)
	}
	t.out = o
	return err == nil && !last
}

// close lets the client read the last answer before the connection ends: what it still sends would otherwise take the answer away.
func (t *talk) close() {
	if half, ok := t.conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_ = t.conn.SetReadDeadline(time.Now().Add(lingerTime)) // fails only if the connection has ended
		_, _ = io.Copy(io.Discard, t.r)                        // The client closes, or time is up.
	}
	_ = t.conn.Close() // nothing is under way
}

// lingerTime is how long a client may take to close a connection that has had its last answer.
const lingerTime = time.Second

// passed is a connection that package net/http goes on with.
type passed struct {
	net.Conn
	r      *bufio.Reader
	caller auth.Caller // without a token
}

// Read returns first what is already here.
func (p *passed) Read(b []byte) (int, error) {
	if p.r != nil {
		if p.r.Buffered() > 0 {
			return p.r.Read(b[:min(len(b), p.r.Buffered())])
		}
		p.r = nil
	}
	return p.Conn.Read(b)
}

// passing is the listener from which package net/http takes such connections.
type passing struct {
	conns  chan net.Conn
	closed chan struct{}
}

func newPassing() *passing { return &passing{conns: make(chan net.Conn), closed: make(chan struct{})} }

func (p *passing) pass(conn net.Conn) {
	select {
	case p.conns <- conn:
	case <-p.closed:
		_ = conn.Close() // The server has ended.
	}
}

func (p *passing) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close is called once, by package net/http.
func (p *passing) Close() error {
	close(p.closed)
	return nil
}

func (p *passing) Addr() net.Addr { return &net.TCPAddr{} }

// accept takes connections until the listener is closed.
func (s *Server) accept(listener net.Listener) error {
	pause := time.Duration(0)
	for {
		conn, err := listener.Accept()
		if err == nil {
			pause = 0
			s.talking.Go(func() { s.converse(conn, auth.Caller{Here: pki.ThisMachine(conn)}) })
			continue
		}
		if errors.Is(err, net.ErrClosed) {
			return err
		}
		// There may be too many open files for a moment.
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		s.cfg.Logger.Warn("cannot accept a connection", "error", err, "retry", pause)
		time.Sleep(pause)
	}
}
