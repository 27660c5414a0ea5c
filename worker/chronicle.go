package worker

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/workflow"
)

const (
	// minFlushInterval is the shortest time between periodic writes; a checkpoint also causes one. The interval grows
	// to 1/flushDivisor of the elapsed time, so that a long job writes hundreds of chunks rather than millions.
	firstChronicle = time.Second
	chronicleShare = 50
	// minThroughputWindow is the shortest time over which throughput is measured.
	shortestClock = 100 * time.Millisecond
	// storeRetryInterval is the delay between attempts of a write that must succeed.
	storePause = time.Second
)

// metricWriter stores the metric series of a training job (loss, learning rate, throughput, validation scores) in the
// blob store. Only the lead worker uses it.
//
// The servers retain the loss history of the current lineage, and all points up to a checkpoint are stored before that
// checkpoint is committed. A crash therefore leaves no gap (T1): a replacement worker continues after the last stored
// point, and a new lineage starts at a version whose history is complete.
type chronicle struct {
	// rateAt returns the learning rate of a training step, counted from 1.
	rateAt func(step uint64) (rate float32, known bool)

	store  blob.Store
	logger *slog.Logger
	config *workflow.TrainConfig
	book   *book
	faults *fault.Plan

	began, written time.Time // used only by the training loop

	// storing is a semaphore that keeps chunks in order. The training loop waits for it only when it joins the job.
	storing chan struct{}

	mu        sync.Mutex // guards the fields below
	run, step string
	lineage   uint32
	after     uint64       // training step after which the lineage began
	told      uint64       // last version whose point is stored or pending
	clocked   series.Point // last point with a throughput value, or else the first point
	pending   []series.Point
}

func newChronicle(t *trainer, b *book) *chronicle {
	if !t.config.Data.Schema.Edition.Has(edition.Points) {
		return nil // The servers may run a release that keeps no loss history.
	}
	now := time.Now()
	rateAt := func(step uint64) (float32, bool) { return t.config.Optimizer.RateAt(step), true }
	if t.scripts != nil {
		rateAt = t.scripts.rates.take
	}
	return &chronicle{
		rateAt: rateAt,
		store:  t.cfg.Store, logger: t.cfg.Logger, config: &t.config, book: b, faults: t.cfg.Faults, began: now, written: now, storing: make(chan struct{}, 1),
	}
}

// acquire takes the storing semaphore. If it returns nil, the caller must call release.
func (c *chronicle) acquire(ctx context.Context) error {
	select {
	case c.storing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *chronicle) release() { <-c.storing }

// stepOf returns the user-visible training step that produced a version. The last version may span fewer steps than the
// others.
func (o *objective) stepOf(version uint64) uint64 { return min(version*o.perVersion(), o.plan.Steps()) }

// versionOf is the inverse of stepOf.
func (o *objective) versionOf(step uint64) uint64 {
	return (step + o.perVersion() - 1) / o.perVersion()
}

// load reads and returns the stored series, and prepares to append to it under an assignment.
func (c *chronicle) begin(ctx context.Context, o *objective, a *weirv1.Assignment) (*series.Series, error) {
	if err := c.acquire(ctx); err != nil {
		return nil, err
	}
	defer c.release()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.run, c.step, _ = strings.Cut(a.GetTraining(), "/")
	curve, err := series.Read(ctx, c.store, c.run, c.step)
	if err == nil {
		err = c.book.open(ctx, a)
	}
	if err != nil {
		return nil, err
	}
	c.lineage, c.after = a.GetLineage(), o.stepOf(a.GetRestore().GetVersion())
	curve.Begin(c.lineage, c.after)
	c.told, c.clocked, c.pending = max(o.versionOf(curve.Last()), a.GetRestore().GetVersion()), series.Point{}, nil
	return curve, nil
}

// collect fetches the new loss values from the servers and queues them as points.
func (c *chronicle) collect(o *objective, client *paramserver.Client) error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	told := c.told
	c.mu.Unlock()
	news, err := client.Points(told)
	if err != nil {
		return err
	}
	c.faults.At(fault.PointsCollected, told)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range news {
		point := series.Point{Step: o.stepOf(p.Version), Time: p.Time, Values: make(map[string]float64)}
		if rate, known := c.rateAt(o.stepOf(p.Version)); known {
			point.Values["rate"] = short(rate)
		}
		if p.Records > 0 {
			point.Values["loss"] = short(float32(p.Loss / float64(p.Records)))
		}
		if c.clocked.Time.IsZero() {
			c.clocked = point
		}
		if elapsed := p.Time.Sub(c.clocked.Time); elapsed >= shortestClock {
			records := 0
			for version := o.versionOf(c.clocked.Step); version < p.Version; version++ {
				records += o.records(version)
			}
			point.Values["examples_per_second"] = short(float32(float64(records) / elapsed.Seconds()))
			c.clocked = point
		}
		c.pending, c.told = append(c.pending, point), p.Version
	}
	return nil
}

// addScores queues the validation scores of a version whose loss was already collected.
func (c *chronicle) score(o *objective, version uint64, values map[string]float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = append(c.pending, series.Point{Step: o.stepOf(version), Time: time.Now(), Values: values})
	c.told = max(c.told, version)
}

// write stores the pending points and the goodput ledger. On failure the points stay pending.
func (c *chronicle) write(ctx context.Context) error {
	if c == nil {
		return nil
	}
	if err := c.acquire(ctx); err != nil {
		return err
	}
	defer c.release()
	c.mu.Lock()
	run, step, told, chunk := c.run, c.step, c.told, series.Chunk{Lineage: c.lineage, After: c.after, Points: c.pending}
	c.mu.Unlock()
	if err := series.Write(ctx, c.store, run, step, chunk); err != nil {
		return err
	}
	c.mu.Lock()
	c.pending = c.pending[len(chunk.Points):]
	c.mu.Unlock()
	c.faults.At(fault.PointsWritten, told)
	return c.book.write(ctx)
}

// writeWithRetry calls write until it succeeds or ctx is done.
func (c *chronicle) insist(ctx context.Context) error {
	if c == nil {
		return nil
	}
	for {
		err := c.write(ctx)
		if err == nil {
			return nil
		}
		c.logger.Warn("cannot store training metrics; retrying", "error", err)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(storePause):
		}
	}
}

// compact merges all stored chunks into one.
func (c *chronicle) join(ctx context.Context) error { return series.Join(ctx, c.store, c.run, c.step) }

// isDue reports whether a periodic write is due, and if so restarts the interval. None is due while a write is in
// progress.
func (c *chronicle) isDue(now time.Time) bool {
	if c == nil || len(c.storing) > 0 || now.Sub(c.written) < max(firstChronicle, now.Sub(c.began)/chronicleShare) {
		return false
	}
	c.written = now
	return true
}

// shortestFloat converts x to the float64 with the same shortest decimal form, which keeps the stored series small.
func short(x float32) float64 {
	value, err := strconv.ParseFloat(strconv.FormatFloat(float64(x), 'g', -1, 32), 64)
	if err != nil {
		return float64(x)
	}
	return value
}
