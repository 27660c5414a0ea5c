package gc

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// pass is one scan of the store.
type pass struct {
	store   blob.Store
	mode    Mode
	catalog *catalog
	graph   *graph
	tally   *tally
	// Unreferenced data is garbage if it was last written before cutoff, or before removedCutoff if it belonged to a
	// removed run.
	cutoff, removedCutoff time.Time
	// unneeded reports whether the checkpoints of a retained run can be deleted. It is nil in a measurement.
	unneeded func(run string) bool
}

func (c *Collector) pass(ctx context.Context, mode Mode) (*Report, error) {
	now := time.Now()
	p := &pass{store: c.store, mode: mode, tally: newTally(), removedCutoff: now.Add(-MinAge)}
	if c.keep >= 0 {
		p.cutoff = now.Add(-max(c.keep, MinAge))
	}
	p.graph = newGraph(c.store, c.graph, mode)
	state, err := c.cluster.State(ctx)
	if err != nil {
		return nil, err
	}
	if p.catalog, err = readCatalog(ctx, c.cluster, state, p.graph, now); err != nil {
		return nil, err
	}
	if p.catalog.incomplete != nil {
		p.mode = Measure
	}
	if p.mode != Measure {
		if p.unneeded, err = c.findUnneeded(ctx, p.catalog, state); err != nil {
			return nil, err
		}
	}
	if p.mode == Prune {
		if err := c.cluster.AwaitDurable(ctx); err != nil {
			return nil, err
		}
	}
	if err := p.walkKeys(ctx); err != nil {
		return nil, err
	}
	if p.mode != Measure {
		// The walk may have taken long, and a retry or a copy of a run references objects without touching them.
		if state, err = c.cluster.State(ctx); err != nil {
			return nil, err
		}
		if err := p.graph.addMessage(state, label{strength: live}); err != nil {
			return nil, err
		}
	}
	if err := p.collectObjects(ctx); err != nil {
		return nil, fmt.Errorf("collect objects: %w", err)
	}
	p.catalog.sizes.addTo(p.tally, p.graph)
	p.graph.previous, c.graph = nil, p.graph
	report := p.tally.report()
	report.Started, report.Took, report.Incomplete = now, time.Since(now), p.catalog.incomplete
	return report, nil
}
