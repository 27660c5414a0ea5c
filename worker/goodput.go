package worker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/job/ledger"
)

// goodputRecorder maintains the time ledger of a training job (T5). Only the lead worker stores it. The other workers
// track the assignments too, because any of them may become the lead.
type goodputRecorder struct {
	store        blob.Store
	logger       *slog.Logger
	metrics      *metrics
	task         string
	attemptStart time.Time // start of this attempt; zero outside a cluster

	mu            sync.Mutex // guards the fields below
	ledger        *ledger.Ledger
	isWriter      bool // this worker stores the ledger
	firstAssigned time.Time
	// These fields form the ledger's blob key. writerID orders the workers that have written it.
	run, step, writerID string
	exported            [ledger.NumParts]time.Duration // time per category already added to the Prometheus counters
}

func newGoodputRecorder(t *trainer) *goodputRecorder {
	g := &goodputRecorder{
		store: t.cfg.Store, logger: t.cfg.Logger, metrics: t.cfg.metrics, task: t.cfg.TaskID, ledger: &ledger.Ledger{Preemptions: t.step.Spec.GetPreemptions()},
	}
	if start := t.step.Spec.GetStepStartedAt(); start != nil {
		g.attemptStart = start.AsTime()
	}
	return g
}

// observeAssignment records a new assignment.
func (g *goodputRecorder) observeAssignment(a *weirv1.Assignment, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.firstAssigned.IsZero() {
		g.firstAssigned = now
		g.ledger.Begin(now)
	}
	g.ledger.Assign(a)
	g.isWriter = g.isWriter && leadWorker(a) == g.task
}

// leadWorker returns the task ID of the worker that runs replica 0.
func leadWorker(a *weirv1.Assignment) string {
	for _, member := range a.GetWorkers() {
		if len(member.GetIndices()) > 0 && member.GetIndices()[0] == 0 {
			return member.GetTaskId()
		}
	}
	return ""
}

// load continues the stored ledger, if this worker has become the lead worker.
func (g *goodputRecorder) load(ctx context.Context, a *weirv1.Assignment) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isWriter || leadWorker(a) != g.task {
		return nil
	}
	g.run, g.step, _ = strings.Cut(a.GetTraining(), "/")
	g.writerID = fmt.Sprintf("%06d-%020d", a.GetFence().GetIncarnation(), a.GetFence().GetIndex())
	content, err := series.Ledger(ctx, g.store, g.run, g.step)
	if err != nil {
		return err
	}
	if content != nil {
		if stored, err := ledger.Decode(content); err != nil {
			g.logger.Warn("cannot read the stored time breakdown; time accounting restarts now", "error", err)
		} else {
			if preemptions := g.ledger.Preemptions; stored.Preemptions < preemptions {
				stored.Resume(preemptions)
			} else if stored.At.Before(g.attemptStart) {
				stored.Begin(g.firstAssigned)
			}
			stored.TakeOver(a)
			g.ledger = stored
		}
	}
	g.isWriter, g.exported = true, g.ledger.Parts
	return nil
}

// recordVersion records that a version was published.
func (g *goodputRecorder) recordVersion(version uint64, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledger.Publish(version, now)
}

// timeCheckpoint accounts for the time until stop, in which a checkpoint holds up this worker.
func (t *trainer) timeCheckpoint() (stop func()) {
	g, start := t.progress.goodput, time.Now()
	t.meter.Begin(timing.Checkpoint)
	return func() {
		t.meter.End(timing.Checkpoint)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.ledger.Save(time.Since(start))
	}
}

// recordWork records time spent on useful work other than training steps, such as validation.
func (g *goodputRecorder) recordWork(elapsed time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledger.Work(elapsed)
}

// report returns the time breakdown so far, and updates the Prometheus counters.
func (g *goodputRecorder) report() *weirv1.Ledger {
	g.mu.Lock()
	defer g.mu.Unlock()
	for part, elapsed := range g.ledger.Parts {
		g.metrics.time[part].Add(max(elapsed-g.exported[part], 0).Seconds())
	}
	g.exported = g.ledger.Parts
	return g.ledger.Report()
}

// write stores the ledger, so that a replacement worker can continue it.
func (g *goodputRecorder) write(ctx context.Context) error {
	g.mu.Lock()
	content, err := g.ledger.Encode()
	run, step, writerID := g.run, g.step, g.writerID
	isWriter := g.isWriter
	g.mu.Unlock()
	if err != nil || !isWriter {
		return err
	}
	return series.PutLedger(ctx, g.store, run, step, writerID, content)
}
