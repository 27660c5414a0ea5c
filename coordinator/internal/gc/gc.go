// Package gc measures the blob store and deletes what nothing references.
//
// A pass is mark and sweep. It reads the replicated state and the archive of runs (catalog.go), walks the store and
// applies one rule per key prefix (rules.go), and then marks and sweeps the content-addressed objects (objects.go). It
// decides sequentially, but reads ahead, and deletes concurrently (delete.go). It never loads the full key list: its memory
// grows with the number of runs and of objects that are referenced or recent, and not with the number of keys.
//
// Keeping garbage is cheap and deleting data is not, so:
//
//  1. A key under an unknown prefix, or of an unknown form, is kept.
//  2. Nothing is deleted within MinAge of its last write. Writers touch content that they would otherwise upload again,
//     which protects uploads whose run has not been submitted yet. A full store has no such uploads; see fullStoreCutoff.
//     The block cache is exempt; see blockPolicy.
//  3. Nothing is deleted unless every reference could be read.
//  4. Nothing is deleted before the state that justifies it would survive a restore (Cluster.AwaitDurable).
//  5. A jump of the clock does not make data older at once (Cluster.DeletionTime).
//
// Start with New. One goroutine calls Run, which runs the passes; any number may call the other methods.
package gc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// MinAge is how long every key is kept after its last write. It must be well above a day, because a touched key's
	// timestamp may lag by that much.
	MinAge = 3 * 24 * time.Hour
	// pruneInterval is the interval between automatic passes that delete.
	pruneInterval = 6 * time.Hour
	// firstPruneDelay lets a new leader settle before an overdue pass.
	firstPruneDelay = 10 * time.Minute
	// prunedKey is written at the start of each automatic pass, so that the interval continues across leaders.
	prunedKey = "cluster/pruned"
	// measureInterval is the shortest interval between measurements while a quota is set. A slow store is measured less
	// often, so that measuring takes at most a tenth of the time.
	measureInterval = time.Minute
	// unclaimedTTL is how long a result waits for the retry of a call that timed out.
	unclaimedTTL = 10 * time.Second
)

// Cluster provides the cluster-wide state that a pass needs.
type Cluster interface {
	// State returns a copy of the replicated state that is no older than the call.
	State(ctx context.Context) (*weirv1.ClusterState, error)
	// ScanArchive calls visit with every batch of ended runs, newest first.
	ScanArchive(ctx context.Context, archive *weirv1.RunArchive, visit func(*weirv1.RunBatch) error) error
	// AwaitDurable returns when a restore from the store would include the current state, or fails if deleting is unsafe.
	AwaitDurable(ctx context.Context) error
	// DeletionTime returns the time from which ages are computed. It lags behind a clock that may be wrong.
	DeletionTime(ctx context.Context) (time.Time, error)
	// IsStoreFull reports whether the store refuses new files for lack of space.
	IsStoreFull() bool
	// Quotas returns the limits in bytes by team.
	Quotas() map[string]uint64
}

// Mode selects how much a pass does.
type Mode int

const (
	// Measure computes the usage by team.
	Measure Mode = iota
	// DryRun also finds the garbage.
	DryRun
	// Prune also deletes it. For both modes, the garbage includes the idle part of the block cache.
	Prune
	// periodic is Prune without an admin's request, so it keeps the blocks that later runs may use.
	periodic
	numModes
)

// Collector runs one pass that deletes at a time, and beside it one that only reads, so that reports and quotas do not wait
// for a long collection. Passes outlive the calls that request them, because clients time out and retry after a few
// seconds, and a large store takes longer than that.
type Collector struct {
	store     blob.Store
	cluster   Cluster
	retention time.Duration
	logger    *slog.Logger
	// wakeReader and wakeDeleter signal a pending job of a mode below Prune, and of the others.
	wakeReader, wakeDeleter chan struct{}
	graph                   atomic.Pointer[graph] // the graph of the last pass, which no longer changes
	sources                 Sources

	mu     sync.Mutex // guards the fields below and the fields of each job
	jobs   [numModes]*job
	latest *Report
}

// job is a requested pass.
type job struct {
	done       chan struct{}
	report     *Report
	err        error
	finishedAt time.Time // zero until done is closed
	// unclaimed is set if the last caller returned without the result.
	unclaimed bool
}

// New returns a collector that keeps unreferenced data for retention, but at least for MinAge. If retention is
// negative, it deletes only what belonged to removed runs.
func New(store blob.Store, cluster Cluster, retention time.Duration, logger *slog.Logger) *Collector {
	return &Collector{
		store: store, cluster: cluster, retention: retention, logger: logger,
		wakeReader: make(chan struct{}, 1), wakeDeleter: make(chan struct{}, 1),
	}
}

// Run executes the requested and periodic passes until ctx is canceled.
func (c *Collector) Run(ctx context.Context) { wait.All(ctx, c.runDeleter, c.runReader) }

func (c *Collector) runDeleter(ctx context.Context) {
	pruneTimer := time.NewTimer(firstPruneDelay)
	defer pruneTimer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-pruneTimer.C:
			pruneTimer.Reset(c.pruneIfDue(ctx))
		case <-c.wakeDeleter:
			c.runJob(ctx, Prune)
			c.runJob(ctx, periodic)
		}
	}
}

