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

	mu    sync.Mutex // guards the fields below
	err   error
	after []*func()
}

// NewRequestContext returns a context that is active until Cancel is called.
func NewRequestContext() *RequestContext { return &RequestContext{done: make(chan struct{})} }

// SetDeadline sets the deadline. It must be called before the context is shared.
func (p *RequestContext) SetDeadline(deadline time.Time) { p.deadline = deadline }

// Deadline implements context.Context.
func (p *RequestContext) Deadline() (time.Time, bool) { return p.deadline, !p.deadline.IsZero() }

// Done returns a channel that Cancel closes.
func (p *RequestContext) Done() <-chan struct{} { return p.done }

// Value always returns nil.
func (*RequestContext) Value(any) any { return nil }

// Err returns the error that was passed to Cancel, or nil before then.
func (p *RequestContext) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// Cancel cancels the context with err. Later calls have no effect.
func (p *RequestContext) Cancel(err error) {
	p.mu.Lock()
	if p.err != nil {
		p.mu.Unlock()
		return
	}
	p.err = err
	after := p.after
	p.after = nil
	p.mu.Unlock()
	close(p.done)
	for _, f := range after {
		go (*f)() // as context.AfterFunc does
	}
}

// AfterFunc is used by package context to propagate cancellation to derived contexts without starting a goroutine for
// each.
func (p *RequestContext) AfterFunc(f func()) (stop func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		go f() // as context.AfterFunc does
		return func() bool { return false }
	}
	callback := &f
	p.after = append(p.after, callback)
	return func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		i := slices.Index(p.after, callback)
		if i >= 0 {
			p.after = slices.Delete(p.after, i, i+1)
		}
		return i >= 0
	}
}

var _ context.Context = (*RequestContext)(nil)
