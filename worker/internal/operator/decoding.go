package operator

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/wait"
)

// minBlockBytes is the size of a split's files from which their blocks are stored. Smaller files are parsed in less time than
// a step needs to start.
const minBlockBytes = 32 << 20

// NewBlockCache returns the cache of a task's team, or nil if the task may not use one.
func NewBlockCache(store blob.Store, spec *weirv1.TaskSpec, logger *slog.Logger) *dataloader.BlockCache {
	prefix := scope.DecodedPrefix(spec.GetScope().GetTeam())
	if !scope.MayRead(spec.GetScope(), prefix) {
		return nil
	}
	return &dataloader.BlockCache{Store: cache.BlocksIn(store, prefix, logger), Threads: runtime.GOMAXPROCS(0), MinBytes: minBlockBytes}
}

// divide is dataloader.Divide for one of a split's workers. Each decodes its share of the files. The first then divides
// them, and decodes whatever is still missing; the others wait until they are stopped.
func divide(ctx context.Context, step Step, d dataloader.Description, workers int) (_ dataloader.Parts, err error) {
	g := newDecoders(step, workers)
	var backlog *dataloader.Backlog
	if step.Blocks != nil {
		backlog, _ = dataloader.FindBacklog(ctx, step.files().Open, d) // Divide reports the error.
	}
	if g.index > 0 {
		g.assist(ctx, backlog, workers)
		<-ctx.Done()
		return dataloader.Parts{}, context.Cause(ctx)
	}
	if backlog == nil {
		return dataloader.Divide(ctx, step.files().Open, d)
	}
	defer func() {
		bypassed := step.Blocks.Bypassed()
		if paths := slices.Sorted(maps.Keys(bypassed)); err == nil && len(paths) > 0 {
			step.Notes.Notef("the decoded records of %s could not be stored, so later steps may parse all files again, and need disk space for them; %s: %s",
				humanize.Amount(len(paths), "file"), paths[0], bypassed[paths[0]])
		}
	}()
	if files, bytes := backlog.Size(); files > 0 {
		step.Logger.Info("decoding files", "files", files, "size", humanize.Bytes(uint64(bytes)), "workers", workers, "threads", step.Blocks.Threads)
		defer repeat(ctx, func() { g.report(ctx, bytes) })()
		if workers > 1 {
			backlog.DecodeShare(ctx, 0, workers)
			g.awaitOthers(ctx)
		}
	}
	return dataloader.Divide(ctx, step.files().Open, d)
}

// decoders are the workers of a split. They meet only in the blob store, where each but the first keeps its status. A status
// is only a hint: a file that is decoded twice gets the same blocks.
type decoders struct {
	step  Step
	dir   string // of the statuses
	index int    // of this worker

	mu     sync.Mutex // guards others
	others []decoderState
}

func newDecoders(step Step, workers int) *decoders {
	g := &decoders{step: step, others: make([]decoderState, workers-1)}
	// The id is RUN/STEP/ATTEMPT/ROLE/INDEX/INCARNATION. Outside a cluster, the task is the first worker.
	if id := strings.Split(step.Spec.GetTaskId(), "/"); len(id) == 6 {
		g.dir = id[0] + "-" + id[1]
		g.index, _ = strconv.Atoi(id[4]) // The leader has formatted it.
	}
	return g
}

// decoderState is what the first worker knows about another.
type decoderState struct {
	status  string // the decoded bytes, followed by doneSuffix at the end
	changed time.Time
}

const (
	doneSuffix = " done"
	// statusInterval is the time between two reports of a decoder.
	statusInterval = 500 * time.Millisecond
	// maxSilence is how long the first worker waits for another that makes no progress.
	maxSilence = 30 * time.Second
)

func (g *decoders) statusKey(worker int) string {
	return fmt.Sprintf("%s/worker-%d", g.dir, worker)
}

// assist decodes the share of a worker other than the first. backlog may be nil.
func (g *decoders) assist(ctx context.Context, backlog *dataloader.Backlog, workers int) {
	if g.step.Blocks == nil {
		return
	}
	publish := func(suffix string) {
		status := strconv.FormatInt(g.step.Blocks.BytesDecoded(), 10) + suffix
		_ = g.step.Blocks.Store.Put(ctx, g.statusKey(g.index), []byte(status)) // See decoders.
	}
	if backlog != nil {
		stop := repeat(ctx, func() { publish("") })
		backlog.DecodeShare(ctx, g.index, workers)
		stop()
	}
	g.step.Logger.Info("share of the files decoded", "size", humanize.Bytes(uint64(g.step.Blocks.BytesDecoded())))
	publish(doneSuffix)
}

// poll reads the status of the other workers. It returns the bytes that they have decoded, and whether any is still at work.
func (g *decoders) poll(ctx context.Context) (bytes int64, isBusy bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range g.others {
		other := &g.others[i]
		if !strings.HasSuffix(other.status, doneSuffix) {
			status, _ := g.step.Blocks.Store.Get(ctx, g.statusKey(i+1)) // See decoders.
			if string(status) != other.status || other.changed.IsZero() {
				*other = decoderState{string(status), time.Now()}
			}
		}
		count, isDone := strings.CutSuffix(other.status, doneSuffix)
		decoded, _ := strconv.ParseInt(count, 10, 64) // It is 0 before the first status.
		bytes, isBusy = bytes+decoded, isBusy || (!isDone && time.Since(other.changed) < maxSilence)
	}
	return bytes, isBusy
}

func (g *decoders) awaitOthers(ctx context.Context) {
	for {
		if _, isBusy := g.poll(ctx); !isBusy || !wait.Sleep(ctx, statusInterval/5) {
			return
		}
	}
}

// progressReporter is a Leader that shows how much of a step's work is done.
type progressReporter interface{ ReportProgress(done, total uint64) }

// report reports how many of the given bytes all workers have decoded.
func (g *decoders) report(ctx context.Context, total int64) {
	if leader, ok := g.step.Leader.(progressReporter); ok {
		others, _ := g.poll(ctx)
		leader.ReportProgress(uint64(min(others+g.step.Blocks.BytesDecoded(), total)), uint64(total))
	}
}

// repeat calls f after every statusInterval, until stop is called.
func repeat(ctx context.Context, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for wait.Sleep(ctx, statusInterval) {
			f()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
