// Package queue implements fair queuing and load shedding for prediction requests. Each item belongs to a flow, such as
// the requests for one model. Backlogged flows get equal shares of the processing time, however much each submits. The
// algorithm is start-time fair queuing (Goyal, Vin, Cheng, SIGCOMM 1996), with costs that are estimated first and
// corrected on completion.
//
// A Queue has no clock, goroutine or lock, and is not safe for concurrent use. Start with New.
package queue

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Queue is a fair queue of values of type T, in flows with keys of type K.
type Queue[K comparable, T any] struct {
	limits  Limits
	flows   map[K]*flow[K, T]
	waiting []*flow[K, T] // flows that have items
	time    time.Duration // total cost of all items
	bytes   int64
	length  int
	running int
	// now is the virtual time: the spent value of the flow that was chosen last.
	now time.Duration
}

// Item is a unit of queued work.
type Item[K comparable, T any] struct {
	Flow  K
	Value T
	// Cost is the estimated processing time. Bytes is the memory that the item holds while it is queued.
	Cost  time.Duration
	Bytes int64
}

type flow[K comparable, T any] struct {
	items       []*Item[K, T]
	time        time.Duration // total cost of its items
	virtualTime time.Duration // virtual finish time of its work; raised to the queue's virtual time when the flow becomes active
	running     int
}

// maxIdleFlows is the number of idle flows that are kept to avoid reallocating them.
const maxIdleFlows = 16

// Limits bounds the size of a Queue.
type Limits struct {
	// Time limits the total cost of the queued items, and Bytes their total memory.
	Time  time.Duration
	Bytes int64
	// Items is the number of items that may be queued regardless of Time. An empty queue accepts any item.
	Items int
}

// New returns an empty queue.
func New[K comparable, T any](limits Limits) *Queue[K, T] {
	return &Queue[K, T]{limits: limits, flows: make(map[K]*flow[K, T])}
}

// isFullFor reports whether adding item would exceed the limits.
func (q *Queue[K, T]) isFullFor(item *Item[K, T]) bool {
	return q.length > 0 && ((q.time+item.Cost > q.limits.Time && q.length >= q.limits.Items) || q.bytes+item.Bytes > q.limits.Bytes)
}

// Len returns the number of queued items.
func (q *Queue[K, T]) Len() int { return q.length }

// Time returns the total cost of the queued items.
func (q *Queue[K, T]) Time() time.Duration { return q.time }

// Add queues an item. If the queue is full, it sheds the newest items of flows with more queued work, and returns them.
// If that does not free enough, it rejects the item and removes nothing.
func (q *Queue[K, T]) Add(item *Item[K, T]) (removed []*Item[K, T], ok bool) {
	f := q.flow(item.Flow)
	for q.isFullFor(item) {
		longest := q.victim(f, item)
		if longest == nil {
			for _, item := range slices.Backward(removed) {
				q.put(q.flow(item.Flow), item)
			}
			return nil, false
		}
		last := longest.items[len(longest.items)-1]
		q.Remove(last)
		removed = append(removed, last)
	}
	q.put(f, item)
	return removed, true
}

// Rejects reports whether the queue is full for an item and has nothing to shed for it, so that Add would reject it.
func (q *Queue[K, T]) Rejects(item *Item[K, T]) bool {
	return q.isFullFor(item) && q.victim(q.flow(item.Flow), item) == nil
}

// victim returns the flow that must free capacity for an item of f, or nil if none has more queued work than f would have.
func (q *Queue[K, T]) victim(f *flow[K, T], item *Item[K, T]) *flow[K, T] {
	longest := slices.MaxFunc(q.waiting, func(a, b *flow[K, T]) int { return cmp.Compare(a.time, b.time) })
	if longest == f || longest.time <= f.time+item.Cost {
		return nil
	}
	return longest
}

