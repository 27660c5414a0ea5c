package paramserver_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/transport"
)

// proxies forwards only HTTP/2 to each dialed address.
type proxies struct {
	mu        sync.Mutex // guards the fields below
	addresses map[string]string
	conns     []net.Conn // the workers' connections, in dial order
}

func (p *proxies) dial(t *testing.T) func(ctx context.Context, address string) (net.Conn, error) {
	p.addresses = make(map[string]string)
	return func(ctx context.Context, address string) (net.Conn, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.addresses[address] == "" {
			p.addresses[address] = startProxy(t, address)
		}
		conn, err := dialTCP(ctx, p.addresses[address])
		p.conns = append(p.conns, conn)
		return conn, err
	}
}

// startProxy returns the address of a reverse proxy that speaks HTTP/2 without TLS on both sides.
func startProxy(t *testing.T, target string) string {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &protocols}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: target})
	proxy.Transport, proxy.ErrorLog = transport, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: proxy, Protocols: &protocols}
	result := make(chan error, 1)
	go func() { result <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Close()
		if err := <-result; !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("the proxy ended with %v", err)
		}
		transport.CloseIdleConnections()
	})
	return listener.Addr().String()
}

func TestTrainingThroughProxyForHTTP2(t *testing.T) {
	var p proxies
	if proxied, direct := trainRows(t, p.dial(t)), trainRows(t, dialTCP); !slices.Equal(proxied, direct) {
		t.Error("rows differ with and without a proxy")
	}
}

// The connection to the proxy breaks while one worker waits for another.
func TestBrokenStreamIsResumed(t *testing.T) {
	listener, err := transport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, spec(t, numUnits), nil, 2, 3, listener)
	defer s.stop(t)
	s.assign(s.assignment)
	var log bytes.Buffer
	s.fallbacks = transport.NewFallbacks(slog.New(slog.NewTextHandler(&log, nil)))
	var p proxies
	s.dial = p.dial(t)
	first := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer first.disconnect()
	s.dial = dialTCP
	second := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer second.disconnect()

	a, b := make([]float32, numParameters), make([]float32, numParameters)
	for step := range uint64(4) {
		if _, err := first.Pull(step, a); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := first.Step(step, gradient(0, 1, 3), false, a)
			done <- err
		}()
		for missing := []uint32{0}; slices.Contains(missing, 0); { // until the gradient has arrived
			if missing, err = second.Missing(step); err != nil {
				t.Fatal(err)
			}
		}
		p.mu.Lock()
		for _, conn := range p.conns {
			conn.Close()
		}
		p.mu.Unlock()
		if _, err := second.Step(step, gradient(1, 2, 1), false, b); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil || !slices.Equal(a, b) {
			t.Fatalf("version %d differs between the workers, or %v", step+1, err)
		}
	}
	// Raw frames are tried twice and gRPC once; later connections use only gRPC.
	if len(p.conns) != 3+4 {
		t.Errorf("%d connections, want 3 and 4 more", len(p.conns))
	}
	if n := strings.Count(log.String(), "level=WARN"); n != 1 {
		t.Errorf("%d warnings, want 1:\n%s", n, log.String())
	}
}

// startFirewall forwards a TLS connection only if it offers HTTP/2 through ALPN, like an inspecting firewall.
func startFirewall(t *testing.T, target string) (address string, refused *atomic.Int32) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	refused = new(atomic.Int32)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer client.Close()
				seen, protocols := readClientHello(client)
				if !slices.Contains(protocols, "h2") {
					refused.Add(1)
					return
				}
				server, err := net.Dial("tcp", target)
				if err != nil {
					return
				}
				running.Go(func() {
					defer client.Close()
					io.Copy(client, server)
				})
				defer server.Close()
				io.Copy(server, io.MultiReader(bytes.NewReader(seen), client))
			})
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return listener.Addr().String(), refused
}

