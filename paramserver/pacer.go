package paramserver

import (
	"slices"
	"sync"
	"time"
)

// A worker pushes to all servers at once, over connections that share its link. TCP divides the link unevenly, but a
// partition advances only as fast as its slowest push (C10). A connection that runs ahead therefore gains nothing, and
// takes bandwidth from those that the step waits for. The pacer prevents this by limiting the rate of each connection (W8).
//
// It measures one rate per training step: the bytes pushed, divided by the time from the complete gradient to the last
// response, less an allowance for latency. At the start of the next step, it has the kernel limit the connection to twice
// the best of the last four rates. That cuts off bursts, but lets the rate grow if the link has capacity to spare. It sets
// no limit after a step whose pushes were small or were not streamed, because the time of such a step does not measure the
// link.

const (
	// paceGain is the factor by which a connection may exceed the mean rate of its fastest recent step. It can thus
	// double that rate from step to step.
	paceGain = 2
	// pacedRoundTrips is the allowance for latency. A step waits for up to this many round trips at any rate, so they
	// do not count as time spent sending.
	pacedRoundTrips = 3
	// minPacedBytes is the size of a connection's pushes below which a burst is faster than any steady rate.
	minPacedBytes = 256 << 10
)

// pacer chooses a limit for the rate of the pushes over one connection. It is safe for concurrent use.
type pacer struct {
	mu      sync.Mutex // guards the fields below
	current pacedStep
	rates   [4]float64 // rates of the latest steps, in bytes per second; 0 for a step that needed no limit
}

// pacedStep describes the traffic of a connection in one training step.
type pacedStep struct {
	version uint64 // the version that the step produces
	bytes   int
	// readyAt is when its gradients were complete, and endedAt when its last response arrived.
	readyAt, endedAt time.Time
	// isStreamed is set if the server has worked on a push while it arrived (C10). Otherwise the time includes other waits.
	isStreamed bool
}

// record changes the description of the step that produces a version.
func (p *pacer) record(version uint64, change func(*pacedStep)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current.version == version {
		change(&p.current)
	}
}

// begin starts the step that produces a version, and returns the step's rate limit in bytes per second, or 0 for no
// limit. If the step has already begun, isNew is false and no limit is returned.
func (p *pacer) begin(version uint64, roundTrip func() time.Duration) (limit float64, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.current
	if last.version == version {
		return 0, false
	}
	p.current = pacedStep{version: version}
	copy(p.rates[1:], p.rates[:])
	p.rates[0] = 0
	if last.isStreamed && last.bytes >= minPacedBytes {
		if busy := last.endedAt.Sub(last.readyAt) - pacedRoundTrips*roundTrip(); busy > 0 && !last.readyAt.IsZero() {
			p.rates[0] = float64(last.bytes) / busy.Seconds()
		}
	}
	if p.rates[0] == 0 {
		return 0, true
	}
	return paceGain * slices.Max(p.rates[:]), true
}

// pace must be called before each push, with the size of the push and the version that its step produces. p.writeMu must
// be held.
func (p *peer) pace(version uint64, bytes int) {
	if !p.isRemote() {
		return
	}
	if limit, isNew := p.pacer.begin(version, p.conn.RoundTrip); isNew {
		if len(p.assignment.GetServers()) <= 2 { // The connection has its link to itself.
			limit = 0
		}
		p.conn.LimitRate(limit)
	}
	p.pacer.record(version, func(s *pacedStep) {
		s.bytes += bytes
		if s.readyAt.IsZero() {
			s.readyAt = time.Now()
		}
	})
}

// isSlow reports whether the connection's last pushes took long enough to be streamed.
func (p *peer) isSlow() bool {
	p.pacer.mu.Lock()
	defer p.pacer.mu.Unlock()
	return p.pacer.current.isStreamed
}

// noteReady records that the gradients for a version were not complete before now.
func (p *peer) noteReady(version uint64) {
	p.pacer.record(version, func(s *pacedStep) { s.readyAt = time.Now() })
}
