package workflows

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

// backgroundRetryInterval is the pause after a failed job. The next attempt lists the schedule's files again.
const backgroundRetryInterval = 2 * time.Second

// background runs the slow work of a loop, at most one job for each schedule, so that reading the files of one schedule
// delays no other. Only the loop's goroutine calls its methods. A job counts as active until the loop waits, so the loop
// reads the state that the job has left before it can start the next one.
type background struct {
	logger *slog.Logger
	jobs   sync.WaitGroup
	active map[string]bool
	ended  chan string
}

func newBackground(logger *slog.Logger) *background {
	return &background{logger: logger, active: make(map[string]bool), ended: make(chan string)}
}

// start starts a job, unless the schedule has an active one.
func (b *background) start(ctx context.Context, schedule string, job func() error) {
	if b.active[schedule] {
		return
	}
	b.active[schedule] = true
	b.jobs.Go(func() {
		if err := job(); err != nil && ctx.Err() == nil {
			b.logger.Debug("scheduled run not submitted yet", "schedule", schedule, "error", err)
			wait.Sleep(ctx, backgroundRetryInterval)
		}
		select {
		case b.ended <- schedule:
		case <-ctx.Done():
		}
	})
}

// until is like wait.Until, but also returns when a job has ended.
func (b *background) until(ctx context.Context, changed <-chan struct{}, deadline time.Time) {
	var timeout <-chan time.Time
	if !deadline.IsZero() {
		timeout = time.After(time.Until(deadline))
	}
	select {
	case schedule := <-b.ended:
		delete(b.active, schedule)
	case <-changed:
	case <-timeout:
	case <-ctx.Done():
	}
}

// wait blocks until all jobs have ended. Their context must have been canceled.
func (b *background) wait() { b.jobs.Wait() }
