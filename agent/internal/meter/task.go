// Package meter records the CPU and memory usage of tasks and of their node, and stores it in the blob store (US1, US2
// in coordinator/DESIGN.md). It takes no measurements itself: package process reports them while it enforces memory
// limits. Recording is best effort, and never fails a task.
//
// Start with Node.Track. All methods are safe for concurrent use.
package meter

import (
	"context"
	"log/slog"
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

const (
	// A task's record is first stored after minSaveInterval, so that a short task costs no write. The interval then grows
	// to a tenth of the task's age, up to maxSaveInterval.
	minSaveInterval, maxSaveInterval = 5 * time.Second, 5 * time.Minute
	// finalSaveTimeout bounds how long an unresponsive store delays the exit of a task or of the agent.
	finalSaveTimeout = time.Second
)

// task records the usage of one task.
type task struct {
	node  *Node
	start time.Time

	mu     sync.Mutex // guards the fields below
	record *weirv1.TaskUsageRecord
	// latest holds the last report of each process, by PID. A batch job has one for each task of srun.
	latest map[int]process.Usage
}

// Track starts recording a task. observe is for process.Launch.Observe, and stop stores the final record.
func (n *Node) Track(spec *weirv1.TaskSpec, store blob.Store, logger *slog.Logger) (observe func(process.Usage), stop func()) {
	t := &task{
		node: n, start: time.Now(), latest: make(map[int]process.Usage),
		record: &weirv1.TaskUsageRecord{Node: spec.GetNode(), Reserved: spec.GetResources()},
	}
	save := func(ctx context.Context) {
		if err := t.save(ctx, store, usage.TaskPrefix+spec.GetTaskId()); err != nil {
			logger.Debug("cannot store the task's CPU and memory usage", "error", err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var saver sync.WaitGroup
	saver.Go(func() {
		for wait.Sleep(ctx, min(max(time.Since(t.start)/10, minSaveInterval), maxSaveInterval)) {
			save(ctx)
		}
	})
	return t.observe, func() {
		cancel()
		saver.Wait()
		if time.Since(t.start) >= minSaveInterval {
			ctx, cancel := context.WithTimeout(context.Background(), timescale.Of(finalSaveTimeout))
			defer cancel()
			save(ctx)
		}
	}
}

// observe records a report about one process of the task.
func (t *task) observe(u process.Usage) {
	t.node.Observe(u)
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.record.CpuSeconds += u.CPUSeconds
	t.record.Seconds = now.Sub(t.start).Seconds()
	if u.IsFinal {
		delete(t.latest, u.PID)
		return
	}
	t.latest[u.PID] = u
	var cores float64
	var bytes uint64
	for _, p := range t.latest {
		cores = cores + p.CPUSeconds/p.Elapsed.Seconds()
		bytes = bytes + p.MemoryBytes
	}
	usage.RecordTask(t.record, now, cores, bytes)
}

// save stores the record, unless nothing was measured.
func (t *task) save(ctx context.Context, store blob.Store, key string) error {
	t.mu.Lock()
	isMeasured := t.record.Series != nil
	content, err := proto.Marshal(t.record)
	t.mu.Unlock()
	if !isMeasured || err != nil {
		return err
	}
	return store.PutUnsynced(ctx, key, content)
}
