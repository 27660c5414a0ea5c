package routesync

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwait(t *testing.T) {
	const timeout = 3 * time.Second
	after := func(d time.Duration, f func()) { time.AfterFunc(d, f) }
	for name, c := range map[string]struct {
		// events runs when gateways a and b use table 5, and entry 9 is awaited.
		events      func(tracker *Tracker, a, b *Gateway)
		wantElapsed time.Duration
		lagging     []string
	}{
		"the entry changes no route": {events: func(tracker *Tracker, _, _ *Gateway) { tracker.Built(9, 5) }},
		"the table is not built":     {func(*Tracker, *Gateway, *Gateway) {}, timeout, []string{"a", "b"}},
		"the slowest gateway counts": {events: func(tracker *Tracker, a, b *Gateway) {
			after(time.Millisecond, func() { tracker.Built(9, 8); b.Applied(8) })
			after(2*time.Second, func() { a.Applied(12) })
		}, wantElapsed: 2 * time.Second},
		"a stuck gateway is named": {func(tracker *Tracker, a, _ *Gateway) { tracker.Built(9, 9); a.Applied(9) }, timeout, []string{"b"}},
		"a node disconnects": {events: func(tracker *Tracker, a, b *Gateway) {
			tracker.Built(9, 9)
			a.Applied(9)
			after(time.Millisecond, b.Disconnect)
		}, wantElapsed: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tracker := New()
				tracker.Built(5, 5)
				a, b := tracker.Connect("a"), tracker.Connect("b")
				a.Applied(5)
				b.Applied(5)
				c.events(tracker, a, b)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				start := time.Now()
				if lagging := tracker.Await(ctx, 9); !slices.Equal(lagging, c.lagging) || time.Since(start) != c.wantElapsed {
					t.Errorf("lagging %v after %v, want %v after %v", lagging, time.Since(start), c.lagging, c.wantElapsed)
				}
			})
		})
	}
}
