package schedule

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// EstimateStarts returns the expected start times of the first count waiting gangs, or zero where there is no estimate.
// endOf estimates when an allocation will finish; if it returns zero, the time limit is used, if there is one.
//
// The estimate assumes that gangs start in queue order and run until their time limits. A gang may start sooner,
// through backfill or because work finishes early, or later, if new work is queued ahead of it.
func (p *Plan) EstimateStarts(count int, endOf func(*Allocation) time.Time) []time.Time {
	expected := make([]time.Time, min(count, len(p.Waiting)))
	forecasts := make(map[*class]*forecast)
	for i := range expected {
		w := &p.Waiting[i]
		switch w.Cause {
		case weirv1.WaitCause_WAIT_CAUSE_PAUSE:
			expected[i] = w.NotBefore
		case weirv1.WaitCause_WAIT_CAUSE_PREEMPTION:
			expected[i] = p.now
		case weirv1.WaitCause_WAIT_CAUSE_RESERVATION, weirv1.WaitCause_WAIT_CAUSE_ROOM, weirv1.WaitCause_WAIT_CAUSE_TURN:
			f := forecasts[w.shape.class]
			if f == nil && len(forecasts) < maxForecasts {
				f = p.newForecast(w.nodes, endOf)
				forecasts[w.shape.class] = f
			}
			expected[i] = f.start(w)
			if r := w.Reservation; r != nil && r.For == w.Gang && !r.Start.IsZero() && (expected[i].IsZero() || r.Start.Before(expected[i])) {
				expected[i] = r.Start // The reservation also accounts for preemption.
			}
		}
	}
	return expected
}

// maxForecasts limits the number of classes for which start times are estimated.
const maxForecasts = 16

// forecast simulates the future of the nodes of one class.
type forecast struct {
	*simulation
	now        time.Time
	departures heap[departure]
	// exhausted is set once a gang has no estimate, because the gangs behind it then have none either.
	exhausted bool
}

// departure is a future release of resources on a node.
type departure struct {
	at        time.Time
	node      int32
	resources Resources
}

func (p *Plan) newForecast(nodes []int32, ends func(*Allocation) time.Time) *forecast {
	f := &forecast{simulation: newSimulation(p.reader()), now: p.now}
	f.reset(nodes)
	var departures []departure
	for _, n := range nodes {
		for _, t := range f.allocsByNode[n] {
			endAt := t.Ends
			if estimate := ends(t.Allocation); !estimate.IsZero() && (endAt.IsZero() || estimate.Before(endAt)) {
				endAt = estimate
			}
			if t.Preemptibility == Leaving || t.Preemptibility == UntilNeeded {
				endAt = p.now
			}
			if !endAt.IsZero() {
				departures = append(departures, departure{endAt, n, t.resources})
			}
		}
	}
	f.departures = newHeap(departures, func(a, b *departure) bool { return a.at.Before(b.at) })
	return f
}

// start returns the time at which the next gang fits, and allocates its resources in the forecast.
func (f *forecast) start(w *Waiting) time.Time {
	if f == nil || f.exhausted {
		return time.Time{}
	}
	f.setShape(w.shape)
	bindings := f.tryFit(preference{})
	for bindings == nil {
		f.exhausted = f.departures.isEmpty()
		if f.exhausted {
			return time.Time{}
		}
		next := f.departures.pop()
		f.add(next.node, next.resources)
		if next.at.After(f.now) {
			f.now = next.at
		}
		bindings = f.tryFit(preference{})
	}
	for _, b := range bindings {
		f.avail[b.node] = f.avail[b.node].Minus(b.total)
		if w.TimeLimit > 0 {
			f.departures.push(departure{f.now.Add(w.TimeLimit), b.node, b.total})
		}
	}
	return f.now
}

// reader returns a view of the plan's cluster with private scratch space, so that goroutines can search concurrently.
func (p *Plan) reader() *cluster {
	return &cluster{
		nodes: p.cluster.nodes, sameAsPrev: p.cluster.sameAsPrev, allocsByNode: p.cluster.allocsByNode, free: p.cluster.free, permanent: p.cluster.permanent,
	}
}
