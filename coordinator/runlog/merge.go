package runlog

import (
	"cmp"
	"container/heap"
	"slices"
)

// span is a range of consecutive log lines from one task.
type span struct {
	number uint32 // index of its first line in the merged log
	task   uint32
	first  uint32 // index of its first line within the task
}

// queue holds the timestamps of a task's lines that are not merged yet, in the order in which they were written.
type queue struct {
	task  uint32
	next  uint32 // index of the first of them within the task
	times []int64
}

// manySpans is the number of spans above which a log is merged more coarsely, to bound its memory use.
const manySpans = 1 << 20

// coarseSlack is how far, in nanoseconds, a line may precede older lines of other tasks in a coarsely merged log.
const coarseSlack = 1e9

// merge performs a k-way merge by time of the queued lines up to until, and removes them from the queues. Line numbers
// start at number. A task's lines keep their order even if its clock goes backwards.
func merge(queues []queue, until int64, number uint32, slack int64) (spans []span, lines uint32) {
	var heads queueHeap
	for i := range queues {
		if q := &queues[i]; len(q.times) > 0 && q.times[0] <= until {
			heads = append(heads, q)
		}
	}
	heap.Init(&heads)
	for len(heads) > 0 {
		q := heads[0]
		stop, nextTask := until, uint32(1<<32-1)
		for _, i := range [...]int{1, 2} { // One of the root's children is the next smallest.
			if i < len(heads) && (heads[i].times[0] < stop || (heads[i].times[0] == stop && heads[i].task < nextTask)) {
				stop, nextTask = heads[i].times[0], heads[i].task
			}
		}
		if nextTask != 1<<32-1 {
			stop = min(stop+slack, until)
		}
		n := 1 + slices.IndexFunc(q.times[1:], func(t int64) bool { return t > stop || (t == stop && q.task > nextTask) })
		n = cmp.Or(n, len(q.times))
		spans = append(spans, span{number: number + lines, task: q.task, first: q.next})
		lines += uint32(n)
		q.next, q.times = q.next+uint32(n), q.times[n:]
		if len(q.times) == 0 || q.times[0] > until {
			heap.Pop(&heads)
		} else {
			heap.Fix(&heads, 0)
		}
	}
	return spans, lines
}

// queueHeap is a heap of nonempty queues, ordered by their oldest line.
type queueHeap []*queue

func (h queueHeap) Len() int { return len(h) }
func (h queueHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].times[0], h[j].times[0]), cmp.Compare(h[i].task, h[j].task)) < 0
}
func (h queueHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *queueHeap) Push(x any)   { *h = append(*h, x.(*queue)) }
func (h *queueHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	*h = (*h)[:last]
	return q
}
