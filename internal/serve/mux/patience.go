package mux

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Patience is the context of a request. It costs less than those of package context, since it has no timer: whoever made it ends it when
// the caller has gone, and when the deadline has come.
type Patience struct {
	deadline time.Time
	done     chan struct{}

	mu    sync.Mutex // guards the fields below
	err   error
	after []*func()
}

// NewPatience returns a context that goes on until End.
func NewPatience() *Patience { return &Patience{done: make(chan struct{})} }

// Until sets the deadline, before anybody else has the context.
func (p *Patience) Until(deadline time.Time) { p.deadline = deadline }

// Deadline, Done, Value and Err are those of a context.
func (p *Patience) Deadline() (time.Time, bool) { return p.deadline, !p.deadline.IsZero() }

// Done is closed by End.
func (p *Patience) Done() <-chan struct{} { return p.done }

// Value returns nothing.
func (*Patience) Value(any) any { return nil }

// Err returns what End was given.
func (p *Patience) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// End ends the context for good. Only the first call counts.
func (p *Patience) End(err error) {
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

// AfterFunc lets contexts that are made from this one follow it without a goroutine of their own.
func (p *Patience) AfterFunc(f func()) (stop func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		go f() // as context.AfterFunc does
		return func() bool { return false }
	}
	mine := &f
	p.after = append(p.after, mine)
	return func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		i := slices.Index(p.after, mine)
		if i >= 0 {
			p.after = slices.Delete(p.after, i, i+1)
		}
		return i >= 0
	}
}

var _ context.Context = (*Patience)(nil)
