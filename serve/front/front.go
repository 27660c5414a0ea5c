// Package front accepts HTTP and gRPC requests on one port, passes them to a mux.Handler, and writes the responses. It
// does not parse request bodies. Gateways and serving processes both use it.
//
// The handler is called only after the whole body has arrived, so slow clients do not tie it up. Its context is
// canceled when the client disconnects. Start with New.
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

	"github.com/weir-ml/weir/inference/protocol"
	transport "github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/tracing"
)

// Config configures a Server. A zero limit selects the default.
type Config struct {
	Handler mux.Handler
	// Shed is asked before the body of a large HTTP prediction request is read. It returns a 429 response if the
	// handler would reject a request of that size as overloaded, and otherwise nil. It must not block, and may be nil.
	Shed   func(r *protocol.Request, size int64) *protocol.Answer
	Logger *slog.Logger
	// Tracer records a span for each sampled prediction request. It may be nil.
	Tracer *tracing.Tracer
	// Frames also accepts multiplexed connections from gateways. See package mux.
	Frames bool
	// Limiter bounds the total size of in-flight requests. Default 1 GiB.
	Limiter *mux.MemoryLimiter
	// MaxBodyBytes bounds one request, before and after decompression. Default 16 MiB.
	MaxBodyBytes int64
	// Rules returns the authentication policy. A nil function or result admits every client.
	Rules func() *auth.Rules
	// TLS returns the configuration for TLS clients. A nil function or result disables TLS.
	TLS func() *tls.Config
	// Leaving reports whether Shutdown will be called soon. Clients are then asked to reconnect. It may be nil.
	Leaving func() bool
	// ReadTimeout bounds reading a request, and ResponseTimeout the time from then until the response. Defaults 10 s
	// and 30 s.
	ReadTimeout, ResponseTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, 16<<20)
	c.ReadTimeout = cmp.Or(c.ReadTimeout, 10*time.Second)
	c.ResponseTimeout = cmp.Or(c.ResponseTimeout, 30*time.Second)
	if c.Limiter == nil {
		c.Limiter = mux.NewMemoryLimiter(1 << 30)
	}
	if c.Rules == nil {
		c.Rules = func() *auth.Rules { return nil }
	}
	if c.TLS == nil {
		c.TLS = func() *tls.Config { return nil }
	}
	if c.Leaving == nil {
		c.Leaving = func() bool { return false }
	}
	return c
}

// Server accepts requests on one or more listeners.
type Server struct {
	cfg       Config
	muxServer *mux.Server // nil unless cfg.Frames is set
	draining  atomic.Bool
	warnings  rateLimit // limits the warnings about failed requests

	// Simple HTTP/1.1 requests take the fast path, whose timeouts the watchdog enforces.
	watchdog watchdog
	active   sync.WaitGroup // counts fast-path connections and listeners

	// All other requests fall back to net/http.
	http     *http.Server
	fallback *handoffListener
	conns    connTracker

	background sync.WaitGroup

	mu        sync.Mutex // guards the fields below, which do not change once draining starts
	listeners []net.Listener
	stop      context.CancelFunc // stops the watchdog; nil before the first Serve
}

// idleTimeout is how long an unused connection is kept open.
const idleTimeout = 2 * time.Minute

// New returns a server that does not listen yet.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg.withDefaults(), fallback: newHandoffListener(), watchdog: newWatchdog()}
	if cfg.Frames {
		s.muxServer = mux.NewServer(mux.ServerConfig{
			Handler: s.cfg.Handler, Limiter: s.cfg.Limiter, MaxBodyBytes: int(s.cfg.MaxBodyBytes), Logger: s.cfg.Logger,
		})
	}
	var protocols http.Protocols // gRPC needs HTTP/2, here without TLS.
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	s.http = &http.Server{
		Handler:   http.HandlerFunc(s.serve),
		Protocols: &protocols,
		ConnState: s.conns.setState,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, callerKey{}, conn.(*handoffConn).caller)
		},
		ReadTimeout:    s.cfg.ReadTimeout,
		WriteTimeout:   s.cfg.ReadTimeout + s.cfg.ResponseTimeout + s.cfg.ReadTimeout, // counts from the end of the request's header
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: 64 << 10,
		ErrorLog:       slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelWarn),
	}
	return s
}

