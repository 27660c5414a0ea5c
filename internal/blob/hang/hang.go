// Package hang detects a file system that has stopped responding, such as a hard NFS mount without its server (LA13).
//
// A system call to such a file system cannot be interrupted, and holds a thread. A Guard lets the caller give up, and admits no
// more calls. It judges by a probe instead of by the duration of a call, so a large write to a slow store is not a hang.
package hang

import (
	"context"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// interval is how long a call runs before the file system is probed, and the time between the checks of a probe.
	interval = time.Second
	// silentIntervals is for how many intervals a probe may go unanswered. They are counted instead of timed, so that a pause of
	// this process is not a hang.
	silentIntervals = 15
)

// ErrHung is the error of a call during a hang. It wraps blob.ErrUnavailable, so callers retry it as in any outage.
var ErrHung error = hungError{}

type hungError struct{}

func (hungError) Error() string {
	return "the store's file system does not respond; check its mount and its server"
}
func (hungError) Unwrap() error { return blob.ErrUnavailable }

type failFastKey struct{}

// FailFast returns a context whose calls fail during a hang. Other calls wait for its end.
func FailFast(ctx context.Context) context.Context {
	return context.WithValue(ctx, failFastKey{}, true)
}

// Guard watches the calls to one file system. It is safe for concurrent use. A nil Guard detects nothing.
type Guard struct {
	probe func()

	mu sync.Mutex // guards the fields below
	// changed is closed and replaced when isHung changes.
	changed chan struct{}
	isHung  bool
	// isWatching is set while ticks are scheduled, and isProbing until the last probe has returned.
	isWatching, isProbing bool
	// pending counts the calls and probes that have not returned.
	pending int
	// silence is the number of intervals since the probe began, or since a slow call returned.
	silence int
}

// NewGuard returns a guard whose probe makes a request to the file system that no cache can answer.
func NewGuard(probe func()) *Guard {
	return &Guard{probe: probe, changed: make(chan struct{})}
}

// State returns a channel that is closed at the next change, and ErrHung if the file system hangs.
func (g *Guard) State() (changed <-chan struct{}, err error) {
	if g == nil {
		return nil, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isHung {
		return g.changed, ErrHung
	}
	return g.changed, nil
}

// Do returns the results of call. During a hang it returns ErrHung instead, as soon as ctx is done or if it is from FailFast.
// A call that has begun then goes on with a canceled context.
func Do[T any](ctx context.Context, g *Guard, call func(context.Context) (T, error)) (T, error) {
	if g == nil {
		return call(ctx)
	}
	var zero, result T
	for !g.begin() {
		if err := g.awaitChange(ctx, nil); err != nil {
			return zero, err
		}
	}
	callCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var callErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		slow := time.AfterFunc(interval, g.watch)
		result, callErr = call(callCtx)
		g.end(!slow.Stop())
	}()
	for {
		if err := g.awaitChange(ctx, done); err != nil {
			return zero, err
		}
		select {
		case <-done:
			return result, callErr
		default:
		}
	}
}

// awaitChange waits until the state changes or done is closed. It returns an error if the caller must give up. Without done, it
// waits only during a hang.
func (g *Guard) awaitChange(ctx context.Context, done <-chan struct{}) error {
	changed, err := g.State()
	var canceled <-chan struct{}
	switch {
	case err == nil && done == nil:
		return nil
	case err != nil && ctx.Value(failFastKey{}) != nil:
		return err
	case err != nil:
		canceled = ctx.Done()
	}
	select {
	case <-canceled:
		return err
	case <-changed:
	case <-done:
	}
	return nil
}

// begin counts a new call, unless the file system hangs.
func (g *Guard) begin() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isHung {
		g.pending++
	}
	return !g.isHung
}

// end counts a call or probe that has returned. Only a slow one is a sign of life, because a cache may have answered a fast one.
// A hang lasts until all have returned, so that an abandoned call cannot overtake a later one.
func (g *Guard) end(wasSlow bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if wasSlow {
		g.silence = 0
	}
	g.pending--
	if g.pending == 0 {
		g.setHung(false)
	}
}

// setHung requires g.mu.
func (g *Guard) setHung(isHung bool) {
	if g.isHung != isHung {
		g.isHung = isHung
		close(g.changed)
		g.changed = make(chan struct{})
	}
}

// watch starts the ticks, unless they are running.
func (g *Guard) watch() {
	g.mu.Lock()
	wasWatching := g.isWatching
	g.isWatching = true
	g.mu.Unlock()
	if !wasWatching {
		g.tick()
	}
}

// tick starts a probe, or counts the silence of the last one. It repeats once per interval for as long as calls are pending.
func (g *Guard) tick() {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.pending == 0:
		g.isWatching = false
		return
	case g.isProbing:
		g.silence++
		if g.silence >= silentIntervals {
			g.setHung(true)
		}
	case !g.isHung:
		g.isProbing, g.silence = true, 0
		g.pending++
		go g.runProbe()
	}
	time.AfterFunc(interval, g.tick)
}

func (g *Guard) runProbe() {
	g.probe()
	g.mu.Lock()
	g.isProbing = false
	g.mu.Unlock()
	g.end(false)
}
