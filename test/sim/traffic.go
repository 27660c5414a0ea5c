package sim

import (
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/transport/linkfail"
)

const (
	// payloadBytes is the size that every payload is taken to have.
	payloadBytes = 1 << 20
	// payloadTime is how long a payload takes if it is alone on a congested link. That is longer than it takes to declare
	// a silent link failed.
	payloadTime = 2 * linkfail.Detection / timeScale
)

// traffic is the state of a connection whose frames are held or slowed down. Its process observes it with the real
// linkfail.Silence.
type traffic struct {
	transfers []transfer
	heldUntil time.Duration // end of the latest failure that has held a frame
	isWatched bool
	// silentSince is when the observer last saw progress. The observed silence is shorter if the observer was frozen since.
	silentSince time.Duration
}

// transfer is a payload that crosses a congested link at a steady rate.
type transfer struct {
	receiver   int // index in link.ends
	start, end time.Duration
}

// transmit returns the time at which a frame that is sent now has crossed the network, apart from the latency. TCP retransmits it
// until a failure ends. A payload queues behind the earlier ones of its connection, and shares the bandwidth with other connections.
func (l *link) transmit(from *process, receiver int, hasPayload bool) time.Duration {
	to := l.ends[receiver]
	at := from.down[route{from.node, to.node}]
	hasPayload = hasPayload && !l.unix()
	if hasPayload {
		at = max(at, from.blackHoles[to.node])
	}
	l.heldUntil = max(l.heldUntil, at)
	at = max(at, from.now)
	if until := max(from.congested[from.node], from.congested[to.node]); hasPayload && until > at {
		t := transfer{receiver: receiver, start: at}
		for _, earlier := range l.transfers {
			if earlier.receiver == receiver {
				t.start = max(t.start, earlier.end)
			}
		}
		t.end = min(t.start+payloadTime*time.Duration(1+from.busyLinks()), until)
		if t.end > t.start {
			l.transfers = append(l.transfers, t)
			at = t.end
		}
	}
	if at > from.now && !l.isWatched {
		l.isWatched = true
		l.ends[0].doAfter(0, func() { l.watch(new(linkfail.Silence)) })
	}
	return at
}

// busyLinks counts the connections of a process with a transfer in progress.
func (p *process) busyLinks() (n int) {
	for _, l := range p.links {
		if slices.ContainsFunc(l.transfers, func(t transfer) bool { return t.start <= p.now && p.now < t.end }) {
			n++
		}
	}
	return n
}

// activity returns the bytes of the slow transfers so far, as the process that opened the connection counts them.
func (l *link) activity() (a linkfail.Activity) {
	for _, t := range l.transfers {
		elapsed := min(max(l.ends[0].now, t.start), t.end) - t.start
		bytes := uint64(payloadBytes * elapsed / (t.end - t.start))
		if t.receiver == 0 {
			a.Received += bytes
		} else {
			a.Delivered += bytes
		}
	}
	return a
}

// watch observes a connection until its frames have arrived. The process that opened the connection reports any failure,
// because that process gets no response whichever direction has failed.
func (l *link) watch(silence *linkfail.Silence) {
	reporter, c := l.ends[0], l.ends[0].control
	until := l.heldUntil
	for _, t := range l.transfers {
		until = max(until, t.end)
	}
	l.isWatched = !l.broken && c.now < until
	if !l.isWatched {
		return
	}
	if duration, report := silence.Observe(l.activity()); duration == 0 {
		l.silentSince = c.now
	} else if report {
		if l.silentSince > l.heldUntil {
			c.violate("%s reports %s, although their connection delivers (W9)", reporter.id, l.ends[1].id)
		}
		c.after(c.delay(), func() {
			c.failedLinks.Report(reporter.id, l.ends[1].id, "no response", c.time())
			c.routeAround()
		})
	}
	reporter.doAfter(linkfail.Interval/timeScale, func() { l.watch(silence) })
}
