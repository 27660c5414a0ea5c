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
	// firstChronicle is how long a training goes on before the first points are written, unless a checkpoint comes before. Later the pauses
	// are a fiftieth of the time since then, so that a long training makes some hundred chunks and not a million.
	firstChronicle = time.Second
	chronicleShare = 50
	// shortestClock is the least time over which a speed is measured.
	shortestClock = 100 * time.Millisecond
	// storePause is the time between two tries to write what must be stored.
	storePause = time.Second
)

// chronicle writes down how a training goes. The worker that carries replica 0 does so for all.
//
// The servers keep the loss since the lineage began, and whatever was told of versions up to a checkpoint is stored before the
// checkpoint is committed. So no death makes a gap: a worker that takes the place of another one goes on behind the last point that
// is stored, and a new lineage begins with a version of which all is known.
type chronicle struct {
	// rateAt returns the learning rate of a training step, counted from 1.
	rateAt func(step uint64) (rate float32, known bool)

	store  blob.Store
	logger *slog.Logger
	config *workflow.TrainConfig
	book   *book
	faults *fault.Plan

	began, written time.Time // used by the training loop alone

	// storing holds a token while the store is used, so that chunks come in order. The training loop waits for it only when it joins.
	storing chan struct{}

	mu        sync.Mutex // guards the fields below
	run, step string
	lineage   uint32
	after     uint64       // training step behind which the lineage began
	told      uint64       // version up to which the points are stored or pending
	clocked   series.Point // the last one with a speed, or the first
	pending   []series.Point
}

func newChronicle(t *trainer, b *book) *chronicle {
	if !t.config.Data.Schema.Edition.Has(edition.Points) {
		return nil // The servers may be of a release that keeps none.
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

// acquire waits until the store is not in use. release must follow, unless there is an error.
func (c *chronicle) acquire(ctx context.Context) error {
	select {
	case c.storing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *chronicle) release() { <-c.storing }

// stepOf returns the training step, as users count them, that made a version. The last version may have fewer than the others.
func (o *objective) stepOf(version uint64) uint64 { return min(version*o.perVersion(), o.plan.Steps()) }

// versionOf is the reverse.
func (o *objective) versionOf(step uint64) uint64 {
	return (step + o.perVersion() - 1) / o.perVersion()
}

// begin reads what is stored already under an assignment, and returns it.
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

// collect asks the servers how the loss went since the last time.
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

// score adds what the validation data says of a version whose loss was collected.
func (c *chronicle) score(o *objective, version uint64, values map[string]float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = append(c.pending, series.Point{Step: o.stepOf(version), Time: time.Now(), Values: values})
	c.told = max(c.told, version)
}

// write stores what is pending. What the store does not take is left for the next time.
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

// insist stores what is pending, however long that takes.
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

// join puts all that is stored into one chunk.
func (c *chronicle) join(ctx context.Context) error { return series.Join(ctx, c.store, c.run, c.step) }

// isDue reports whether it is time for the next chunk, for those who watch. It is not while one is being written.
func (c *chronicle) isDue(now time.Time) bool {
	if c == nil || len(c.storing) > 0 || now.Sub(c.written) < max(firstChronicle, now.Sub(c.began)/chronicleShare) {
		return false
	}
	c.written = now
	return true
}

// short is a number with the digits of a float32, which are few when they are written.
func short(x float32) float64 {
	value, err := strconv.ParseFloat(strconv.FormatFloat(float64(x), 'g', -1, 32), 64)
	if err != nil {
		return float64(x)
	}
	return value
}
