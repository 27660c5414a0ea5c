package meter

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series/usage"
)

var logger = slog.New(slog.DiscardHandler)

// countingStore counts the writes of task records. While hangs is set, they block until they are canceled.
type countingStore struct {
	blob.Store
	writes atomic.Int64
	hangs  bool
}

func (s *countingStore) PutUnsynced(ctx context.Context, key string, content []byte) error {
	s.writes.Add(1)
	if s.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return s.Store.PutUnsynced(ctx, key, content)
}

func newStore(t *testing.T) *countingStore {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return &countingStore{Store: store}
}

func (s *countingStore) read(t *testing.T, key string, m proto.Message) {
	t.Helper()
	content, err := s.Get(t.Context(), key, usage.MaxRecordBytes)
	if err == nil {
		err = proto.Unmarshal(content, m)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// runTask reports two processes that each use half a core and 100 bytes.
func runTask(n *Node, store blob.Store, duration time.Duration) {
	const interval = 500 * time.Millisecond
	observe, stop := n.Track(&weirv1.TaskSpec{TaskId: "task"}, store, logger)
	defer stop()
	for range duration / interval {
		time.Sleep(interval)
		for pid := range 2 {
			observe(process.Usage{PID: pid, CPUSeconds: 0.25, Elapsed: interval, MemoryBytes: 100})
		}
	}
	for pid := range 2 {
		observe(process.Usage{PID: pid, IsFinal: true})
	}
}

// US1
func TestWritesGrowSlowerThanTheTask(t *testing.T) {
	for duration, want := range map[time.Duration]int64{0: 0, 4 * time.Second: 0, 6 * time.Second: 2, time.Hour: 55} {
		synctest.Test(t, func(t *testing.T) {
			store := newStore(t)
			runTask(new(Node), store, duration)
			if store.writes.Load() != want {
				t.Errorf("a task of %v wrote %d times, want %d", duration, store.writes.Load(), want)
			}
			if want > 0 {
				record := new(weirv1.TaskUsageRecord)
				store.read(t, "usage/task", record)
				if record.CpuSeconds != duration.Seconds() || record.PeakMemoryBytes != 200 {
					t.Errorf("a task of %v used %v CPU seconds and %d bytes", duration, record.CpuSeconds, record.PeakMemoryBytes)
				}
			}
		})
	}
}

func TestAHungStoreBarelyDelaysATask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, start := newStore(t), time.Now()
		store.hangs = true
		runTask(new(Node), store, time.Minute)
		if time.Since(start) != time.Minute+finalSaveTimeout {
			t.Errorf("the task took %v", time.Since(start))
		}
	})
}

// US2
func TestTheNextAgentContinuesTheHistory(t *testing.T) {
	if !process.ReportsUsage {
		t.Skip("usage is not measured on this system")
	}
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		for range 2 {
			ctx, cancel := context.WithCancel(t.Context())
			var node Node
			var wg sync.WaitGroup
			wg.Go(func() { node.Run(ctx, "n1", store, func() (uint64, uint64) { return 2000, 512 }, logger) })
			time.Sleep(100 * time.Millisecond)
			runTask(&node, store, 5*time.Second)
			time.Sleep(15 * time.Second)
			if node.Report() == nil || node.Report() != nil {
				t.Error("want exactly one report for the new buckets")
			}
			cancel()
			wg.Wait()
			time.Sleep(9900 * time.Millisecond)
		}
		history := new(weirv1.GaugeHistory)
		store.read(t, usage.NodeKey("n1"), history)
		got := usage.NodeCurves(history, nil, 0, time.Now())
		const want = "[0.56 0.00 NaN 0.56 0.00] [200 0 NaN 200 0] [2 2 NaN 2 2]" // 5 CPU seconds in the 9 samples of a first bucket
		if text := fmt.Sprintf("%.2f %v %v", got.CpuCores, got.MemoryBytes, got.ReservedCpuCores); text != want {
			t.Errorf("got %s, want %s", text, want)
		}
	})
}