// readClientHello returns the bytes that it consumed and the ALPN protocols that the client offers.
func readClientHello(conn net.Conn) (seen []byte, protocols []string) {
	var copied bytes.Buffer
	// The handshake is aborted without a response.
	_ = tls.Server(readOnly{conn, io.TeeReader(conn, &copied)}, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			protocols = hello.SupportedProtos
			return nil, errors.New("seen")
		},
	}).Handshake()
	return copied.Bytes(), protocols
}

type readOnly struct {
	net.Conn
	io.Reader
}

func (r readOnly) Read(b []byte) (int, error) { return r.Reader.Read(b) }

func (r readOnly) Write(b []byte) (int, error) { return len(b), nil }

func TestFallbackThroughHTTP2OnlyFirewall(t *testing.T) {
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener, err := transport.Encrypt(plain)
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, spec(t, numUnits), nil, 1, 3, listener)
	defer s.stop(t)
	address, refused := startFirewall(t, listener.Addr().String())
	member := s.assignment.GetServers()[0]
	member.Address, member.Certificate = address, listener.Certificate()
	s.assign(s.assignment)
	s.dial = dialTCP
	client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer client.disconnect()
	for step := range uint64(3) {
		if _, err := client.Step(step, gradient(0, 1, 1), false, make([]float32, numParameters)); err != nil {
			t.Error(err)
		}
	}
	if n := refused.Load(); n != 2 {
		t.Errorf("frames were tried %d times, want 2", n)
	}
}

// gatedConn drops all traffic except HTTP/2: with an error if failFast is set, and silently otherwise.
type gatedConn struct {
	net.Conn
	failFast bool
	state    *atomic.Int32 // 0 before the first write, 1 if that was HTTP/2, 2 otherwise
}

func (c gatedConn) Write(b []byte) (int, error) {
	if c.state.Load() == 0 {
		c.state.Store(2)
		if bytes.HasPrefix(b, []byte("PRI ")) {
			c.state.Store(1)
		}
	}
	switch {
	case c.state.Load() == 1:
		return c.Conn.Write(b)
	case c.failFast:
		return 0, errors.Join(net.ErrClosed, c.Close())
	}
	return len(b), nil
}

// onlyHTTP2 wraps dial with gatedConn.
func onlyHTTP2(dial func(context.Context, string) (net.Conn, error), failFast bool) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return gatedConn{conn, failFast, new(atomic.Int32)}, nil
	}
}

// One worker waits for another on a network that silently drops raw frames. Both ends of the stream send keepalives the
// whole time.
func TestIdleStreamStaysAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 2, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		s.fallbacks = transport.NewFallbacks(slog.New(slog.DiscardHandler))
		open := s.dial
		s.dial = onlyHTTP2(open, false)
		start := time.Now()
		first := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer first.disconnect()
		if _, err := first.Newest(); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(start); elapsed > 15*time.Second {
			t.Errorf("two servers were reached after %v", elapsed)
		}
		s.dial = open
		second := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer second.disconnect()
		stepErr := make(chan error, 1)
		time.AfterFunc(3*time.Hour, func() {
			_, err := second.Step(0, gradient(1, 2, 1), false, make([]float32, numParameters))
			stepErr <- err
		})
		if _, err := first.Step(0, gradient(0, 1, 1), false, make([]float32, numParameters)); err != nil {
			t.Error(err)
		}
		if err := <-stepErr; err != nil {
			t.Error(err)
		}
	})
}

// The first connection to a healthy server breaks.
func TestOneBrokenConnectionDoesNotTriggerFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(t, 1, nil)
		defer s.stop(t)
		s.assign(s.assignment)
		var log bytes.Buffer
		s.fallbacks = transport.NewFallbacks(slog.New(slog.NewTextHandler(&log, nil)))
		open, dials := s.dial, 0
		s.dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := open(ctx, address)
			dials++
			if dials == 1 && err == nil {
				err = conn.Close()
			}
			return conn, err
		}
		client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
		defer client.disconnect()
		if _, err := client.Newest(); err != nil {
			t.Error(err)
		}
		if log.Len() > 0 {
			t.Errorf("logged %s", log.String())
		}
	})
}
