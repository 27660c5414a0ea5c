package paramserver_test

import (
	"context"
	"log/slog"
	"math"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/codec"
)

// The model of these tests has two partitions, each large enough for the shortcuts of a pull.
const (
	wideUnits      = 20000
	wideParameters = 7*wideUnits + 2
)

// countedConn counts the bytes that cross a connection.
type countedConn struct {
	net.Conn
	*traffic
}

type traffic struct {
	read, written atomic.Int64
	// If isSlow is set, writing a kilobyte takes a millisecond.
	isSlow bool
	// pushedAtRead is what had been written when the first large read returned.
	pushedAtRead atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	if n > 1<<10 {
		c.pushedAtRead.CompareAndSwap(0, c.written.Load())
	}
	return n, err
}

func (c countedConn) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, 1<<10) {
		if _, err := c.Conn.Write(piece); err != nil {
			return 0, err
		}
		c.written.Add(int64(len(piece)))
		if c.isSlow {
			time.Sleep(time.Millisecond)
		}
	}
	return len(b), nil
}

// twoNodes is a worker whose node has the backups of all partitions. Their primary is on another node.
type twoNodes struct {
	*paramserver.Client
	traffic // between the worker and the primary
	log     strings.Builder
}

// startTwoNodes starts the primary and the backup with their specs. If isFrozen is set, the backup ignores the worker.
func startTwoNodes(t *testing.T, cfg paramserver.ClientConfig, specs [2]*weirv1.TaskSpec, readsBackup, isFrozen bool) *twoNodes {
	t.Helper()
	network := memnet.New()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	cfg.TaskID, cfg.NumParameters = "run/train/1/worker/0/1", wideParameters
	var listeners []net.Listener
	for _, address := range []string{"far:0", "near:0"} {
		l, err := network.Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, l)
	}
	s := startEach(t, specs[:], store, 2, 2, listeners)
	t.Cleanup(func() { s.stop(t) })
	s.dial = network.Dial
	a := s.assignment
	a.Servers[0].Node, a.Servers[1].Node = "far", "near"
	a.Servers[0].Indices, a.Servers[1].Indices = []uint32{0, 1}, nil
	a.Workers = []*weirv1.Member{{TaskId: cfg.TaskID, Node: "near", Indices: []uint32{0, 1}}}
	a.Copies = slices.Repeat([]*weirv1.Copies{{Fence: a.Fence, Listed: []uint32{0, 1}}}, 2)
	s.assign(a)

	n := new(twoNodes)
	cfg.Accuse, cfg.Logger = failOnSuspicion(t), slog.New(slog.NewTextHandler(&n.log, nil))
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address == a.Servers[1].Address && isFrozen {
			conn, _ := net.Pipe()
			return conn, nil
		}
		conn, err := network.Dial(ctx, address)
		if err == nil && address == a.Servers[0].Address {
			conn = countedConn{conn, &n.traffic}
		}
		return conn, err
	}
	if readsBackup {
		cfg.DialLocal = cfg.Dial
	}
	if n.Client, err = paramserver.Connect(context.WithoutCancel(t.Context()), cfg, a); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n
}

func TestWorkerReadsFromTheBackupOnItsNode(t *testing.T) {
	const steps = 3
	for name, c := range map[string]struct {
		seed     uint64
		isFrozen bool
		warning  string
	}{
		"healthy": {seed: 1},
		"faulty":  {seed: 2, warning: "level=WARN msg=\"a backup has other parameters than its primary"},
		"frozen":  {seed: 1, isFrozen: true, warning: "pulling them from the primary"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				specs := [2]*weirv1.TaskSpec{spec(t, wideUnits), spec(t, wideUnits)}
				specs[1].Seed = c.seed
				n := startTwoNodes(t, paramserver.ClientConfig{}, specs, true, c.isFrozen)
				values, want := make([]float32, wideParameters), make([]float32, wideParameters)
				if err := n.Read(0, want, 0); err != nil {
					t.Fatal(err)
				}
				n.read.Store(0)
				contributions := gradient(0, 2, 4)
				contributions[0].Gradient = slices.Repeat([]float32{4}, wideParameters)
				for step := range uint64(steps) {
					if _, err := n.Step(step, contributions, false, values); err != nil {
						t.Fatal(err)
					}
					for i := range want {
						want[i] -= float32(0.1 * 2)
					}
					if !slices.Equal(values, want) {
						t.Fatalf("version %d has other values than the primary", step+1)
					}
				}
				if usesPrimary := n.read.Load() > wideParameters; usesPrimary != (c.warning != "") {
					t.Errorf("%d bytes came from the primary", n.read.Load())
				}
				if pushed := n.written.Load(); pushed > 4*wideParameters*steps+wideParameters {
					t.Errorf("the worker sent %d bytes, so it has repeated a push", pushed)
				}
				if log := n.log.String(); !strings.Contains(log, c.warning) || (log == "") != (c.warning == "") {
					t.Errorf("the log is %q, want %q", log, c.warning)
				}
			})
		})
	}
}

