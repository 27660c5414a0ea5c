package front

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

const (
	// drainIdleTime is how long a connection must be idle before shutdown closes it. Busier clients get "Connection:
	// close" in their next response instead, so no request races with the close (X5).
	drainIdleTime = time.Second
	drainInterval = 20 * time.Millisecond
)

// connTracker tracks the connections of the net/http server. It maps each to the time at which it became idle, or to
// the zero time during a request.
type connTracker struct {
	mu   sync.Mutex // guards open
	open map[net.Conn]time.Time
}

// setState is the http.Server.ConnState hook.
func (c *connTracker) setState(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch state {
	case http.StateNew, http.StateIdle:
		if c.open == nil {
			c.open = make(map[net.Conn]time.Time)
		}
		c.open[conn] = time.Now()
	case http.StateActive:
		c.open[conn] = time.Time{}
	case http.StateHijacked, http.StateClosed:
		delete(c.open, conn)
	}
}

// drain closes connections as they become idle, until none is left or ctx is done.
func (c *connTracker) drain(ctx context.Context) {
	ticks := time.Tick(drainInterval)
	for {
		c.mu.Lock()
		left := len(c.open)
		for conn, idle := range c.open {
			if !idle.IsZero() && time.Since(idle) > drainIdleTime {
				_ = conn.Close() // No request is in flight.
			}
		}
		c.mu.Unlock()
		if left == 0 || !wait.Tick(ctx, ticks) {
			return
		}
	}
}
