package coordinator

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
)

// RetireTimeline records in a cluster's store that one of its timelines is abandoned, and returns those that remain. The
// timeline then holds no deletions, and a restore ignores it, unless it is written again. The leaders of the others apply its
// revocations.
func RetireTimeline(ctx context.Context, store blob.Store, timeline string) (remaining []string, err error) {
	listing, err := logarchive.List(ctx, store)
	if err != nil {
		return nil, err
	}
	open, err := listing.Retire(ctx, store, logarchive.Timeline(timeline))
	if err != nil {
		return nil, err
	}
	for _, t := range open {
		remaining = append(remaining, string(t))
	}
	return remaining, nil
}

// checkTimeline refuses a caller that follows another timeline (LA10). It precedes the authorization, because an agent
// that this timeline does not know would conclude that its node had been removed.
func (c *Coordinator) checkTimeline(ctx context.Context) error {
	if c.opened.Load() && slices.ContainsFunc(metadata.ValueFromIncomingContext(ctx, control.TimelineKey), c.node.IsOtherTimeline) {
		return control.OtherTimelineError(codes.Unavailable, c.node.Timeline())
	}
	return nil
}
