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
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/wait/timescale"
)

// ErrBroken is returned if the connection to a process failed or could not be established. The request can be retried
// on another process.
var ErrBroken = errors.New("no response from the serving process")

const (
	dialTimeout = 3 * time.Second
	// A process that sends nothing for maxSilentTicks intervals after a ping is considered hung.
	keepaliveInterval = 250 * time.Millisecond
	maxSilentTicks    = 8
	// maxResponseBytes bounds a response, so that a faulty process cannot exhaust the gateway's memory.
	maxResponseBytes = 1 << 30
)

// ClientConfig specifies how to connect to a serving process.
type ClientConfig struct {
	Address string
	// Certificate is the SHA-256 digest of the process's certificate. If it is empty, TLS is not used.
	Certificate []byte
	// Secret returns the secret that authenticates this gateway. It may be nil.
	Secret func() string
	// Dial opens the connection. The default is transport.Dial.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Client sends requests to one serving process. Its methods are safe for concurrent use.
type Client struct {
	cfg ClientConfig
	wg  sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	conn    *clientConn
	dialing *pendingDial
	closed  bool
}

// pendingDial is a connection attempt, shared by all requests that wait for it.
type pendingDial struct {
	done chan struct{} // closed when conn or err is set
	conn *clientConn
	err  error
}

// NewClient returns a Client. It connects on the first request.
func NewClient(cfg ClientConfig) *Client {
	if cfg.Dial == nil {
		cfg.Dial = transport.Dial
	}
	return &Client{cfg: cfg}
}

// Answer sends a request and waits for the response. It fails only with ErrBroken or ctx's error.
func (c *Client) Answer(ctx context.Context, r *protocol.Request) (*protocol.Answer, error) {
	conn, err := c.getConn(ctx)
	if err != nil {
		return nil, err
	}
	return conn.roundTrip(ctx, r)
}

// Close closes the connection. In-flight requests fail with ErrBroken.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	conn := c.conn
	c.mu.Unlock()
	if conn != nil {
		conn.out.close()
	}
	c.wg.Wait()
}

// getConn returns a connection that accepts new requests, and dials one if necessary.
func (c *Client) getConn(ctx context.Context) (*clientConn, error) {
	c.mu.Lock()
	if conn := c.conn; conn != nil && !conn.closing.Load() {
		c.mu.Unlock()
		return conn, nil
	}
	if c.closed {
		c.mu.Unlock()
		return nil, fmt.Errorf("%w: the client is closed", ErrBroken)
	}
	pending := c.dialing
	if pending == nil {
		pending = &pendingDial{done: make(chan struct{})}
		c.dialing = pending
		c.wg.Go(func() { c.open(pending) })
	}
	c.mu.Unlock()
	select {
	case <-pending.done:
		return pending.conn, pending.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// open dials and then runs the connection until it closes. Canceling a waiting request does not cancel the dial.
func (c *Client) open(o *pendingDial) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	conn, r, err := c.upgrade(ctx)
	cancel()
	c.mu.Lock()
	c.dialing = nil
	if err == nil && c.closed {
		err = errors.Join(errors.New("the client is closed"), conn.Close())
	}
	if err != nil {
		o.err = fmt.Errorf("%w: %w", ErrBroken, err)
	} else {
		o.conn = &clientConn{out: newFrameWriter(conn, requestTemplate.encode), calls: make(map[uint32]*call)}
		c.conn = o.conn
	}
	c.mu.Unlock()
	close(o.done)
	if err == nil {
		o.conn.run(r)
	}
}

// upgrade dials the process and performs the HTTP upgrade handshake.
func (c *Client) upgrade(ctx context.Context) (net.Conn, *bufio.Reader, error) {
	conn, err := c.cfg.Dial(ctx, c.cfg.Address)
	if err != nil {
		return nil, nil, err
	}
	if _, isLocal := conn.(*net.UnixConn); !isLocal && len(c.cfg.Certificate) > 0 {
		conn = tls.Client(conn, pki.PinnedClient(c.cfg.Certificate))
	}
	stopTimeout := context.AfterFunc(ctx, func() { _ = conn.Close() })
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
	if !stopTimeout() {
		err = errors.Join(err, ctx.Err())
	}
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, r, nil
}

// clientConn is one connection to the process.
type clientConn struct {
	out *frameWriter[requestTemplate]
	// closing is set when the process accepts no new requests or the connection has failed.
	closing    atomic.Bool
	framesRead atomic.Uint64 // number of frames received

	mu     sync.Mutex // guards the fields below
	lastID uint32
	calls  map[uint32]*call // nil once the connection has closed
}

type call struct {
	response chan *protocol.Answer // receives nil if the connection fails
}

var callPool = sync.Pool{New: func() any { return &call{response: make(chan *protocol.Answer, 1)} }}

func (c *clientConn) roundTrip(ctx context.Context, r *protocol.Request) (*protocol.Answer, error) {
	m := metadataOf(r)
	h := header{jsonBytes: int32(r.Header.JSONBytes), a: uint32(len(r.Prediction)), b: uint32(m.lengths())}
	if deadline, ok := ctx.Deadline(); ok {
		h.time = max(micros(time.Until(deadline)), 1)
	}
	call := callPool.Get().(*call)
	c.mu.Lock()
	if c.calls == nil {
		c.mu.Unlock()
		return nil, ErrBroken
	}
	c.lastID++
	if c.lastID == 0 { // Zero is not a valid request id.
		c.lastID++
	}
	h.request = c.lastID
	c.calls[h.request] = call
	c.mu.Unlock()
	// If the connection is already closed, run fails the call.
	c.out.sendMessage(templateOfRequest(r), h, r.Body, r.Prediction, m.requestID, m.trace.Parent, m.trace.State)
	select {
	case a := <-call.response:
		callPool.Put(call)
		if len(r.Body) > maxChunkBytes {
			c.out.discard(h.request) // The process may have rejected the request before receiving all of it.
		}
		if a == nil {
			return nil, ErrBroken
		}
		return a, nil
	case <-ctx.Done():
		// The call is not returned to the pool, because its response may still be delivered.
		c.removeCall(h.request)
		c.out.discard(h.request)
		c.out.sendControl(frameCancel, h.request)
		return nil, ctx.Err()
	}
}

// removeCall unregisters and returns a pending call, or nil if there is none. It closes a closing connection after its
// last call.
func (c *clientConn) removeCall(request uint32) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	call := c.calls[request]
	delete(c.calls, request)
	if len(c.calls) == 0 && c.closing.Load() {
		c.out.close()
	}
	return call
}

