package sim

import "time"

// clock is a discrete-event scheduler. It runs events in order of virtual time, and simultaneous events in the order in
// which they were scheduled.
type clock struct {
	now          time.Duration
	numScheduled uint64
	events       []event // a heap
}

type event struct {
	at     time.Duration
	seq    uint64
	action func()
}

func (e *event) before(f *event) bool { return e.at < f.at || (e.at == f.at && e.seq < f.seq) }

// after schedules do to run after d.
func (c *clock) after(d time.Duration, do func()) {
	c.numScheduled++
	c.events = append(c.events, event{at: c.now + d, seq: c.numScheduled, action: do})
	for i := len(c.events) - 1; i > 0; {
		parent := (i - 1) / 2
		if !c.events[i].before(&c.events[parent]) {
			break
		}
		c.events[i], c.events[parent] = c.events[parent], c.events[i]
		i = parent
	}
}

// next runs the earliest event. It returns false if there is none.
func (c *clock) next() bool {
	if len(c.events) == 0 {
		return false
	}
	first, last := c.events[0], len(c.events)-1
	c.events[0] = c.events[last]
	c.events[last] = event{}
	c.events = c.events[:last]
	for i := 0; ; {
		child := 2*i + 1
		if child >= last {
			break
		}
		if child+1 < last && c.events[child+1].before(&c.events[child]) {
			child++
		}
		if !c.events[child].before(&c.events[i]) {
			break
		}
		c.events[i], c.events[child] = c.events[child], c.events[i]
		i = child
	}
	c.now = first.at
	first.action()
	return true
}
