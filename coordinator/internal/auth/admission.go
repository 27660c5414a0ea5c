package auth

import (
	"context"
	"sync/atomic"
)

const (
	// MaxCalls limits how many user calls are handled concurrently. It equals the number of entries in one group
	// commit.
	MaxCalls = 64
	// maxWaitingCalls limits how many calls wait for a slot. Further calls are rejected and must retry.
	maxWaitingCalls = 2048
)

// Admission limits concurrent user calls, so that a burst of clients cannot starve Raft of CPU. Agents and tasks bypass
// it.
type Admission struct {
	slots   chan struct{} // semaphore
	waiting atomic.Int64
}

// Acquire waits for a slot, which the caller must free with release. It returns false immediately if too many calls are
// waiting, or when ctx is canceled.
func (a *Admission) Acquire(ctx context.Context) (release func(), ok bool) {
	defer a.waiting.Add(-1)
	if a.waiting.Add(1) > maxWaitingCalls {
		return nil, false
	}
	select {
	case a.slots <- struct{}{}:
		return func() { <-a.slots }, true
	case <-ctx.Done():
		return nil, false
	}
}

// NewAdmission returns a limiter with all slots free.
func NewAdmission() *Admission { return &Admission{slots: make(chan struct{}, MaxCalls)} }
