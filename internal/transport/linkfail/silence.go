package linkfail

import "time"

const (
	// Interval is how often a process observes a connection on which it waits.
	Interval = 500 * time.Millisecond
	// ReportAfter is how long a peer must be silent before a process reports it. ReportEvery is how often the process
	// repeats the report.
	ReportAfter = 2 * time.Second
	ReportEvery = time.Second

	// minDelivered is the number of delivered bytes that counts as progress: more than a ping, and less than a full
	// packet. Pings do not count, because the peer's kernel acknowledges them even for a frozen process, and they get
	// through a path with a wrong MTU.
	minDelivered = 512
)

// Activity counts the bytes that have crossed a connection.
type Activity struct {
	// Received counts what this process has read, and Delivered what the peer's machine has acknowledged.
	Received, Delivered uint64
}

// Silence measures for how long a connection has made no progress (W9). It counts observations instead of reading a
// clock, so a pause of the observer is not held against the peer. The zero value is ready for use.
type Silence struct {
	last     Activity
	observed bool
	duration time.Duration
}

// Observe takes the counters of the connection, once per Interval. It returns the length of the silence, and whether to
// report it now.
func (s *Silence) Observe(a Activity) (silence time.Duration, report bool) {
	s.duration += Interval
	if !s.observed || a.Received != s.last.Received || a.Delivered >= s.last.Delivered+minDelivered {
		s.duration = 0
	}
	s.last = a
	s.observed = true
	return s.duration, s.duration >= ReportAfter && s.duration%ReportEvery == 0
}