func (q *Queue[K, T]) put(f *flow[K, T], item *Item[K, T]) {
	if len(f.items) == 0 {
		q.waiting = append(q.waiting, f)
		q.activate(f)
	}
	f.items = append(f.items, item)
	f.time += item.Cost
	q.time = q.time + item.Cost
	q.bytes = q.bytes + item.Bytes
	q.length = q.length + 1
}

// activate advances an idle flow to the virtual time, so that it earns no credit for having been idle.
func (q *Queue[K, T]) activate(f *flow[K, T]) {
	if f.running == 0 {
		f.virtualTime = max(f.virtualTime, q.now)
	}
}

// flow returns the flow for key, creating it if necessary. It occasionally discards the idle flows that are not ahead
// of the virtual time.
func (q *Queue[K, T]) flow(key K) *flow[K, T] {
	f := q.flows[key]
	if f != nil {
		return f
	}
	if len(q.flows) > 2*(len(q.waiting)+q.running)+64 {
		maps.DeleteFunc(q.flows, func(_ K, f *flow[K, T]) bool { return len(f.items) == 0 && f.running == 0 && f.virtualTime <= q.now })
	}
	f = new(flow[K, T])
	q.flows[key] = f
	return f
}

// Remove removes an item, and reports whether it was still queued.
func (q *Queue[K, T]) Remove(item *Item[K, T]) bool {
	f := q.flows[item.Flow]
	if f == nil {
		return false
	}
	i := slices.Index(f.items, item)
	if i < 0 {
		return false
	}
	q.removeRange(f, i, i+1)
	return true
}

// removeRange removes f.items[first:end].
func (q *Queue[K, T]) removeRange(f *flow[K, T], first, end int) {
	for _, item := range f.items[first:end] {
		f.time -= item.Cost
		q.time -= item.Cost
		q.bytes -= item.Bytes
	}
	q.length -= end - first
	f.items = slices.Delete(f.items, first, end)
	if len(f.items) == 0 {
		q.waiting = slices.DeleteFunc(q.waiting, func(other *flow[K, T]) bool { return other == f })
	}
}

// Next dequeues the oldest items of the eligible flow with the least spent time, and appends them to batch. count
// returns how many items a flow may start, or 0 if it is not eligible. The caller must call Done when the batch
// finishes. Next returns nil if no flow is eligible.
func (q *Queue[K, T]) Next(batch []*Item[K, T], count func(first *Item[K, T], waiting int) int) []*Item[K, T] {
	var next *flow[K, T]
	n := 0
	for _, f := range q.waiting {
		if next != nil && f.virtualTime >= next.virtualTime {
			continue
		}
		if c := count(f.items[0], len(f.items)); c > 0 {
			next, n = f, min(c, len(f.items))
		}
	}
	if next == nil {
		return nil
	}
	q.now = max(q.now, next.virtualTime)
	batch = append(batch, next.items[:n]...)
	for _, item := range batch {
		next.virtualTime += item.Cost
	}
	next.running++
	q.running++
	q.removeRange(next, 0, n)
	return batch
}

// Begin accounts for work that bypasses the queue. The caller must call Done when it finishes.
func (q *Queue[K, T]) Begin(key K, cost time.Duration) {
	f := q.flow(key)
	if len(f.items) == 0 {
		q.activate(f)
	}
	f.virtualTime += cost
	f.running++
	q.running++
}

// Done completes one Next or Begin, and corrects the flow's spent time from the expected to the actual cost.
func (q *Queue[K, T]) Done(key K, expected, actual time.Duration) {
	f := q.flows[key]
	f.virtualTime += actual - expected
	f.running--
	q.running--
	if q.running == 0 && q.length == 0 {
		// The queue is idle, so reset the virtual time.
		q.now = 0
		if len(q.flows) > maxIdleFlows {
			clear(q.flows)
		}
		for _, f := range q.flows {
			f.virtualTime = 0
		}
	}
}
