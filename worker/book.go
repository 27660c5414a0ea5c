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
	"github.com/weir-ml/weir/training/ledger"
)

// goodputRecorder maintains the time ledger of a training job (T5). Only the lead worker stores it. The other workers
// track the assignments too, because any of them may become the lead.
type book struct {
	store   blob.Store
	logger  *slog.Logger
	metrics *metrics
	task    string
	saving  func() bool // reports whether a checkpoint is being written
	tried   time.Time   // start of this attempt; zero if an older coordinator did not send it

	mu     sync.Mutex // guards the fields below
	ledger *ledger.Ledger
	own    bool // this worker stores the ledger
	first  time.Time
	// These fields form the ledger's blob key. writerID orders the workers that have written it.
	run, step, turn string
	counted         [ledger.NumParts]time.Duration // time per category already added to the Prometheus counters
}

func newBook(t *trainer) *book {
	b := &book{
		store: t.cfg.Store, logger: t.cfg.Logger, metrics: t.cfg.metrics, task: t.cfg.TaskID, ledger: &ledger.Ledger{Preemptions: t.step.Spec.GetPreemptions()},
		saving: func() bool { return t.frozen > max(t.orders.committed(), t.abandoned.Load()) },
	}
	if began := t.step.Spec.GetStepStartedAt(); began != nil {
		b.tried = began.AsTime()
	}
	return b
}

// observeAssignment records a new assignment.
func (b *book) follow(a *weirv1.Assignment, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.first.IsZero() {
		b.first = now
		b.ledger.Begin(now)
	}
	b.ledger.Follow(a)
	b.own = b.own && carriesFirst(a) == b.task
}

// leadWorker returns the task ID of the worker that runs replica 0.
func carriesFirst(a *weirv1.Assignment) string {
	for _, member := range a.GetWorkers() {
		if len(member.GetIndices()) > 0 && member.GetIndices()[0] == 0 {
			return member.GetTaskId()
		}
	}
	return ""
}

// load continues the stored ledger, unless this worker is already its writer.
func (b *book) open(ctx context.Context, a *weirv1.Assignment) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own {
		return nil
	}
	b.run, b.step, _ = strings.Cut(a.GetTraining(), "/")
	b.turn = fmt.Sprintf("%06d-%020d", a.GetFence().GetIncarnation(), a.GetFence().GetIndex())
	content, err := series.Ledger(ctx, b.store, b.run, b.step)
	if err != nil {
		return err
	}
	if content != nil {
		if stored, err := ledger.Decode(content); err != nil {
			b.logger.Warn("cannot read the stored time breakdown; time accounting restarts now", "error", err)
		} else {
			if preemptions := b.ledger.Preemptions; stored.Preemptions < preemptions {
				stored.Resume(preemptions)
			} else if stored.At.Before(b.tried) {
				stored.Begin(b.first)
			}
			stored.Follow(a)
			b.ledger = stored
		}
	}
	b.own, b.counted = true, b.ledger.Parts
	return nil
}

// recordVersion records that a version was published.
func (b *book) publish(version uint64, now time.Time) {
	saving := b.saving()
	b.mu.Lock()
	defer b.mu.Unlock()
	if saving {
		b.ledger.Save()
	}
	if b.ledger.Publish(version, now); saving {
		b.ledger.Save()
	}
}

// recordWork records time spent on useful work other than training steps, such as validation.
func (b *book) work(took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ledger.Work(took)
}

// report returns the time breakdown so far, and updates the Prometheus counters.
func (b *book) report() *weirv1.Ledger {
	b.mu.Lock()
	defer b.mu.Unlock()
	for part, took := range b.ledger.Parts {
		b.metrics.time[part].Add(max(took-b.counted[part], 0).Seconds())
	}
	b.counted = b.ledger.Parts
	return b.ledger.Report()
}

// write stores the ledger, so that a replacement worker can continue it.
func (b *book) write(ctx context.Context) error {
	b.mu.Lock()
	content, err := b.ledger.Encode()
	run, step, turn := b.run, b.step, b.turn
	b.mu.Unlock()
	if err != nil {
		return err
	}
	return series.PutLedger(ctx, b.store, run, step, turn, content)
}
