package mux_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type handler func(ctx context.Context, r *protocol.Request) *protocol.Answer

func (h handler) Answer(ctx context.Context, r *protocol.Request) *protocol.Answer { return h(ctx, r) }

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// connect starts a server and returns it with a client.
func connect(t *testing.T, cfg mux.ServerConfig) (*mux.Client, *mux.Server) {
	t.Helper()
	cfg.Logger = slog.New(slog.DiscardHandler)
	if cfg.Limiter == nil {
		cfg.Limiter = mux.NewMemoryLimiter(1 << 30)
	}
	server := mux.NewServer(cfg)
	routes := http.NewServeMux()
	routes.Handle(mux.Pattern, server)
	httpServer := httptest.NewServer(routes)
	client := mux.NewClient(mux.ClientConfig{Address: httpServer.Listener.Addr().String(), Dial: dialTCP})
	t.Cleanup(func() {
		client.Close()
		if err := server.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		httpServer.Close()
	})
	return client, server
}

func echo(_ context.Context, r *protocol.Request) *protocol.Answer {
	return &protocol.Answer{
		Code: 200, Header: protocol.Header{ContentType: r.Header.ContentType, JSONBytes: r.Header.JSONBytes}, Body: bytes.Clone(r.Body),
		Working: uint32(len(r.Deployment)), Waiting: uint32(r.Version.GetVersion()),
	}
}

func TestAllFieldsRoundTrip(t *testing.T) {
	var got *protocol.Request
	client, _ := connect(t, mux.ServerConfig{Handler: handler(func(_ context.Context, r *protocol.Request) *protocol.Answer {
		copied := *r // The server reuses the request and its body.
		got, copied.Body = &copied, bytes.Clone(r.Body)
		return &protocol.Answer{
			Code: 429, Header: protocol.Header{ContentType: "a/b", ContentEncoding: "gzip", JSONBytes: 3}, Body: []byte("answer"),
			Untouched: true, RetryAfter: 2, Working: 5, Waiting: 7, Allow: "GET", Took: 8 * time.Millisecond,
		}
	})})
	version := &weirv1.ServedVersion{Model: "digits", Version: 3, Prefix: "models/digits/3", Digest: "abc"}
	want := protocol.Request{
		Deployment: "digits", Named: "champion", Version: version, Protocol: protocol.GRPC, Method: "POST", Path: "ModelInfer",
		Header: protocol.Header{ContentType: "x/y", ContentEncoding: "deflate", AcceptEncoding: "gzip", JSONBytes: -1},
		Body:   []byte("question"), Prediction: "token", Keep: true, Shadow: true,
	}
	for range 2 { // The second request reuses the first one's template.
		a, err := client.Answer(t.Context(), &want)
		if err != nil {
			t.Fatal(err)
		}
		if !proto.Equal(got.Version, version) {
			t.Errorf("version %v, want %v", got.Version, version)
		}
		got.Version = version
		if fmt.Sprint(*got) != fmt.Sprint(want) {
			t.Errorf("got  %+v\nwant %+v", *got, want)
		}
		want := protocol.Answer{
			Code: 429, Header: protocol.Header{ContentType: "a/b", ContentEncoding: "gzip", JSONBytes: 3}, Body: []byte("answer"),
			Untouched: true, RetryAfter: 2, Working: 5, Waiting: 7, Allow: "GET", Took: 8 * time.Millisecond,
		}
		if fmt.Sprint(*a) != fmt.Sprint(want) {
			t.Errorf("got  %+v\nwant %+v", *a, want)
		}
	}
}

// Each response must match its request, with bodies of many sizes and more templates than the table holds.
func TestResponsesMatchConcurrentRequests(t *testing.T) {
	client, _ := connect(t, mux.ServerConfig{Handler: handler(echo)})
	var all sync.WaitGroup
	for i := range 32 {
		all.Go(func() {
			for j := range 60 {
				name := strings.Repeat("n", 1+i*60+j)
				body := bytes.Repeat([]byte{byte(i), byte(j)}, (j%7)*(j%7)*(i%5)*700)
				a, err := client.Answer(t.Context(), &protocol.Request{Deployment: name, Header: protocol.Header{JSONBytes: j}, Body: body})
				if err != nil || !bytes.Equal(a.Body, body) || a.Header.JSONBytes != j || int(a.Working) != len(name) {
					t.Errorf("%d.%d: %v, %d bytes, want %d", i, j, err, len(a.Body), len(body))
					return
				}
			}
		})
	}
	all.Wait()
}

// Small requests overtake a large one that is in transit.
func TestSmallRequestsDoNotWaitForLargeOnes(t *testing.T) {
	client, _ := connect(t, mux.ServerConfig{Handler: handler(echo), MaxBodyBytes: 64 << 20})
	large := make([]byte, 64<<20)
	done := make(chan error, 1)
	go func() {
		_, err := client.Answer(t.Context(), &protocol.Request{Body: large})
		done <- err
	}()
	for n := 0; ; n++ {
		if _, err := client.Answer(t.Context(), &protocol.Request{Body: []byte("small")}); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-done:
			if err != nil || n < 3 {
				t.Errorf("%d small requests completed during a large one: %v", n, err)
			}
			return
		default:
		}
	}
}

