package coordinator

import (
	"context"

	"github.com/weir-ml/weir/coordinator/internal/core/clock"
	"github.com/weir-ml/weir/coordinator/internal/gc"
)

// guardClock returns the clock guard for a term that ends with ctx, and makes it the source of the entries' times.
func (c *Coordinator) guardClock(ctx context.Context) *clock.Guard {
	cfg := clock.Config{ID: c.cfg.ID, Retention: max(c.cfg.Keep, gc.MinAge), Logger: c.logger}
	guard := clock.NewGuard(ctx, cfg, c.clock, c.node, c.store, c.blobs.Store, c.alarms)
	c.node.SetTimeSource(guard.Now)
	return guard
}
