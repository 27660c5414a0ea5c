package consensus

import (
	"context"
	"time"
)

// TimeSource returns the time for new entries, or an error if the clock cannot be trusted.
type TimeSource func(context.Context) (time.Time, error)

// SetTimeSource replaces the source of the entries' times, which is initially the unchecked wall clock.
func (n *Node) SetTimeSource(source TimeSource) { n.timeSource.Store(&source) }

func (n *Node) entryTime(ctx context.Context) (time.Time, error) {
	if source := n.timeSource.Load(); source != nil {
		return (*source)(ctx)
	}
	return time.Now(), nil
}