// run delivers responses until the connection closes, and then fails the pending calls.
func (c *clientConn) run(r *bufio.Reader) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { c.out.run(done) })
	wg.Go(func() { c.keepalive(done) })
	// The cause is irrelevant, because callers retry on another process.
	_ = c.read(r)
	c.closing.Store(true)
	close(done)
	wg.Wait()
	c.mu.Lock()
	pending := c.calls
	c.calls = nil
	c.mu.Unlock()
	for _, call := range pending {
		call.response <- nil
	}
}

func (c *clientConn) read(r *bufio.Reader) error {
	in := &frameReader{r: r, partial: make(map[uint32]*partialMessage), framesRead: &c.framesRead}
	in.admit = func(h *header) bool { return h.total <= maxResponseBytes }
	var templates []*protocol.Answer
	for {
		h, content, rejected, err := in.next()
		if err != nil {
			return err
		}
		switch h.kind {
		case frameTemplate:
			template := new(weirv1.AnswerForm)
			if err := proto.Unmarshal(content, template); err != nil {
				return fmt.Errorf("%w: %w", errCorrupt, err)
			}
			n := int(h.template)
			if n > len(templates) || n >= maxTemplates {
				return fmt.Errorf("%w: response header index %d is out of range (%d headers)", errCorrupt, n, len(templates))
			}
			if n == len(templates) {
				templates = append(templates, nil)
			}
			templates[n] = decodeResponse(template)
		case frameMessage:
			if rejected || int(h.template) >= len(templates) {
				return fmt.Errorf("%w: unexpected response (header index %d, %d bytes)", errCorrupt, h.template, h.total)
			}
			if call := c.removeCall(h.request); call != nil {
				a := *templates[h.template]
				a.Header.JSONBytes = int(h.jsonBytes)
				a.Body = content
				a.Working = h.a
				a.Waiting = h.b
				a.Took = time.Duration(h.time) * time.Microsecond
				cutRecords(&a)
				call.response <- &a
			}
		case frameGoodbye:
			c.closing.Store(true)
			c.removeCall(0) // closes the connection if no call is pending
		}
	}
}

// keepalive pings a silent process, and closes the connection if it hangs. It counts ticks rather than elapsed time,
// because the gateway itself may have been paused.
func (c *clientConn) keepalive(done <-chan struct{}) {
	ticks := time.Tick(timescale.Of(keepaliveInterval))
	var framesRead uint64
	silentTicks := 0
	for {
		select {
		case <-done:
			return
		case <-ticks:
		}
		c.mu.Lock()
		hasCalls := len(c.calls) > 0
		c.mu.Unlock()
		now := c.framesRead.Load()
		if !hasCalls || now != framesRead {
			framesRead, silentTicks = now, 0
			continue
		}
		silentTicks++
		if silentTicks == 1 {
			c.out.sendControl(framePing, 0)
		}
		if silentTicks > maxSilentTicks {
			c.out.close()
			return
		}
	}
}
