package mux

import (
	"context"
	"slices"
	"sync"
	"time"
)

// RequestContext is a lightweight context.Context for one request. It has no timer: its creator must call Cancel when
// the client disconnects or the deadline passes.
type RequestContext struct {
	deadline time.Time
	done     chan struct{}

	mu         sync.Mutex // guards the fields below
	err        error
	afterFuncs []*func()
}

// NewRequestContext returns a context that is active until Cancel is called.
func NewRequestContext() *RequestContext { return &RequestContext{done: make(chan struct{})} }

// SetDeadline sets the deadline. It must be called before the context is shared.
func (c *RequestContext) SetDeadline(deadline time.Time) { c.deadline = deadline }

// Deadline implements context.Context.
func (c *RequestContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

// Done returns a channel that Cancel closes.
func (c *RequestContext) Done() <-chan struct{} { return c.done }

// Value always returns nil.
func (*RequestContext) Value(any) any { return nil }

// Err returns the error that was passed to Cancel, or nil before then.
func (c *RequestContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Cancel cancels the context with err. Later calls have no effect.
func (c *RequestContext) Cancel(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	callbacks := c.afterFuncs
	c.afterFuncs = nil
	c.mu.Unlock()
	close(c.done)
	for _, f := range callbacks {
		go (*f)() // as context.AfterFunc does
	}
}

// AfterFunc is used by package context to propagate cancellation to derived contexts without starting a goroutine for
// each.
func (c *RequestContext) AfterFunc(f func()) (stop func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		go f() // as context.AfterFunc does
		return func() bool { return false }
	}
	callback := &f
	c.afterFuncs = append(c.afterFuncs, callback)
	return func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		i := slices.Index(c.afterFuncs, callback)
		if i >= 0 {
			c.afterFuncs = slices.Delete(c.afterFuncs, i, i+1)
		}
		return i >= 0
	}
}

var _ context.Context = (*RequestContext)(nil)
