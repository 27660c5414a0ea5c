package mux

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
)

// ServerConfig configures a Server. A zero limit selects the default.
type ServerConfig struct {
	Handler Handler
	// Limiter is shared by the whole process.
	Limiter *MemoryLimiter
	// MaxBodyBytes bounds one request. Default 16 MiB.
	MaxBodyBytes int
	Logger       *slog.Logger
}

// Server serves the connections of gateways. It is an http.Handler, because they start as HTTP requests to Pattern.
type Server struct {
	cfg ServerConfig

	mu       sync.Mutex // guards the fields below
	conns    map[*serverConn]struct{}
	draining bool
	connWG   sync.WaitGroup // counts connections
}

// Pattern is the HTTP path at which a Server must be mounted.
const Pattern = upgradePath

// NewServer returns a Server.
func NewServer(cfg ServerConfig) *Server {
	cfg.MaxBodyBytes = cmp.Or(cfg.MaxBodyBytes, 16<<20)
	return &Server{cfg: cfg, conns: make(map[*serverConn]struct{})}
}

// ServeHTTP upgrades a gateway's connection and serves it until it closes.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	hijacker, ok := w.(http.Hijacker)
	if !ok || r.Header.Get("Upgrade") != upgradeTo {
		http.Error(w, "this endpoint is only for gateways and requires the protocol "+upgradeTo, http.StatusUpgradeRequired)
		return
	}
	conn, buffered, err := hijacker.Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_ = conn.SetDeadline(time.Time{}) // fails only if the connection is closed
	_, err = fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: 1\r\n\r\n", upgradeTo, metadataHeader)
	if err != nil {
		_ = conn.Close() // The connection has already failed.
		return
	}
	s.serve(conn, buffered.Reader)
}

// serverConn is the connection from one gateway.
type serverConn struct {
	server    *Server
	out       *frameWriter[responseTemplate]
	templates []*protocol.Request // request templates by template index; immutable

	// idle passes a request to a worker goroutine that is waiting for one.
	idle chan serverCall

	mu    sync.Mutex // guards calls
	calls map[uint32]*RequestContext
}

// serverCall is a received request with its context.
type serverCall struct {
	*RequestContext
	request protocol.Request
	id      uint32
	content []byte // pooled buffer that backs the body
}

func (s *Server) serve(conn net.Conn, buffered *bufio.Reader) {
	c := &serverConn{server: s, out: newFrameWriter(conn, responseTemplate.encode), idle: make(chan serverCall), calls: make(map[uint32]*RequestContext)}
	s.mu.Lock()
	s.conns[c] = struct{}{}
	s.connWG.Add(1)
	if s.draining {
		c.out.sendControl(frameGoodbye, 0)
	}
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { c.out.run(ctx.Done()) })
	// Start with the data that net/http has buffered.
	pending, _ := buffered.Peek(buffered.Buffered()) // cannot fail: the bytes are buffered
	err := c.read(ctx, io.MultiReader(bytes.NewReader(pending), conn), &wg)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		s.cfg.Logger.Info("gateway connection lost", "gateway", conn.RemoteAddr(), "error", err)
	}
	cancel()
	c.mu.Lock()
	for _, callCtx := range c.calls {
		callCtx.Cancel(context.Canceled)
	}
	c.mu.Unlock()
	wg.Wait()
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	s.connWG.Done()
}

