package paramserver

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// stepTimer tells a server's meter where training steps end, and which workers they waited for (TM3).
type stepTimer struct {
	mu sync.Mutex // guards the fields below
	// arrivals has the first frame of each sender for partition 0, in the step that starts from version.
	version  uint64
	arrivals []stopwatch.Arrival
	senders  map[string]bool // tasks in arrivals
	// numPublished counts the partitions that have published the version in the latest field.
	latest       uint64
	numPublished int
}

// noteArrival is called with the header of each push and offer. A gradient that waits for admission is not late.
func (s *host) noteArrival(f *server.Frame) {
	t, h := &s.steps, &f.Header
	if h.Partition != 0 || h.Flags&training.FlagStandIn != 0 || s.spec.Mode != trainspec.Sync {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if h.Version != t.version {
		t.version, t.arrivals = h.Version, t.arrivals[:0]
		clear(t.senders)
	}
	if !t.senders[f.Task] {
		slot, _ := training.TaskIndex(f.Task) // The handshake has validated it.
		t.senders[f.Task], t.arrivals = true, append(t.arrivals, stopwatch.Arrival{Slot: slot, At: time.Now()})
	}
}

// notePublished is called when a partition has published a version.
func (s *host) notePublished(g *gang, p *partition, version uint64) {
	s.throttle.notePublished(version)
	t, meter := &s.steps, s.meter
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.index == 0 && version == t.version+1 {
		meter.Compare(t.arrivals)
	}
	if version != t.latest {
		t.latest, t.numPublished = version, 0
	}
	t.numPublished++
	if t.numPublished == g.numPrimaries {
		meter.Step(version, g.numPrimaries)
	}
}

// reportTimingOnce is called after each checkpoint. It gives a profile to a job that ends before the first periodic report.
func (s *host) reportTimingOnce() {
	if s.isFirstTimingDue.CompareAndSwap(true, false) {
		s.session.Tell(s.meter.Report())
	}
}

// compareResponses reports to a worker's meter which servers the last exchange waited for. The comparison is meaningful
// only if their responses were read concurrently.
func (c *Client) compareResponses() {
	c.arrivals = c.arrivals[:0]
	for _, p := range c.peers {
		slot, _ := training.TaskIndex(p.server.GetTaskId()) // The coordinator has assigned it.
		if p.isRemote() || p.via != "" {                    // A server on this machine says nothing about links.
			c.arrivals = append(c.arrivals, stopwatch.Arrival{Slot: slot, At: p.respondedAt})
		}
		p.respondedAt = time.Time{}
	}
	if !slices.ContainsFunc(c.arrivals, func(a stopwatch.Arrival) bool { return a.At.IsZero() }) {
		c.cfg.Meter.Compare(c.arrivals)
	}
}
