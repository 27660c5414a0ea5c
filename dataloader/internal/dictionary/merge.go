package dictionary

import (
	"container/heap"
	"math"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// The merge divides mergeBufferKeys among the runs, but gives each at least minBufferKeys.
const (
	mergeBufferKeys = 1 << 21
	minBufferKeys   = 64
)

// cursor reads the keys of a run through a buffer, and writes their final indexes back.
type cursor struct {
	offset int64 // of buffer in the scratch file
	unread int   // keys after buffer
	buffer []uint64
	next   int // position in buffer
}

// advance stores the current buffer and reads the next, which is empty at the end of the run.
func (c *cursor) advance(scratch Scratch) error {
	if _, err := scratch.WriteAt(raw.Bytes(c.buffer), c.offset); err != nil {
		return err
	}
	c.offset += 8 * int64(len(c.buffer))
	c.buffer, c.next = c.buffer[:min(cap(c.buffer), c.unread)], 0
	c.unread -= len(c.buffer)
	_, err := scratch.ReadAt(raw.Bytes(c.buffer), c.offset)
	return err
}

// head is the smallest key of a run that the merge has not consumed.
type head struct {
	key uint64
	run *cursor
}

// heads is a min-heap.
type heads []head

func (h heads) Len() int           { return len(h) }
func (h heads) Less(i, j int) bool { return h[i].key < h[j].key }
func (h heads) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *heads) Push(x any)        { *h = append(*h, x.(head)) }

func (h *heads) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// merge emits the distinct keys of all runs in ascending order, and replaces each key in the scratch file by its index
// in that order.
func merge(scratch Scratch, runs []run, emit func(keys []uint64) error) error {
	var pending heads
	for _, r := range runs {
		size := min(max(mergeBufferKeys/len(runs), minBufferKeys), r.distinct)
		c := &cursor{offset: r.offset, unread: r.distinct, buffer: make([]uint64, 0, size)}
		if err := c.advance(scratch); err != nil {
			return err
		}
		if len(c.buffer) > 0 {
			heap.Push(&pending, head{c.buffer[0], c})
		}
	}
	merged, count := make([]uint64, 0, 1<<12), uint64(0)
	for len(pending) > 0 {
		key, c := pending[0].key, pending[0].run
		if count == 0 || key != merged[len(merged)-1] {
			if len(merged) == cap(merged) {
				if err := emit(merged); err != nil {
					return err
				}
				merged = merged[:0]
			}
			if merged, count = append(merged, key), count+1; count > math.MaxUint32 {
				return errTooManyKeys
			}
		}
		c.buffer[c.next] = count - 1
		if c.next++; c.next == len(c.buffer) {
			if err := c.advance(scratch); err != nil {
				return err
			}
		}
		if len(c.buffer) == 0 {
			heap.Pop(&pending)
		} else {
			pending[0].key = c.buffer[c.next]
			heap.Fix(&pending, 0)
		}
	}
	return emit(merged)
}
