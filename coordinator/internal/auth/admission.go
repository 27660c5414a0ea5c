package auth

import (
	"context"
	"sync/atomic"
)

const (
	// MaxCalls is how many calls of people are worked on at once; as many entries fit into one write of the log.
	MaxCalls = 64
	// maxWaitingCalls is how many more may wait for their turn. Beyond that callers are told to come again.
	maxWaitingCalls = 2048
)

// Admission keeps a herd of callers from taking the processor from the log. Agents and tasks do not pass through it.
type Admission struct {
	slots   chan struct{} // holds a token for every call that is worked on
	waiting atomic.Int64
}

// Acquire waits for a turn, which ends with the call of leave. It returns false at once if too many wait already, and when ctx
// ends.
func (a *Admission) Acquire(ctx context.Context) (leave func(), ok bool) {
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
