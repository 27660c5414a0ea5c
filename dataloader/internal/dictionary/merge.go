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

// cursor reads the keys of a run through a buffer, and writes their final indexes.
type cursor struct {
	run
	first   int // position of keys[0] in the run
	keys    []uint64
	indexes []uint32 // the indexes of the consumed keys
}

// advance stores the indexes and reads the next keys. At the end of the run, it reads no keys.
func (c *cursor) advance(scratch Scratch) error {
	if _, err := scratch.WriteAt(raw.Bytes(c.indexes), c.indexesOffset()+4*int64(c.first)); err != nil {
		return err
	}
	c.first += len(c.keys)
	c.keys = c.keys[:min(cap(c.keys), c.distinct-c.first)]
	c.indexes = c.indexes[:0]
	_, err := scratch.ReadAt(raw.Bytes(c.keys), c.offset+8*int64(c.first))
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

// merge emits the distinct keys of all runs in ascending order, and stores the index of each key in that order in
// the scratch file.
func merge(scratch Scratch, runs []run, emit func(keys []uint64) error) error {
	var pending heads
	for _, r := range runs {
		size := min(max(mergeBufferKeys/len(runs), minBufferKeys), r.distinct)
		c := &cursor{run: r, keys: make([]uint64, 0, size), indexes: make([]uint32, 0, size)}
		if err := c.advance(scratch); err != nil {
			return err
		}
		if len(c.keys) > 0 {
			heap.Push(&pending, head{c.keys[0], c})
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
			merged, count = append(merged, key), count+1
			if count > math.MaxUint32 {
				return errTooManyKeys
			}
		}
		c.indexes = append(c.indexes, uint32(count-1))
		if len(c.indexes) == len(c.keys) {
			if err := c.advance(scratch); err != nil {
				return err
			}
		}
		if len(c.keys) == 0 {
			heap.Pop(&pending)
		} else {
			pending[0].key = c.keys[len(c.indexes)]
			heap.Fix(&pending, 0)
		}
	}
	return emit(merged)
}
