package worker_test

import (
	"context"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// The servers of these tests count as remote, because the in-memory network cannot share memory.

// withLargeModel makes a job large enough to overlap its transfers (C8) and to use a relay (C9).
func withLargeModel(config *workflow.TrainConfig) {
	wide := model.Layer{Type: "dense", Units: 190, Activation: "tanh"}
	config.Model.Layers = []model.Layer{wide, {Type: "batch_norm"}, wide, {Type: "dropout", Rate: 0.1}, wide}
	config.Optimizer.Rate, config.VerifyVersions = 0.01, false
}

// withoutOverlap computes the same result: no gradient is final before its only partition is.
func withoutOverlap(config *workflow.TrainConfig) {
	withLargeModel(config)
	config.Partitions = 1
}

func TestOverlapDoesNotChangeResult(t *testing.T) {
	got, want := sameInScenarios(t, withLargeModel), trainOnce(t, withoutOverlap)
	if got.Digest != want.Digest || got.Loss != want.Loss {
		t.Errorf("got %+v, want the result without overlap, %+v", got, want)
	}
}

// newNodeGang returns a large job whose workers share a node. Its relay uses real sockets, so it runs in real time.
func newNodeGang(t *testing.T) *gang {
	if runtime.GOOS != "linux" {
		t.Skip("a relay needs shared memory")
	}
	config := trainConfig(t)
	withLargeModel(&config)
	g := newGang(t, config)
	g.node, g.name = "node", strings.ReplaceAll(t.Name(), "/", "-")+"/train"
	return g
}

func TestRelayDoesNotChangeResult(t *testing.T) {
	want := trainOnce(t, withoutOverlap)
	check := func(name string, scenario func(*gang)) {
		t.Run(name, func(t *testing.T) {
			g := newNodeGang(t)
			scenario(g)
			if got := g.wait(); got.Digest != want.Digest || got.Loss != want.Loss {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
	for _, name := range []string{"three servers", "a lost worker", "a lost server", "moving replicas"} {
		check(name, scenarios[name])
	}
	check("a lost host of three workers", func(g *gang) {
		seen := g.afterCheckpoint(14)
		g.begin(4, 2)
		<-seen
		g.loseWorker(0)
	})
}

// countedConn adds the bytes that it writes and reads to a total.
type countedConn struct {
	net.Conn
	total *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.total.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.total.Add(int64(n))
	return n, err
}

func TestNodePushesAndPullsOnce(t *testing.T) {
	traffic := func(workers int, memoryBytes uint64) (bytes int64) {
		g := newNodeGang(t)
		g.workerResources = &weirv1.Resources{MemoryBytes: memoryBytes}
		var total atomic.Int64
		g.dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := g.network.Dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return countedConn{conn, &total}, nil
		}
		g.begin(workers, 2)
		g.wait()
		return total.Load()
	}
	// In the first two of the 40 steps, the relay may not know all workers yet.
	one := float64(traffic(1, 256<<20))
	if ratio := float64(traffic(4, 256<<20)) / one; ratio > 1.25 {
		t.Errorf("four workers on a node transfer %.2f times as much as one, want at most 1.25", ratio)
	}
	if ratio := float64(traffic(4, 2300<<10)) / one; ratio < 3 {
		t.Errorf("four workers without memory for a relay transfer only %.2f times as much as one", ratio)
	}
}
