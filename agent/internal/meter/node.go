package meter

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/timescale"
)

const sampleInterval = time.Second

// Node records the total usage of the tasks on a machine. The zero value is ready for use.
type Node struct {
	mu sync.Mutex // guards the fields below
	// memory holds the last report of each process by PID, and total is their sum.
	memory map[int]uint64
	total  uint64
	// cpuSeconds and peak cover the time since the last sample.
	cpuSeconds float64
	peak       uint64

	history    usage.Node
	isRestored bool // the history of earlier agents has been loaded
	unreported bool // a bucket was completed since the last Report
}

// Observe records a report about a process.
func (n *Node) Observe(u process.Usage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.memory == nil {
		n.memory = make(map[int]uint64)
	}
	n.cpuSeconds += u.CPUSeconds
	n.total += u.MemoryBytes - n.memory[u.PID]
	n.peak = max(n.peak, n.total)
	n.memory[u.PID] = u.MemoryBytes
	if u.IsFinal {
		delete(n.memory, u.PID)
	}
}

// Run samples the node and stores its history until ctx is canceled. reserved returns the tasks' total reservation.
func (n *Node) Run(ctx context.Context, name string, store blob.Store, reserved func() (cpuMillis, memoryBytes uint64), logger *slog.Logger) {
	save := func(ctx context.Context) {
		if err := n.save(ctx, store, usage.NodeKey(name)); err != nil {
			logger.Debug("cannot store the node's CPU and memory usage", "error", err)
		}
	}
	sampleLoop := func(ctx context.Context) {
		for last := time.Now(); wait.Sleep(ctx, sampleInterval); {
			now := time.Now()
			cpuMillis, memoryBytes := reserved()
			n.sample(now, now.Sub(last), usage.NodeSample{ReservedCores: float64(cpuMillis) / 1000, ReservedBytes: float64(memoryBytes)})
			last = now
		}
	}
	saveLoop := func(ctx context.Context) {
		// The random first pause spreads the writes of agents that start together.
		for pause := rand.N(usage.NodeSaveInterval); wait.Sleep(ctx, pause); pause = usage.NodeSaveInterval {
			save(ctx)
		}
	}
	wait.All(ctx, sampleLoop, saveLoop)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timescale.Of(finalSaveTimeout))
	defer cancel()
	save(ctx)
}

// sample adds the usage over the elapsed interval to s, and records s.
func (n *Node) sample(now time.Time, elapsed time.Duration, s usage.NodeSample) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s.Cores, s.Bytes = n.cpuSeconds/elapsed.Seconds(), float64(n.peak)
	if !process.ReportsUsage {
		s.Cores, s.Bytes = math.NaN(), math.NaN()
	}
	n.cpuSeconds, n.peak = 0, n.total
	if n.history.Record(now, s) {
		n.unreported = true
	}
}

// Report returns the recent history for the leader, or nil if it has not changed since the last call.
func (n *Node) Report() *weirv1.NodeReport {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.unreported {
		return nil
	}
	n.unreported = false
	return &weirv1.NodeReport{Report: &weirv1.NodeReport_Usage{Usage: n.history.Recent()}}
}

// save stores the history. The first call reads the stored history before overwriting it. Calls must not overlap.
func (n *Node) save(ctx context.Context, store blob.Store, key string) error {
	n.mu.Lock()
	isRestored, isEmpty := n.isRestored, len(n.history.Recent().Buckets) == 0
	n.mu.Unlock()
	if isEmpty {
		return nil
	}
	stored := new(weirv1.GaugeHistory)
	if !isRestored {
		content, err := store.Get(ctx, key, usage.MaxRecordBytes)
		if err != nil && !blob.IsLost(err) && !errors.Is(err, blob.ErrTooLarge) {
			return err
		}
		if proto.Unmarshal(content, stored) != nil {
			stored.Reset() // A damaged history is replaced.
		}
	}
	n.mu.Lock()
	if !isRestored {
		n.history.Prepend(stored)
		n.isRestored = true
	}
	content, err := proto.Marshal(n.history.History())
	n.mu.Unlock()
	if err != nil {
		return err
	}
	return store.Put(ctx, key, content)
}