func (c *Collector) runReader(ctx context.Context) {
	measureTimer := time.NewTimer(0)
	defer measureTimer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-measureTimer.C:
			measureTimer.Reset(measureInterval)
			if last := c.Latest(); len(c.cluster.Quotas()) > 0 && (last == nil || time.Since(last.Started) >= 10*last.Took) {
				c.request(Measure)
			}
		case <-c.wakeReader:
			c.runJob(ctx, Measure)
			c.runJob(ctx, DryRun)
		}
	}
}

// pruneIfDue requests the automatic pass if its interval has passed, and returns the time until the next call. In a new
// store, the interval begins with the first call. A last pass in the future, which a wrong clock leaves behind, is ignored.
func (c *Collector) pruneIfDue(ctx context.Context) time.Duration {
	last, err := blob.Stat(ctx, c.store, prunedKey)
	if remaining := pruneInterval - time.Since(last.Modified); err == nil && remaining > 0 && remaining < 2*pruneInterval {
		return min(remaining, pruneInterval)
	}
	if err == nil {
		c.request(periodic)
	}
	if err == nil || errors.Is(err, blob.ErrNotFound) {
		if err := c.store.Put(ctx, prunedKey, nil); err != nil && ctx.Err() == nil { // A full store needs the pass most.
			c.logger.Warn("cannot record the time of garbage collection", "error", err)
		}
		return pruneInterval
	}
	return firstPruneDelay
}

func (c *Collector) runJob(ctx context.Context, mode Mode) {
	c.mu.Lock()
	j := c.jobs[mode]
	isPending := j != nil && j.finishedAt.IsZero()
	c.mu.Unlock()
	if !isPending {
		return
	}
	report, err := c.runPass(ctx, mode)
	switch {
	case ctx.Err() != nil:
		return // The term is over, which also cancels the callers' contexts.
	case err != nil:
		c.logger.Warn("scan of the blob store failed", "error", err)
	case report.Incomplete != nil:
		c.logger.Warn("garbage collection is suspended", "error", report.Incomplete)
	case mode >= Prune && report.GarbageObjects > 0:
		c.logger.Info("garbage deleted", "objects", report.GarbageObjects, "bytes", report.GarbageBytes)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	j.report, j.err, j.finishedAt = report, err, time.Now()
	if err == nil && (c.latest == nil || !report.Started.Before(c.latest.Started)) {
		c.latest = report
	}
	close(j.done)
}

// request returns the job in progress, or starts one.
func (c *Collector) request(mode Mode) *job {
	c.mu.Lock()
	defer c.mu.Unlock()
	j := c.jobs[mode]
	if j != nil && (j.finishedAt.IsZero() || (j.unclaimed && j.err == nil && mode != Measure && time.Since(j.finishedAt) < unclaimedTTL)) {
		return j
	}
	j = &job{done: make(chan struct{})}
	c.jobs[mode] = j
	if mode < Prune {
		wait.Notify(c.wakeReader)
	} else {
		wait.Notify(c.wakeDeleter)
	}
	return j
}

// CollectSoon starts an automatic pass ahead of its time, and does not wait for it.
func (c *Collector) CollectSoon() { c.request(periodic) }

// Latest returns the report of the successful pass that started last, or nil.
func (c *Collector) Latest() *Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

// ErrUnavailable marks a store that failed a probe.
var ErrUnavailable = errors.New("does not respond")

// probeTimeout is shorter than the five seconds after which a client repeats a call.
const probeTimeout = 3 * time.Second

// Do returns the report of a pass, which the caller must not modify. It joins a pass in progress. It probes the store
// while it waits, and returns ErrUnavailable long before the pass would time out.
func (c *Collector) Do(ctx context.Context, mode Mode) (*Report, error) {
	if err := Probe(ctx, c.store); err != nil {
		return nil, err
	}
	j := c.request(mode)
	probeTicks := time.Tick(probeTimeout)
	for {
		var err error
		select {
		case <-j.done:
			c.setUnclaimed(j, false)
			return j.report, j.err
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-probeTicks:
			err = Probe(ctx, c.store)
		}
		if err != nil {
			c.setUnclaimed(j, true)
			return nil, err
		}
	}
}

func (c *Collector) setUnclaimed(j *job, unclaimed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	j.unclaimed = unclaimed
}

// Probe returns ErrUnavailable unless the store responds to a read within probeTimeout.
func Probe(ctx context.Context, store blob.Store) error {
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	result := make(chan error, 1)
	go func() { // Not awaited: a read from a hung network file system ignores its context.
		_, err := store.Get(probeCtx, "check/probe", 0)
		result <- err
	}()
	var err error
	select {
	case err = <-result:
	case <-probeCtx.Done():
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case probeCtx.Err() != nil:
		return fmt.Errorf("%w within %s", ErrUnavailable, probeTimeout)
	case err != nil && !errors.Is(err, blob.ErrNotFound):
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}