func TestDeadlinesAndCancellationPropagate(t *testing.T) {
	done := make(chan error, 1)
	started := make(chan struct{}, 1)
	client, _ := connect(t, mux.ServerConfig{Handler: handler(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		started <- struct{}{}
		if _, ok := ctx.Deadline(); ok != (r.Path == "deadline") {
			t.Errorf("%s: has a deadline: %v", r.Path, ok)
		}
		<-ctx.Done()
		done <- ctx.Err()
		return protocol.Errorf(504, "too late").Response()
	})})
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := client.Answer(ctx, &protocol.Request{Path: "deadline"}); !errors.Is(err, context.DeadlineExceeded) && err != nil {
		t.Error(err)
	}
	select {
	case <-started:
		<-done
	default: // The request expired before it was handled.
	}
	ctx, cancel = context.WithCancel(t.Context())
	go func() {
		<-started
		cancel()
	}()
	if _, err := client.Answer(ctx, &protocol.Request{Path: "cancel"}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestMemoryLimitRejectsImmediately(t *testing.T) {
	open := make(chan struct{})
	started := make(chan struct{})
	client, _ := connect(t, mux.ServerConfig{
		Limiter: mux.NewMemoryLimiter(1 << 20), MaxBodyBytes: 2 << 20,
		Handler: handler(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
			if len(r.Body) > mux.SmallBytes {
				started <- struct{}{}
				<-open
			}
			return echo(ctx, r)
		}),
	})
	first := make(chan error, 1)
	go func() {
		_, err := client.Answer(t.Context(), &protocol.Request{Body: make([]byte, 800<<10)})
		first <- err
	}()
	<-started
	for size, want := range map[int]int{800 << 10: 429, 3 << 20: 413, 10 << 10: 200} {
		a, err := client.Answer(t.Context(), &protocol.Request{Body: make([]byte, size)})
		if err != nil || a.Code != want || a.Untouched != (want == 429) {
			t.Errorf("%d bytes: %v, %+v", size, err, a)
		}
	}
	close(open)
	if err := <-first; err != nil {
		t.Error(err)
	}
	go func() { <-started }()
	if a, err := client.Answer(t.Context(), &protocol.Request{Body: make([]byte, 800<<10)}); err != nil || a.Code != 200 {
		t.Errorf("after the memory was released: %v", err)
	}
}

// In-flight requests fail with ErrBroken when the connection breaks, and the next request reconnects.
func TestBrokenConnectionFailsCallsAndReconnects(t *testing.T) {
	var conns []net.Conn
	server := mux.NewServer(mux.ServerConfig{Limiter: mux.NewMemoryLimiter(1 << 20), Logger: slog.New(slog.DiscardHandler), Handler: handler(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		if r.Path == "die" {
			conns[0].Close()
			<-ctx.Done()
		}
		return echo(ctx, r)
	})})
	routes := http.NewServeMux()
	routes.Handle(mux.Pattern, server)
	httpServer := httptest.NewServer(routes)
	defer httpServer.Close()
	client := mux.NewClient(mux.ClientConfig{Address: httpServer.Listener.Addr().String(), Dial: func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dialTCP(ctx, address)
		conns = append(conns, conn)
		return conn, err
	}})
	defer client.Close()
	if _, err := client.Answer(t.Context(), &protocol.Request{Path: "die"}); !errors.Is(err, mux.ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	if _, err := client.Answer(t.Context(), &protocol.Request{}); err != nil || len(conns) != 2 {
		t.Errorf("after reconnecting: %v, %d connections", err, len(conns))
	}
}

// Shutdown completes the requests in flight.
func TestShutdownCompletesInFlightRequests(t *testing.T) {
	started, open := make(chan struct{}), make(chan struct{})
	client, server := connect(t, mux.ServerConfig{Handler: handler(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		started <- struct{}{}
		<-open
		return echo(ctx, r)
	})})
	done := make(chan error, 1)
	go func() {
		_, err := client.Answer(t.Context(), &protocol.Request{})
		done <- err
	}()
	<-started
	ended := make(chan error, 1)
	go func() { ended <- server.Shutdown(t.Context()) }()
	close(open)
	if err := errors.Join(<-done, <-ended); err != nil {
		t.Error(err)
	}
}

// frozenConn simulates a hung process: once frozen is set, reads block.
type frozenConn struct {
	net.Conn
	frozen atomic.Bool
	closed chan struct{}
	once   sync.Once
}

func (f *frozenConn) Read(b []byte) (int, error) {
	n, err := f.Conn.Read(b)
	if f.frozen.Load() {
		<-f.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (f *frozenConn) Close() error {
	f.once.Do(func() { close(f.closed) })
	return f.Conn.Close()
}

// The client waits for a slow process, but disconnects from a hung one.
func TestKeepaliveDetectsHungProcess(t *testing.T) {
	compute := make(chan struct{})
	server := mux.NewServer(mux.ServerConfig{Limiter: mux.NewMemoryLimiter(1 << 20), Logger: slog.New(slog.DiscardHandler), Handler: handler(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		if r.Path == "compute" {
			<-compute
		}
		return echo(ctx, r)
	})})
	routes := http.NewServeMux()
	routes.Handle(mux.Pattern, server)
	httpServer := httptest.NewServer(routes)
	defer httpServer.Close()
	var conn *frozenConn
	client := mux.NewClient(mux.ClientConfig{Address: httpServer.Listener.Addr().String(), Dial: func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dialTCP(ctx, address)
		conn = &frozenConn{Conn: c, closed: make(chan struct{})}
		return conn, err
	}})
	defer client.Close()
	done := make(chan error, 1)
	go func() {
		_, err := client.Answer(t.Context(), &protocol.Request{Path: "compute"})
		done <- err
	}()
	select {
	case err := <-done:
		t.Fatalf("slow request returned early: %v", err)
	case <-time.After(3 * time.Second): // longer than the keepalive timeout
	}
	close(compute)
	if err := <-done; err != nil {
		t.Fatalf("slow request: %v", err)
	}
	conn.frozen.Store(true)
	if _, err := client.Answer(t.Context(), &protocol.Request{}); !errors.Is(err, mux.ErrBroken) {
		t.Errorf("hung process: got %v, want ErrBroken", err)
	}
}