// read dispatches incoming frames until the connection closes.
func (c *serverConn) read(ctx context.Context, conn io.Reader, wg *sync.WaitGroup) error {
	cfg := &c.server.cfg
	in := &frameReader{r: bufio.NewReaderSize(conn, readBufferBytes), partial: make(map[uint32]*partialMessage), framesRead: new(atomic.Uint64)}
	in.admit = func(h *header) bool {
		return int64(h.total) <= int64(cfg.MaxBodyBytes)+maxChunkBytes && cfg.Limiter.TryAcquire(int(h.total), int(h.total))
	}
	defer func() {
		for request := range in.partial {
			cfg.Limiter.Release(int(in.discard(request)))
		}
	}()
	for {
		h, content, rejected, err := in.next()
		if err != nil {
			return err
		}
		switch h.kind {
		case frameTemplate:
			template := new(weirv1.RequestForm)
			if err := proto.Unmarshal(content, template); err != nil {
				return fmt.Errorf("%w: %w", errCorrupt, err)
			}
			n := int(h.template)
			if n > len(c.templates) || n >= maxTemplates {
				return fmt.Errorf("%w: form %d after %d", errCorrupt, n, len(c.templates))
			}
			if n == len(c.templates) {
				c.templates = append(c.templates, nil)
			}
			c.templates[n] = decodeRequest(template)
		case frameMessage:
			if rejected {
				c.reject(&h)
				continue
			}
			if int(h.template) >= len(c.templates) || int(h.a) > len(content)-metadataLengths(h.b).total() {
				return fmt.Errorf("%w: request of form %d", errCorrupt, h.template)
			}
			call := serverCall{RequestContext: NewRequestContext(), request: *c.templates[h.template], id: h.request, content: content}
			if h.time > 0 {
				call.SetDeadline(time.Now().Add(time.Duration(h.time) * time.Microsecond))
			}
			call.request.Prediction = string(content[:h.a])
			call.request.Body = metadataLengths(h.b).cut(content[h.a:], &call.request)
			call.request.Header.JSONBytes = int(h.jsonBytes)
			c.mu.Lock()
			c.calls[h.request] = call.RequestContext
			c.mu.Unlock()
			select {
			case c.idle <- call:
			default:
				wg.Go(func() { c.runWorker(ctx, call) })
			}
		case frameCancel:
			cfg.Limiter.Release(int(in.discard(h.request)))
			c.mu.Lock()
			if callCtx := c.calls[h.request]; callCtx != nil {
				callCtx.Cancel(context.Canceled)
			}
			c.mu.Unlock()
		case framePing:
			c.out.sendControl(framePong, 0)
		}
	}
}

// runWorker handles a request, and then further ones from c.idle until ctx is done.
func (c *serverConn) runWorker(ctx context.Context, sc serverCall) {
	request := new(protocol.Request)
	for {
		*request = sc.request
		response := c.server.cfg.Handler.Answer(sc.RequestContext, request)
		c.server.cfg.Limiter.Release(len(sc.content))
		c.mu.Lock()
		delete(c.calls, sc.id)
		c.mu.Unlock()
		if sc.Err() == nil {
			c.send(sc.id, response)
			PutBuffer(sc.content)
		} else { // The call was canceled, but the handler may still reference the request.
			request = new(protocol.Request)
		}
		select {
		case sc = <-c.idle:
		case <-ctx.Done():
			return
		}
	}
}

func (c *serverConn) send(id uint32, sc *protocol.Answer) {
	c.out.sendMessage(templateOfResponse(sc), header{
		request: id, jsonBytes: int32(sc.Header.JSONBytes), a: sc.Working, b: sc.Waiting, time: micros(sc.Took),
	}, responseContent(sc))
}

// reject responds to a request that is too large or exceeds the memory limit.
func (c *serverConn) reject(h *header) {
	if int64(h.total) > int64(c.server.cfg.MaxBodyBytes)+maxChunkBytes {
		const tooLarge = "the request is larger than %d bytes; send fewer records per request"
		c.send(h.request, protocol.Errorf(http.StatusRequestEntityTooLarge, tooLarge, c.server.cfg.MaxBodyBytes).Response())
		return
	}
	sc := protocol.Errorf(http.StatusTooManyRequests, "the memory limit for in-flight requests was reached; retry, or add replicas").Response()
	sc.Untouched, sc.RetryAfter = true, 1
	c.send(h.request, sc)
}

// Shutdown sends a goodbye frame to all gateways, including those that connect later. It waits until in-flight
// requests have completed, or closes the connections when ctx is done.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.draining = true
	for c := range s.conns {
		c.out.sendControl(frameGoodbye, 0)
	}
	s.mu.Unlock()
	done := make(chan struct{})
	go func() { // Gateways close their connections after the last response.
		s.connWG.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	for c := range s.conns {
		c.out.close()
	}
	s.mu.Unlock()
	<-done
	return ctx.Err()
}
