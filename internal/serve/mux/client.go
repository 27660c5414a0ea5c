package mux

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/transport"
)

// ErrBroken says that a process gave no answer, so that another one may be asked: there was no connection to it, or it ended.
var ErrBroken = errors.New("no response from the serving process")

const (
	dialTimeout = 3 * time.Second
	// A process that says nothing for silentTicks intervals after it was asked for a sign of life hangs, and others are asked.
	lifeInterval = 250 * time.Millisecond
	silentTicks  = 8
	// maxAnswerBytes is what an answer may have, so that a broken process cannot take all memory.
	maxAnswerBytes = 1 << 30
)

// ClientConfig names a serving process.
type ClientConfig struct {
	Address string
	// Certificate is the SHA-256 of its certificate; empty if it speaks without TLS.
	Certificate []byte
	// Secret shows that this gateway belongs to the cluster; nil for none.
	Secret func() string
	// Dial connects to it; nil for the usual way.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Client asks one serving process. Its methods may be called from several goroutines at once.
type Client struct {
	cfg   ClientConfig
	owned sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	conn    *clientConn
	opening *opening
	closed  bool
}

// opening is a connection on its way, for which several requests may wait.
type opening struct {
	done chan struct{} // closed when conn or err is set
	conn *clientConn
	err  error
}

// NewClient returns a client. It connects when it is asked.
func NewClient(cfg ClientConfig) *Client {
	if cfg.Dial == nil {
		cfg.Dial = transport.Dial
	}
	return &Client{cfg: cfg}
}

// Answer asks the process. The error is ErrBroken, or that of ctx.
func (c *Client) Answer(ctx context.Context, r *Request) (*Answer, error) {
	conn, err := c.connected(ctx)
	if err != nil {
		return nil, err
	}
	return conn.ask(ctx, r)
}

// Close ends the connection. What is under way breaks.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	conn := c.conn
	c.mu.Unlock()
	if conn != nil {
		conn.out.close()
	}
	c.owned.Wait()
}

// connected returns a connection that takes requests.
func (c *Client) connected(ctx context.Context) (*clientConn, error) {
	c.mu.Lock()
	if conn := c.conn; conn != nil && !conn.leaving.Load() {
		c.mu.Unlock()
		return conn, nil
	}
	if c.closed {
		c.mu.Unlock()
		return nil, fmt.Errorf("%w: the client is closed", ErrBroken)
	}
	o := c.opening
	if o == nil {
		o = &opening{done: make(chan struct{})}
		c.opening = o
		c.owned.Go(func() { c.open(o) })
	}
	c.mu.Unlock()
	select {
	case <-o.done:
		return o.conn, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// open connects, whoever still waits for it, and serves the connection until it ends.
func (c *Client) open(o *opening) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	conn, r, err := c.upgrade(ctx)
	cancel()
	c.mu.Lock()
	c.opening = nil
	if err == nil && c.closed {
		err = errors.Join(errors.New("the client is closed"), conn.Close())
	}
	if err != nil {
		o.err = fmt.Errorf("%w: %w", ErrBroken, err)
	} else {
		o.conn = &clientConn{out: newOut(conn, requestForm.encode), calls: make(map[uint32]*call)}
		c.conn = o.conn
	}
	c.mu.Unlock()
	close(o.done)
	if err == nil {
		o.conn.run(r)
	}
}

// upgrade connects and leaves HTTP.
func (c *Client) upgrade(ctx context.Context) (net.Conn, *bufio.Reader, error) {
	conn, err := c.cfg.Dial(ctx, c.cfg.Address)
	if err != nil {
		return nil, nil, err
	}
	if _, here := conn.(*net.UnixConn); !here && len(c.cfg.Certificate) > 0 {
		conn = tls.Client(conn, pki.Bare(c.cfg.Certificate))
	}
	inTime := context.AfterFunc(ctx, func() { _ = conn.Close() })
	r := bufio.NewReaderSize(conn, readBufferBytes)
	authorization := ""
	if c.cfg.Secret != nil && c.cfg.Secret() != "" {
		authorization = "Authorization: Bearer " + c.cfg.Secret() + "\r\n"
	}
	_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n%sConnection: Upgrade\r\nUpgrade: %s\r\n\r\n",
		upgradePath, c.cfg.Address, authorization, upgradeTo)
	if err == nil {
		var response *http.Response
		if response, err = http.ReadResponse(r, nil); err == nil && response.StatusCode != http.StatusSwitchingProtocols {
			err = fmt.Errorf("%s is not a serving process that supports the frame protocol: %s", c.cfg.Address, response.Status)
		}
	}
	if !inTime() {
		err = errors.Join(err, ctx.Err())
	}
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, r, nil
}

