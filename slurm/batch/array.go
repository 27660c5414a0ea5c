package batch

import (
	"iter"
	"math/bits"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// MaxIndex is the highest array index. It limits a set of indices to 125 kB.
const MaxIndex = 1_000_000

// Indices is a bitset of array indices. It has no trailing zero bytes, so the empty set has length 0. Methods that
// return a set may reuse the receiver's memory.
type Indices []byte

// Has reports whether an index is in the set.
func (s Indices) Has(index uint32) bool {
	return int(index/8) < len(s) && s[index/8]&(1<<(index%8)) != 0
}

// With returns the set with index added.
func (s Indices) With(index uint32) Indices {
	if missing := int(index/8) + 1 - len(s); missing > 0 {
		s = append(s, make([]byte, missing)...)
	}
	s[index/8] |= 1 << (index % 8)
	return s
}

// Without returns the set with index removed.
func (s Indices) Without(index uint32) Indices {
	if s.Has(index) {
		s[index/8] &^= 1 << (index % 8)
	}
	for len(s) > 0 && s[len(s)-1] == 0 {
		s = s[:len(s)-1]
	}
	return s
}

// Len returns the number of indices.
func (s Indices) Len() (n int) {
	for _, b := range s {
		n += bits.OnesCount8(b)
	}
	return n
}

// All yields the indices in ascending order.
func (s Indices) All() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for i, b := range s {
			for ; b != 0; b &= b - 1 {
				if !yield(uint32(8*i + bits.TrailingZeros8(b))) {
					return
				}
			}
		}
	}
}

// ParseArray parses indices such as "0-9:2%4" and returns an array in which all tasks are waiting.
func ParseArray(text string) (*weirv1.JobArray, error) {
	indices, throttle, err := slurm.ParseIndices(text)
	if err != nil || len(indices) == 0 || slices.Max(indices) > MaxIndex {
		return nil, reject(BadArray, "a job array can have up to %d indices, each between 0 and %d; use a form such as 0-99, 1,5,7 or 0-99:2%%4",
			slurm.MaxIndices, MaxIndex)
	}
	array := &weirv1.JobArray{Throttle: throttle, Count: uint32(len(indices)), Min: indices[0], Max: indices[len(indices)-1], Stride: 1}
	if len(indices) > 1 {
		array.Stride = indices[1] - indices[0]
	}
	for i, index := range indices {
		array.Waiting = Indices(array.Waiting).With(index)
		if i > 0 && index-indices[i-1] != array.Stride {
			array.Stride = 1
		}
	}
	return array, nil
}

// setsOf returns the disjoint sets that partition an array's tasks by state.
func setsOf(array *weirv1.JobArray) []Indices {
	return []Indices{array.GetWaiting(), array.GetGoing(), array.GetSucceeded(), array.GetFailed(), array.GetDropped()}
}

// HasTask reports whether an array has a task with the given index.
func HasTask(array *weirv1.JobArray, index uint32) bool {
	return slices.ContainsFunc(setsOf(array), func(set Indices) bool { return set.Has(index) })
}

// TasksOf returns the indices of all tasks of an array, in order.
func TasksOf(array *weirv1.JobArray) (indices []uint32) {
	for _, set := range setsOf(array) {
		indices = slices.AppendSeq(indices, set.All())
	}
	slices.Sort(indices)
	return indices
}
