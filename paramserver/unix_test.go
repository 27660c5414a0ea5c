package paramserver_test

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// One worker uses shared memory and the other TCP. The first one's connections break after every step.
func TestUnixAndTCPWorkersAgree(t *testing.T) {
	var listeners []net.Listener
	for range 2 {
		listener, err := transport.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, listener)
	}
	s := start(t, spec(t, numUnits), nil, 2, 6, listeners...)
	defer s.stop(t)
	s.assign(s.assignment)

	var mu sync.Mutex // guards unix, because reconnects run on other goroutines
	var unix []net.Conn
	s.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := transport.Dial(ctx, address)
		if _, ok := conn.(*net.UnixConn); err == nil && !ok {
			t.Errorf("%s is on this machine, but the connection is a %T", address, conn)
		}
		mu.Lock()
		defer mu.Unlock()
		unix = append(unix, conn)
		return conn, err
	}
	first := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer first.disconnect()
	s.dial = dialTCP
	second := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer second.disconnect()

	a, b, before := make([]float32, numParameters), make([]float32, numParameters), make([]float32, numParameters)
	if _, err := first.Pull(0, before); err != nil {
		t.Fatal(err)
	}
	for step := range uint64(5) {
		done := make(chan error, 1)
		go func() {
			_, err := second.Step(step, gradient(1, 2, 1), false, b)
			done <- err
		}()
		if _, err := first.Step(step, gradient(0, 1, 3), false, a); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(a, b) {
			t.Fatalf("version %d differs between the workers", step+1)
		}
		for i := range before {
			before[i] -= float32(0.1 * 2)
			if before[i] != a[i] { // mean gradient 2, rate 0.1
				t.Fatalf("version %d: parameter %d is %v, want %v", step+1, i, a[i], before[i])
			}
		}
		for _, conn := range unix[len(unix)-2:] {
			conn.Close()
		}
	}
	if len(unix) != 2*5 {
		t.Errorf("%d connections, want 2 for each step", len(unix))
	}
}

// The test closes connections with the challenge partly unread, like a worker that is killed while it connects.
func TestServerSurvivesAbortedHandshakes(t *testing.T) {
	listener, err := transport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, spec(t, numUnits), nil, 1, 3, listener)
	defer s.stop(t)
	s.assign(s.assignment)
	s.dial = func(ctx context.Context, address string) (net.Conn, error) { return transport.Dial(ctx, address) }
	for range 3 {
		for _, dial := range []func(context.Context, string) (net.Conn, error){s.dial, dialTCP} {
			conn, err := dial(t.Context(), listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			if _, ok := conn.(*net.TCPConn); ok { // Over TCP the worker sends first.
				if _, err := conn.Write([]byte("W")); err != nil {
					t.Fatal(err)
				}
			} else if _, err := conn.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			if err := conn.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer client.disconnect()
	if _, err := client.Step(0, gradient(0, 1, 1), false, make([]float32, numParameters)); err != nil {
		t.Error(err)
	}
}

// The servers access the worker's gradient and parameters directly, and the worker overwrites them as early as allowed.
// When its connection breaks, the worker must continue with new memory at the same addresses (W3).
func TestVectorsAreUsedInPlace(t *testing.T) {
	listener, err := transport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, spec(t, numUnits), nil, 2, 3, listener)
	defer s.stop(t)
	s.assign(s.assignment)
	var conn net.Conn
	s.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err = transport.Dial(ctx, address)
		return conn, err
	}
	const steps, breakAt = 6, 3
	first := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer first.disconnect()
	vectors := first.Vectors(numParameters, numParameters) // parameters and gradient
	if _, err := first.Pull(0, vectors[0]); err != nil {
		t.Fatal(err)
	}
	want := slices.Clone(vectors[0])

	s.dial = dialTCP
	second := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer second.disconnect()
	result := make(chan error, 1)
	go func() {
		var err error
		parameters := make([]float32, numParameters)
		for step := range uint64(steps) {
			_, stepErr := second.Step(step, gradient(1, 2, 1), false, parameters)
			err = errors.Join(err, stepErr)
		}
		result <- err
	}()
	s.dial = func(ctx context.Context, address string) (net.Conn, error) { return transport.Dial(ctx, address) }
	for step := uint64(0); step < steps; step++ {
		for i := range vectors[1] {
			vectors[1][i] = float32(step)
		}
		c := []paramserver.Contribution{{Subtree: shard.Subtree{Lo: 0, Hi: 1}, Records: 1, Gradient: vectors[1]}}
		if step == breakAt {
			conn.Close()
		}
		if _, err := first.Step(step, c, false, vectors[0]); err != nil {
			t.Fatal(err)
		}
		for i := range want {
			want[i] -= 0.1 * ((float32(step) + 1) / 2)
			if math.Abs(float64(want[i]-vectors[0][i])) > 1e-5 {
				t.Fatalf("version %d: parameter %d is %v, want %v", step+1, i, vectors[0][i], want[i])
			}
		}
	}
	if err := <-result; err != nil {
		t.Error(err)
	}
	if first.Moves() != 1 {
		t.Errorf("the memory moved %d times, want once, when the connection broke", first.Moves())
	}
}

