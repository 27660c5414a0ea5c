package bench

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/control"
)

// measureBacklogs starts a second cluster in which many runs are queued for a busy node, and measures runs on that
// cluster's idle node. The reference is p, which must have no backlog.
func (p *controlPlane) measureBacklogs(ctx context.Context, s *suite) error {
	const referenceName = "the same in a cluster without a backlog"
	text := spec(1, quickNodeResources)
	for _, backlog := range []int{1000, 100_000} {
		name := fmt.Sprintf("control/backlog/%dk", backlog/1000)
		if !slices.ContainsFunc([]string{name + "/rate", name + "/latency"}, s.isSelected) {
			continue
		}
		err := withControlPlane(ctx, s.options, func(ctx context.Context, backlogged *controlPlane) error {
			if err := backlogged.enqueue(ctx, backlog); err != nil {
				return fmt.Errorf("%s: submit the backlog: %w", name, err)
			}
			for _, b := range []benchmark{
				{name: name + "/rate", unit: "runs/s", value: backlogged.runRate(text, 1), reference: p.runRate(text, 1)},
				{name: name + "/latency", unit: "ms", value: backlogged.startLatency, reference: p.startLatency},
			} {
				b.referenceName, b.clock = referenceName, "wall"
				if err := s.run(ctx, b); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// enqueue submits count runs that wait for the busy node.
func (p *controlPlane) enqueue(ctx context.Context, count int) error {
	text := spec(1, busyNodeResources)
	var submitted atomic.Int64
	_, err := p.throughput(ctx, 4, 32, 0, func(client *control.Client) error {
		for submitted.Add(1) <= int64(count) {
			if err := p.submit(ctx, client, text); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}
