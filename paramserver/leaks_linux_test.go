package paramserver_test

import (
	"bytes"
	"context"
	"net"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// resources counts what a process can leak despite garbage collection.
type resources struct{ goroutines, files, mappings int }

func countResources(t *testing.T) resources {
	t.Helper()
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	return resources{runtime.NumGoroutine(), len(files), bytes.Count(maps, []byte("memfd:weir"))}
}

func (r resources) atMost(c resources) bool {
	return r.goroutines <= c.goroutines && r.files <= c.files && r.mappings <= c.mappings
}

// breakingConn closes in the middle of a write.
type breakingConn struct {
	net.Conn
	remaining int // bytes
}

func (c *breakingConn) Write(b []byte) (int, error) {
	if len(b) <= c.remaining {
		c.remaining -= len(b)
		return c.Conn.Write(b)
	}
	n, _ := c.Conn.Write(b[:c.remaining])
	c.remaining = 0
	c.Close()
	return n, net.ErrClosed
}

// stalledConn stops reading after some bytes, so that the server's writes block.
type stalledConn struct {
	net.Conn
	remaining int
	once      sync.Once
	done      chan struct{}
}

func (c *stalledConn) Read(b []byte) (int, error) {
	if c.remaining == 0 {
		<-c.done
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(b[:min(len(b), c.remaining)])
	c.remaining -= n
	return n, err
}

func (c *stalledConn) Close() error {
	c.once.Do(func() { close(c.done) })
	return c.Conn.Close()
}

// The test breaks connections at every stage at which a worker may die. Afterward the server must work and must have
// leaked nothing.
func TestBrokenConnectionsLeakNothing(t *testing.T) {
	const units = 100_000 // large enough that no response fits in a socket buffer
	listener, err := transport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, spec(t, units), nil, 1, 3, listener)
	defer s.stop(t)
	s.assign(s.assignment)
	parameters := make([]float32, 7*units+2)
	c := []paramserver.Contribution{{Subtree: shard.Subtree{Lo: 0, Hi: 1}, Records: 1, Gradient: make([]float32, len(parameters))}}
	step := uint64(0)
	// train runs one step with a new client.
	train := func(dial func(ctx context.Context, address string) (net.Conn, error)) {
		t.Helper()
		s.dial = dial
		client := s.connect(t, s.assignment, len(parameters), failOnSuspicion(t))
		defer client.disconnect()
		if _, err := client.Step(step, c, false, parameters); err != nil {
			t.Fatal(err)
		}
		step++
	}
	train(transport.Dial)
	train(dialTCP)
	before := countResources(t)

	var hello bytes.Buffer
	w := transport.NewWriter(&hello)
	w.Frame(&wire.Header{Type: training.FrameHello}, make([]byte, 40))
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{1, 50, hello.Len()} { // with shared memory, and without the secret
		conn, err := transport.Dial(t.Context(), listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		memory, err := shm.New(1 << 20)
		if err != nil {
			t.Fatal(err)
		}
		if err := shm.Send(conn.(*net.UnixConn), hello.Bytes()[:size], memory); err != nil {
			t.Fatal(err)
		}
		conn.Close()
		memory.Close()
	}
	for _, size := range []int{10, 24, 70, 200, 100_000, 2_000_000} { // in the preface, the hello and gradients
		dials := 0
		train(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dialTCP(ctx, address)
			dials++
			if dials == 1 {
				return &breakingConn{Conn: conn, remaining: size}, err
			}
			return conn, err
		})
	}
	s.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dialTCP(ctx, address)
		return &stalledConn{Conn: conn, remaining: 500, done: make(chan struct{})}, err
	}
	stalled := s.connect(t, s.assignment, len(parameters), func(string, string) {})
	time.AfterFunc(50*time.Millisecond, stalled.cancel)
	if _, err := stalled.Pull(step, parameters); err == nil {
		t.Error("Pull succeeded on a stalled connection")
	}
	stalled.disconnect()

	train(transport.Dial)
	for start := time.Now(); ; time.Sleep(time.Millisecond) {
		after := countResources(t)
		if after.atMost(before) {
			break
		}
		if time.Since(start) > 10*time.Second {
			t.Fatalf("leak: got %+v, want at most %+v", after, before)
		}
	}
}
