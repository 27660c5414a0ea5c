package schedule

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Expect says when the first count waiting gangs will probably start; zero where that is not known. ends estimates when a holder is done;
// those for which it returns zero leave at their time limits, or stay. Gangs start in their order and hold their room up to their own time limits. So a gang may
// start sooner, by backfill or because work ends early, and later, if work comes that goes before it.
func (p *Plan) Expect(count int, ends func(*Holder) time.Time) []time.Time {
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
				f = p.newForecast(w.nodes, ends)
				forecasts[w.shape.class] = f
			}
			expected[i] = f.start(w)
			if r := w.Reservation; r != nil && r.For == w.Gang && !r.Start.IsZero() && (expected[i].IsZero() || r.Start.Before(expected[i])) {
				expected[i] = r.Start // It counts on holders that it will preempt.
			}
		}
	}
	return expected
}

// maxForecasts is for how many classes starts are expected.
const maxForecasts = 16

// forecast is the future of the nodes of one class.
type forecast struct {
	*vacancy
	now     time.Time
	leaving heap[departure]
	// over is set once a gang had no known start: those behind it have none either.
	over bool
}

// departure is room that becomes free.
type departure struct {
	at   time.Time
	node int32
	room Resources
}

func (p *Plan) newForecast(nodes []int32, ends func(*Holder) time.Time) *forecast {
	f := &forecast{vacancy: newVacancy(p.reader()), now: p.now}
	f.open(nodes)
	var leaving []departure
	for _, n := range nodes {
		for _, t := range f.held[n] {
			at := t.Ends
			if estimate := ends(t.Holder); !estimate.IsZero() && (at.IsZero() || estimate.Before(at)) {
				at = estimate
			}
			if t.Tenure == Leaving || t.Tenure == UntilNeeded {
				at = p.now
			}
			if !at.IsZero() {
				leaving = append(leaving, departure{at, n, t.has})
			}
		}
	}
	f.leaving = newHeap(leaving, func(a, b *departure) bool { return a.at.Before(b.at) })
	return f
}

// start returns when the next gang finds room, and gives it that.
func (f *forecast) start(w *Waiting) time.Time {
	if f == nil || f.over {
		return time.Time{}
	}
	f.want(w.shape)
	seats := f.seats(preference{})
	for seats == nil {
		if f.over = f.leaving.empty(); f.over {
			return time.Time{}
		}
		next := f.leaving.pop()
		if f.add(next.node, next.room); next.at.After(f.now) {
			f.now = next.at
		}
		seats = f.seats(preference{})
	}
	for _, seat := range seats {
		f.room[seat.node] = f.room[seat.node].Minus(seat.takes)
		if w.Takes > 0 {
			f.leaving.push(departure{f.now.Add(w.Takes), seat.node, seat.takes})
		}
	}
	return f.now
}

// reader returns the floor of the plan for one goroutine to search on.
func (p *Plan) reader() *floor {
	return &floor{nodes: p.floor.nodes, repeats: p.floor.repeats, held: p.floor.held, free: p.floor.free, lasting: p.floor.lasting}
}
