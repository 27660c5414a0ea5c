// Package front accepts HTTP and gRPC requests on one port, passes them to a link.Handler, and writes the responses. It
// does not look into their content. Gateways and serving processes have the same door.
//
// A request reaches the handler when its body is there, so slow clients take no room from others; its context ends when the caller has
// gone. Start with New.
package front

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/internal/serve/auth"
	"github.com/weir-ml/weir/internal/serve/mux"
	transport "github.com/weir-ml/weir/internal/transport"
)

// Config says how requests are taken. Zero limits mean the defaults.
type Config struct {
	Handler mux.Handler
	Logger  *slog.Logger
	// Frames lets gateways come, too: see package link.
	Frames bool
	// Room bounds the bytes of all requests together. Default 1 GiB.
	Room *mux.Room
	// MaxBodyBytes bounds one request, before and after decompression. Default 16 MiB.
	MaxBodyBytes int64
	// Rules say who may come in; nil, or a nil result, lets everybody in.
	Rules func() *auth.Rules
	// TLS returns how to answer callers who encrypt; nil, or a nil result, for not at all.
	TLS func() *tls.Config
	// ReadTimeout bounds reading a request, AnswerTimeout the time from then to its answer. Default 10 s and 30 s.
	ReadTimeout, AnswerTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, 16<<20)
	c.ReadTimeout = cmp.Or(c.ReadTimeout, 10*time.Second)
	c.AnswerTimeout = cmp.Or(c.AnswerTimeout, 30*time.Second)
	if c.Room == nil {
		c.Room = mux.NewRoom(1 << 30)
	}
	if c.Rules == nil {
		c.Rules = func() *auth.Rules { return nil }
	}
	if c.TLS == nil {
		c.TLS = func() *tls.Config { return nil }
	}
	return c
}

// Server takes requests from listeners.
type Server struct {
	cfg      Config
	frames   *mux.Server // nil if gateways do not come
	draining atomic.Bool

	// Plain requests are answered on talks, which watch looks after.
	watch   watch
	talking sync.WaitGroup // for each talk, and for each listener

	// All others are left to package net/http.
	http   *http.Server
	others *passing
	conns  conns

	owned sync.WaitGroup

	mu        sync.Mutex // guards the fields below, which stay as they are once it drains
	listeners []net.Listener
	stop      context.CancelFunc // ends the watch; nil before the first listener
}

// idleTimeout is how long a connection stays that nobody uses.
const idleTimeout = 2 * time.Minute

// New returns a server that does not listen yet.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg.withDefaults(), others: newPassing(), watch: watch{talks: make(map[*talk]*watched)}}
	if cfg.Frames {
		s.frames = mux.NewServer(mux.ServerConfig{
			Handler: s.cfg.Handler, Room: s.cfg.Room, MaxBodyBytes: int(s.cfg.MaxBodyBytes), Logger: s.cfg.Logger,
		})
	}
	var protocols http.Protocols // gRPC is HTTP/2, here without TLS
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	s.http = &http.Server{
		Handler:   http.HandlerFunc(s.serve),
		Protocols: &protocols,
		ConnState: s.conns.note,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, callerKey{}, conn.(*passed).caller)
		},
		ReadTimeout:    s.cfg.ReadTimeout,
		WriteTimeout:   s.cfg.ReadTimeout + s.cfg.AnswerTimeout + s.cfg.ReadTimeout, // counts from the end of the request's header
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: 64 << 10,
		ErrorLog:       slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelWarn),
	}
	return s
}

// Serve takes requests until Shutdown, and then returns nil. It closes the listener, of which there may be several.
func (s *Server) Serve(listener net.Listener) error {
	all := []net.Listener{listener}
	if tcp, ok := listener.Addr().(*net.TCPAddr); ok && s.frames != nil {
		if beside := transport.ListenUnix(tcp.String()); beside != nil { // Gateways on this machine have a shorter way.
			all = append(all, beside)
		}
	}
	s.mu.Lock()
	s.listeners = append(s.listeners, all...)
	if s.draining.Load() {
		defer s.mu.Unlock()
		s.closeListeners()
		return nil // Shutdown may be waiting for those that talk already.
	}
	if s.stop == nil {
		s.begin()
	}
	s.talking.Add(1)
	s.mu.Unlock()
	defer s.talking.Done()
	for _, l := range all[1:] {
		s.talking.Go(func() { _ = s.accept(l) }) // Whoever cannot come here comes by TCP.
	}
	if err := s.accept(listener); !s.draining.Load() {
		return err
	}
	return nil
}

// begin starts what all listeners share, and what Shutdown ends. The caller holds mu, so it never comes after that.
func (s *Server) begin() {
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	s.watch.tick()
	s.owned.Go(func() { s.watch.run(ctx, s) })
	s.owned.Go(func() { _ = s.http.Serve(s.others) }) // It ends with Shutdown.
}

// closeListeners lets nobody connect any more. The caller holds mu.
func (s *Server) closeListeners() {
	for _, l := range s.listeners {
		_ = l.Close() // It may be closed already.
	}
	s.listeners = nil
}

// serve answers what package net/http has read.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	switch {
	case isGRPC(r):
		s.serveGRPC(w, r)
	case s.frames != nil && r.URL.Path == mux.Pattern:
		if !s.cfg.Rules().Belongs(auth.Bearer(r.Header.Get("Authorization"))) {
			http.Error(w, "this endpoint is only for the cluster's gateways", http.StatusForbidden)
			return
		}
		s.frames.ServeHTTP(w, r)
	default:
		s.serveHTTP(w, r)
	}
}

// Shutdown takes no new connections, answers what is under way, and returns when all connections have ended. A client that goes on
// asking is told with its next answer to open another connection; one that is silent is cut off. If ctx ends first, all are.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.draining.Store(true)
	s.closeListeners()
	s.mu.Unlock()
	var owned sync.WaitGroup
	if s.frames != nil {
		owned.Go(func() { _ = s.frames.Shutdown(ctx) }) // The error is that of ctx, which counts below.
	}
	talked := make(chan struct{})
	owned.Go(func() { s.talking.Wait(); close(talked) })
	select {
	case <-talked:
	case <-ctx.Done():
		s.watch.cutOff()
	}
	s.conns.drain(ctx)
	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close() // nothing depends on how the connections end
	}
	owned.Wait()
	if s.stop != nil {
		s.stop()
	}
	s.owned.Wait()
	return err
}