// Serve accepts connections until Shutdown, and then returns nil. It closes the listener. It may be called for several
// listeners.
func (s *Server) Serve(listener net.Listener) error {
	all := []net.Listener{listener}
	if tcp, ok := listener.Addr().(*net.TCPAddr); ok && s.muxServer != nil {
		if local := transport.ListenUnix(tcp.String()); local != nil { // Gateways on this machine use the faster Unix socket.
			all = append(all, local)
		}
	}
	s.mu.Lock()
	s.listeners = append(s.listeners, all...)
	if s.draining.Load() {
		defer s.mu.Unlock()
		s.closeListeners()
		return nil // Shutdown may already be waiting on s.active, so it must not be incremented.
	}
	if s.stop == nil {
		s.start()
	}
	s.active.Add(1)
	s.mu.Unlock()
	defer s.active.Done()
	for _, l := range all[1:] {
		s.active.Go(func() { _ = s.accept(l) }) // If this fails, gateways fall back to TCP.
	}
	err := s.accept(listener)
	if !s.draining.Load() {
		return err
	}
	return nil
}

// start starts the goroutines that all listeners share. The caller holds mu, so this cannot happen after Shutdown.
func (s *Server) start() {
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	s.background.Go(func() { s.watchdog.run(ctx, s) })
	s.background.Go(func() { _ = s.http.Serve(s.fallback) }) // It returns on Shutdown.
}

// closeListeners stops accepting connections. The caller holds mu.
func (s *Server) closeListeners() {
	for _, l := range s.listeners {
		_ = l.Close() // It may be closed already.
	}
	s.listeners = nil
}

// isClosing reports whether a response must ask its client to reconnect.
func (s *Server) isClosing() bool { return s.draining.Load() || s.cfg.Leaving() }

// serve is the handler of the net/http server.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	switch {
	case isGRPC(r):
		s.serveGRPC(w, r)
	case s.muxServer != nil && r.URL.Path == mux.Pattern:
		if !s.cfg.Rules().IsClusterSecret(auth.Bearer(r.Header.Get("Authorization"))) {
			http.Error(w, "this endpoint is only for the cluster's gateways", http.StatusForbidden)
			return
		}
		s.muxServer.ServeHTTP(w, r)
	default:
		s.serveHTTP(w, r)
	}
}

// Shutdown stops accepting connections, completes in-flight requests and returns when all connections are closed.
// Active clients are asked to reconnect in their next response, and idle connections are closed. If ctx is done first,
// all connections are closed.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.draining.Store(true)
	s.closeListeners()
	s.mu.Unlock()
	var wg sync.WaitGroup
	if s.muxServer != nil {
		wg.Go(func() { _ = s.muxServer.Shutdown(ctx) }) // The only error is ctx's, which is reported below.
	}
	done := make(chan struct{})
	wg.Go(func() { s.active.Wait(); close(done) })
	select {
	case <-done:
	case <-ctx.Done():
		s.watchdog.closeAll()
	}
	s.conns.drain(ctx)
	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close() // The shutdown error is returned instead.
	}
	wg.Wait()
	if s.stop != nil {
		s.stop()
	}
	s.background.Wait()
	return err
}

const (
	// drainIdleTime is how long a connection must be idle before shutdown closes it. Busier clients get "Connection:
	// close" in their next response instead, so no request races with the close (X5).
	drainIdleTime = time.Second
	drainInterval = 20 * time.Millisecond
)

// connTracker tracks the connections of the net/http server. It maps each to the time at which it became idle, or to
// the zero time during a request.
type connTracker struct {
	mu   sync.Mutex // guards open
	open map[net.Conn]time.Time
}

// setState is the http.Server.ConnState hook.
func (c *connTracker) setState(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch state {
	case http.StateNew, http.StateIdle:
		if c.open == nil {
			c.open = make(map[net.Conn]time.Time)
		}
		c.open[conn] = time.Now()
	case http.StateActive:
		c.open[conn] = time.Time{}
	case http.StateHijacked, http.StateClosed:
		delete(c.open, conn)
	}
}

// drain closes connections as they become idle, until none is left or ctx is done.
func (c *connTracker) drain(ctx context.Context) {
	ticks := time.Tick(drainInterval)
	for {
		c.mu.Lock()
		remaining := len(c.open)
		for conn, idle := range c.open {
			if !idle.IsZero() && time.Since(idle) > drainIdleTime {
				_ = conn.Close() // No request is in flight.
			}
		}
		c.mu.Unlock()
		if remaining == 0 || !wait.Tick(ctx, ticks) {
			return
		}
	}
}