// clientConn is one connection to the process.
type clientConn struct {
	out *out[requestForm]
	// leaving is set when the process takes nothing new, or has ended.
	leaving atomic.Bool
	heard   atomic.Uint64 // frames

	mu    sync.Mutex // guards the fields below
	last  uint32
	calls map[uint32]*call // nil after the end
}

type call struct {
	answered chan *Answer // nil if the connection broke
}

var calls = sync.Pool{New: func() any { return &call{answered: make(chan *Answer, 1)} }}

func (c *clientConn) ask(ctx context.Context, r *Request) (*Answer, error) {
	h := header{jsonBytes: int32(r.Header.JSONBytes), a: uint32(len(r.Prediction))}
	if deadline, ok := ctx.Deadline(); ok {
		h.time = max(micros(time.Until(deadline)), 1)
	}
	call := calls.Get().(*call)
	c.mu.Lock()
	if c.calls == nil {
		c.mu.Unlock()
		return nil, ErrBroken
	}
	if c.last++; c.last == 0 { // it is no request's number
		c.last++
	}
	h.request = c.last
	c.calls[h.request] = call
	c.mu.Unlock()
	// If the connection has ended, so will the call.
	c.out.message(formOfRequest(r), h, r.Prediction, r.Body)
	select {
	case a := <-call.answered:
		calls.Put(call)
		if len(r.Body) > maxPieceBytes {
			c.out.forget(h.request) // It may have been refused before it was there.
		}
		if a == nil {
			return nil, ErrBroken
		}
		return a, nil
	case <-ctx.Done():
		// The call is not used again: its answer may be on the way.
		c.take(h.request)
		c.out.forget(h.request)
		c.out.signal(frameCancel, h.request)
		return nil, ctx.Err()
	}
}

// take returns a call that is not answered yet, which the caller then answers.
func (c *clientConn) take(request uint32) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	call := c.calls[request]
	delete(c.calls, request)
	if len(c.calls) == 0 && c.leaving.Load() {
		c.out.close()
	}
	return call
}

// run hands out answers until the connection ends.
func (c *clientConn) run(r *bufio.Reader) {
	ended := make(chan struct{})
	var owned sync.WaitGroup
	owned.Go(func() { c.out.write(ended) })
	owned.Go(func() { c.watch(ended) })
	// The error does not matter: whoever waits asks another process.
	_ = c.read(r)
	c.leaving.Store(true)
	close(ended)
	owned.Wait()
	c.mu.Lock()
	broken := c.calls
	c.calls = nil
	c.mu.Unlock()
	for _, call := range broken {
		call.answered <- nil
	}
}

func (c *clientConn) read(r *bufio.Reader) error {
	in := &in{r: r, parts: make(map[uint32]*part), heard: &c.heard}
	in.admit = func(h *header) bool { return h.total <= maxAnswerBytes }
	var forms []*Answer
	for {
		h, content, refused, err := in.next()
		if err != nil {
			return err
		}
		switch h.kind {
		case frameForm:
			form := new(weirv1.AnswerForm)
			if err := proto.Unmarshal(content, form); err != nil {
				return fmt.Errorf("%w: %w", errCorrupt, err)
			}
			n := int(h.form)
			if n > len(forms) || n >= maxForms {
				return fmt.Errorf("%w: response header index %d is out of range (%d headers)", errCorrupt, n, len(forms))
			}
			if n == len(forms) {
				forms = append(forms, nil)
			}
			forms[n] = decodeAnswer(form)
		case frameMessage:
			if refused || int(h.form) >= len(forms) {
				return fmt.Errorf("%w: unexpected response (header index %d, %d bytes)", errCorrupt, h.form, h.total)
			}
			if call := c.take(h.request); call != nil {
				a := *forms[h.form]
				a.Header.JSONBytes, a.Body, a.Working, a.Waiting = int(h.jsonBytes), content, h.a, h.b
				a.Took = time.Duration(h.time) * time.Microsecond
				call.answered <- &a
			}
		case frameGoodbye:
			c.leaving.Store(true)
			c.take(0) // closes the connection if nothing is under way
		}
	}
}

// watch ends the connection to a process that hangs, so that others are asked. It counts ticks, since this process may have been the
// one that stood still.
func (c *clientConn) watch(ended <-chan struct{}) {
	ticker := time.NewTicker(lifeInterval)
	defer ticker.Stop()
	var heard uint64
	silent := 0
	for {
		select {
		case <-ended:
			return
		case <-ticker.C:
		}
		c.mu.Lock()
		waiting := len(c.calls) > 0
		c.mu.Unlock()
		now := c.heard.Load()
		if !waiting || now != heard {
			heard, silent = now, 0
			continue
		}
		if silent++; silent == 1 {
			c.out.signal(framePing, 0)
		}
		if silent > silentTicks {
			c.out.close()
			return
		}
	}
}