// The server listens on all interfaces, which enables TLS.
func TestRemoteWorkersUseTLS(t *testing.T) {
	listener, err := transport.Listen("0.0.0.0:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, err := net.SplitHostPort(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, spec(t, numUnits), nil, 1, 3, listener)
	defer s.stop(t)
	member := s.assignment.GetServers()[0]
	member.Address, member.Certificate = net.JoinHostPort("127.0.0.1", port), listener.Certificate()
	s.assign(s.assignment)
	s.dial = dialTCP
	client := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer client.disconnect()
	if _, err := client.Step(0, gradient(0, 1, 1), false, make([]float32, numParameters)); err != nil {
		t.Error(err)
	}

	forged := proto.CloneOf(s.assignment)
	forged.Servers[0].Certificate[0]++
	reported := make(chan string, 1)
	mismatched := s.connect(t, forged, numParameters, func(_, reason string) {
		select {
		case reported <- reason:
		default:
		}
	})
	defer mismatched.disconnect()
	ended := make(chan error, 1)
	go func() {
		_, err := mismatched.Newest()
		ended <- err
	}()
	if reason := <-reported; !strings.Contains(reason, "certificate does not match") {
		t.Errorf("wrong reason for a mismatched certificate: %s", reason)
	}
	mismatched.cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("a server with another certificate was trusted: %v", err)
	}
}

// trainRows trains a table with 16 factors with two workers, the first of which connects with dial, and returns the
// final rows. The workers pull different rows in each step, and sometimes push other rows than they pulled.
func trainRows(t *testing.T, dial func(ctx context.Context, address string) (net.Conn, error)) []float32 {
	const dimension, numRows, steps = 17, 200, 12
	config, err := json.Marshal(map[string]any{
		"data":      map[string]any{"schema": model.Schema{Categories: []string{"city"}, Classes: []string{"a", "b"}}},
		"model":     model.Spec{Factors: dimension - 1},
		"optimizer": map[string]any{"name": "adagrad", "rate": 0.1},
	})
	if err != nil {
		t.Fatal(err)
	}
	listener, err := transport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, &weirv1.TaskSpec{Config: string(config), Seed: 1}, nil, 2, 3, listener)
	defer s.stop(t)
	s.assign(s.assignment)
	s.dimensions = []int{dimension}

	keys := make([]uint64, numRows)
	for i := range keys {
		keys[i] = uint64(i) << 56
	}
	// rows returns the keys that a worker reads in a step.
	rows := func(replica int, step uint64) (nonempty []uint64) {
		for i, key := range keys {
			if (i+replica)%int(step%3+1) == 0 {
				nonempty = append(nonempty, key)
			}
		}
		return nonempty
	}
	var last [2][]float32
	var running sync.WaitGroup
	for replica := range 2 {
		s.dial = dial
		if replica == 1 {
			s.dial = dialTCP
		}
		client := s.connect(t, s.assignment, 1, failOnSuspicion(t))
		defer client.disconnect()
		running.Go(func() {
			parameters := make([]float32, 1)
			reuseKeys := paramserver.Rows{Keys: rows(replica, 0), Values: make([]float32, numRows*dimension)}
			if _, err := client.Pull(0, parameters, reuseKeys); err != nil {
				t.Error(err)
			}
			for step := range uint64(steps) {
				var g shard.RowGradients
				if step%4 == 3 {
					reuseKeys.Keys = reuseKeys.Keys[1:]
				}
				g.Resize(len(reuseKeys.Keys), dimension)
				copy(g.Keys, reuseKeys.Keys)
				for i := range g.Counts {
					g.Counts[i] = 1
				}
				for i := range g.Values {
					g.Values[i] = float32(replica+1)*reuseKeys.Values[i] + float32(i%7)
				}
				c := gradient(replica, replica+1, 1)
				c[0].Gradient, c[0].Tables = c[0].Gradient[:1], []shard.RowGradients{g}
				reuseKeys.Keys = rows(replica, step+1)
				if step == steps-1 {
					reuseKeys.Keys = keys
				}
				if _, err := client.Step(step, c, false, parameters, reuseKeys); err != nil {
					t.Error(err)
				}
			}
			last[replica] = reuseKeys.Values
		})
	}
	running.Wait()
	if !slices.Equal(last[0], last[1]) {
		t.Error("the workers read different rows of the last version")
	}
	return last[0]
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

func TestSharedMemoryAndTCPRowsAgree(t *testing.T) {
	if unix, tcp := trainRows(t, transport.Dial), trainRows(t, dialTCP); !slices.Equal(unix, tcp) {
		t.Error("rows differ with and without shared memory")
	}
}
