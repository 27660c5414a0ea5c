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
	"github.com/weir-ml/weir/serve/protocol"
)

// ServerConfig says how a process takes requests. Zero limits mean the defaults.
type ServerConfig struct {
	Handler Handler
	// Room is that of the whole process.
	Room *Room
	// MaxBodyBytes bounds one request. Default 16 MiB.
	MaxBodyBytes int
	Logger       *slog.Logger
}

// Server takes requests from gateways. It is an http.Handler, since their connections begin as HTTP: see Pattern.
type Server struct {
	cfg ServerConfig

	mu       sync.Mutex // guards the fields below
	conns    map[*serverConn]struct{}
	draining bool
	working  sync.WaitGroup // one for each connection
}

// Pattern is where an HTTP server lets a Server answer.
const Pattern = upgradePath

// NewServer returns a server without connections.
func NewServer(cfg ServerConfig) *Server {
	cfg.MaxBodyBytes = cmp.Or(cfg.MaxBodyBytes, 16<<20)
	return &Server{cfg: cfg, conns: make(map[*serverConn]struct{})}
}

// ServeHTTP takes over the connection of a gateway, and returns when it has ended.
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
	_ = conn.SetDeadline(time.Time{}) // fails only if the connection has ended
	_, err = fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", upgradeTo)
	if err != nil {
		_ = conn.Close() // it has ended
		return
	}
	s.serve(conn, buffered.Reader)
}

// serverConn is the connection of a gateway.
type serverConn struct {
	server *Server
	out    *out[answerForm]
	forms  []*Request // by number; nobody changes them

	// Goroutines that have answered wait here for the next request.
	idle chan asked

	mu    sync.Mutex // guards calls
	calls map[uint32]*Patience
}

// asked is a request on its way to the handler.
type asked struct {
	*Patience
	request Request
	number  uint32
	content []byte // has the body
}

func (s *Server) serve(conn net.Conn, buffered *bufio.Reader) {
	c := &serverConn{server: s, out: newOut(conn, answerForm.encode), idle: make(chan asked), calls: make(map[uint32]*Patience)}
	s.mu.Lock()
	s.conns[c] = struct{}{}
	s.working.Add(1)
	if s.draining {
		c.out.signal(frameGoodbye, 0)
	}
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var owned sync.WaitGroup
	owned.Go(func() { c.out.write(ctx.Done()) })
	// What came with the upgrade's request is read first.
	early, _ := buffered.Peek(buffered.Buffered()) // cannot fail: these are the buffered bytes
	err := c.read(ctx, io.MultiReader(bytes.NewReader(early), conn), &owned)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		s.cfg.Logger.Info("gateway connection lost", "gateway", conn.RemoteAddr(), "error", err)
	}
	cancel()
	c.mu.Lock()
	for _, patience := range c.calls {
		patience.End(context.Canceled)
	}
	c.mu.Unlock()
	owned.Wait()
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	s.working.Done()
}

// read takes requests until the connection ends.
func (c *serverConn) read(ctx context.Context, conn io.Reader, owned *sync.WaitGroup) error {
	cfg := &c.server.cfg
	in := &in{r: bufio.NewReaderSize(conn, readBufferBytes), parts: make(map[uint32]*part), heard: new(atomic.Uint64)}
	in.admit = func(h *header) bool {
		return int64(h.total) <= int64(cfg.MaxBodyBytes)+maxPieceBytes && cfg.Room.Take(int(h.total), int(h.total))
	}
	defer func() {
		for request := range in.parts {
			cfg.Room.Give(int(in.forget(request)))
		}
	}()
	for {
		h, content, refused, err := in.next()
		if err != nil {
			return err
		}
		switch h.kind {
		case frameForm:
			form := new(weirv1.RequestForm)
			if err := proto.Unmarshal(content, form); err != nil {
				return fmt.Errorf("%w: %w", errCorrupt, err)
			}
			n := int(h.form)
			if n > len(c.forms) || n >= maxForms {
				return fmt.Errorf("%w: form %d after %d", errCorrupt, n, len(c.forms))
			}
			if n == len(c.forms) {
				c.forms = append(c.forms, nil)
			}
			c.forms[n] = decodeRequest(form)
		case frameMessage:
			if refused {
				c.refuse(&h)
				continue
			}
			if int(h.form) >= len(c.forms) || int(h.a) > len(content) {
				return fmt.Errorf("%w: request of form %d", errCorrupt, h.form)
			}
			a := asked{Patience: NewPatience(), request: *c.forms[h.form], number: h.request, content: content}
			if h.time > 0 {
				a.Until(time.Now().Add(time.Duration(h.time) * time.Microsecond))
			}
			a.request.Prediction, a.request.Body = string(content[:h.a]), content[h.a:]
			a.request.Header.JSONBytes = int(h.jsonBytes)
			c.mu.Lock()
			c.calls[h.request] = a.Patience
			c.mu.Unlock()
			select {
			case c.idle <- a:
			default:
				owned.Go(func() { c.answer(ctx, a) })
			}
		case frameCancel:
			cfg.Room.Give(int(in.forget(h.request)))
			c.mu.Lock()
			if patience := c.calls[h.request]; patience != nil {
				patience.End(context.Canceled)
			}
			c.mu.Unlock()
		case framePing:
			c.out.signal(framePong, 0)
		}
	}
}

// answer lets the handler answer a request, and others that come afterwards, until ctx ends.
func (c *serverConn) answer(ctx context.Context, a asked) {
	request := new(Request)
	for {
		*request = a.request
		answer := c.server.cfg.Handler.Answer(a.Patience, request)
		c.server.cfg.Room.Give(len(a.content))
		c.mu.Lock()
		delete(c.calls, a.number)
		c.mu.Unlock()
		if a.Err() == nil {
			c.send(a.number, answer)
			Return(a.content)
		} else { // Nobody waits for it, but somebody may still look at the request.
			request = new(Request)
		}
		select {
		case a = <-c.idle:
		case <-ctx.Done():
			return
		}
	}
}

func (c *serverConn) send(number uint32, a *Answer) {
	c.out.message(formOfAnswer(a), header{
		request: number, jsonBytes: int32(a.Header.JSONBytes), a: a.Working, b: a.Waiting, time: micros(a.Took),
	}, "", a.Body)
}

// refuse answers a request that there is no room for.
func (c *serverConn) refuse(h *header) {
	if int64(h.total) > int64(c.server.cfg.MaxBodyBytes)+maxPieceBytes {
		c.send(h.request, protocol.Refuse(http.StatusRequestEntityTooLarge, "the request is larger than %d bytes; send fewer records per request", c.server.cfg.MaxBodyBytes).Answer())
		return
	}
	a := protocol.Refuse(http.StatusTooManyRequests, "the memory limit for in-flight requests was reached; retry, or add replicas").Answer()
	a.Untouched, a.RetryAfter = true, 1
	c.send(h.request, a)
}

// Shutdown tells all gateways to ask others, and returns when everything that is under way has been answered, or ctx ends. Further
// connections are told the same.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.draining = true
	for c := range s.conns {
		c.out.signal(frameGoodbye, 0)
	}
	s.mu.Unlock()
	done := make(chan struct{})
	go func() { // ends with the connections, which gateways close when they have their answers
		s.working.Wait()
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