func TestNewValuesArriveWhileASlowPushIsSent(t *testing.T) {
	for name, c := range map[string]struct {
		spec          *weirv1.TaskSpec
		wantsPreviews bool
	}{
		"plain":   {spec(t, wideUnits), true},
		"clipped": {withSettings(t, spec(t, wideUnits), map[string]any{"clip_norm": 1e9}), false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startTwoNodes(t, paramserver.ClientConfig{}, [2]*weirv1.TaskSpec{c.spec, c.spec}, false, false)
				values, want := make([]float32, wideParameters), make([]float32, wideParameters)
				if _, err := n.Pull(0, values); err != nil {
					t.Fatal(err)
				}
				contributions := gradient(0, 2, 4)
				contributions[0].Gradient = slices.Clone(values)
				n.isSlow = true
				for step := range uint64(2) { // The first shows the client that it should read while it writes.
					n.written.Store(0)
					n.pushedAtRead.Store(0)
					if _, err := n.Step(step, contributions, false, values); err != nil {
						t.Fatal(err)
					}
				}
				if pushed := n.pushedAtRead.Load(); (pushed < 4*wideParameters/2) != c.wantsPreviews {
					t.Errorf("the first values arrived after %d bytes of the pushes", pushed)
				}
				if err := n.Read(2, want, 0); err != nil || !slices.Equal(values, want) {
					t.Errorf("the worker has other values than the primary: %v", err)
				}
				if log := n.log.String(); log != "" {
					t.Errorf("the worker logged %q", log)
				}
			})
		})
	}
}

// Both ends of a link send fewer bytes, and the worker has the servers' bits without ever pulling them whole.
func TestTransferPrecisionShrinksBothDirections(t *testing.T) {
	const steps = 5
	for name, bytesPerValue := range map[string]float64{"bf16": 2, "int8": 33.0 / 32} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sp := withSettings(t, spec(t, wideUnits), map[string]any{"transfer_precision": name})
				precision, err := codec.ParsePrecision(name)
				if err != nil {
					t.Fatal(err)
				}
				n := startTwoNodes(t, paramserver.ClientConfig{Precision: precision}, [2]*weirv1.TaskSpec{sp, sp}, false, false)
				values, want := make([]float32, wideParameters), make([]float32, wideParameters)
				if _, err := n.Pull(0, values); err != nil {
					t.Fatal(err)
				}
				initial, contributions := slices.Clone(values), gradient(0, 2, 4)
				contributions[0].Gradient = slices.Repeat([]float32{1, 0x1p-6}, wideParameters/2)
				n.read.Store(0)
				n.written.Store(0)
				for step := range uint64(steps) {
					n.isSlow = step%2 == 1
					if _, err := n.Step(step, contributions, false, values); err != nil {
						t.Fatal(err)
					}
				}
				if limit := int64(1.02 * steps * bytesPerValue * wideParameters); n.read.Load() > limit || n.written.Load() > limit {
					t.Errorf("the worker read %d bytes and wrote %d, want at most %d", n.read.Load(), n.written.Load(), limit)
				}
				for i, g := range contributions[0].Gradient { // Rounding errors do not add up over the steps.
					if exact := float64(initial[i]) - steps*0.1*float64(g)/2; math.Abs(float64(values[i])-exact) > 0.05/100 {
						t.Fatalf("parameter %d is %v, and %v without rounding", i, values[i], exact)
					}
				}
				clear(values) // A worker that lacks the previous version must notice.
				if _, err := n.Step(steps, contributions, false, values); err != nil {
					t.Fatal(err)
				}
				if err := n.Read(steps+1, want, 0); err != nil || !slices.Equal(values, want) {
					t.Errorf("the worker has other values than the primary: %v", err)
				}
			})
		})
	}
}
