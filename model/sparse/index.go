// Package sparse provides the parts of embedding tables that training, storage and serving share: a key index, key
// partitioning, and an order-independent digest of rows.
//
// Keys are uniformly distributed 64-bit numbers, as produced by model.Category. Partitions are contiguous key ranges,
// so a sorted list of keys can be split into partitions by binary search.
package sparse

import (
	"fmt"
	"math"
	"math/bits"
	"sort"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// Partition returns which of the given number of partitions holds key. It is monotonic in key.
func Partition(key uint64, partitions int) int {
	p, _ := bits.Mul64(key, uint64(partitions))
	return int(p)
}

// Cut returns the range [first, end) of the sorted keys that belong to a partition.
func Cut(keys []uint64, partitions, partition int) (first, end int) {
	first = sort.Search(len(keys), func(i int) bool { return Partition(keys[i], partitions) >= partition })
	end = first + sort.Search(len(keys)-first, func(i int) bool { return Partition(keys[first+i], partitions) > partition })
	return first, end
}

// Index is an open-addressing hash table that maps each key to a distinct slot. Slots are numbered from 0 in insertion
// order. The zero value is an empty index. Concurrent lookups are safe, but not concurrently with a modification.
type Index struct {
	entries []entry // length is a power of two; at most half are in use
	shift   uint    // 64 - log₂(len(entries))
	length  int
}

// entry is a quarter of a cache line, so that most lookups touch one line.
type entry struct {
	key  uint64
	slot uint32 // slot + 1; 0 marks a free entry
}

const entryBytes = 16

// minEntries is the minimum table size of a nonempty index.
const minEntries = 16

// Len returns the number of keys.
func (x *Index) Len() int { return x.length }

// Find returns the slot of a key, or -1.
func (x *Index) Find(key uint64) int {
	if len(x.entries) == 0 {
		return -1
	}
	return int(x.entries[x.search(key)].slot) - 1
}

// NoSlot is the result of FindAll for a missing key.
const NoSlot = math.MaxUint32

// FindAll stores the slot of each key, or NoSlot, in slots, which must be at least as long as keys. It is several times
// faster than calling Find for each key.
func (x *Index) FindAll(slots []uint32, keys []uint64) {
	slots = slots[:len(keys)]
	if len(x.entries) == 0 {
		for i := range slots {
			slots[i] = NoSlot
		}
		return
	}
	entries, shift, mask := x.entries, x.shift, uint64(len(x.entries)-1)
	for i, key := range keys {
		pos := key * fibonacciMultiplier >> shift
		for entries[pos&mask].key != key && entries[pos&mask].slot != 0 {
			pos++
		}
		slots[i] = entries[pos&mask].slot - 1 // For a free entry, 0 - 1 wraps around to NoSlot.
	}
}

// Insert returns the slot of a key, assigning the next slot if the key is new.
func (x *Index) Insert(key uint64) (slot int, inserted bool) {
	if 2*x.length >= len(x.entries) {
		x.grow(max(2*len(x.entries), minEntries))
	}
	e := &x.entries[x.search(key)]
	if e.slot != 0 {
		return int(e.slot) - 1, false
	}
	if x.length == math.MaxUint32 {
		panic(fmt.Sprintf("sparse: an index holds at most %d keys", uint32(math.MaxUint32)))
	}
	x.length++
	*e = entry{key: key, slot: uint32(x.length)}
	return x.length - 1, true
}

// Clear removes all keys, and keeps the memory.
func (x *Index) Clear() {
	clear(x.entries)
	x.length = 0
}

// IndexBytes returns the memory used by an index with capacity for the given number of keys.
func IndexBytes(keys int) int64 { return entryBytes * int64(sizeFor(keys)) }

func sizeFor(keys int) int {
	size := minEntries
	for size < 2*keys {
		size *= 2
	}
	return size
}

// Reserve grows the index to hold the given total number of keys.
func (x *Index) Reserve(keys int) {
	if size := sizeFor(keys); size > len(x.entries) {
		x.grow(size)
	}
}

// fibonacciMultiplier is the multiplier for Fibonacci hashing (Knuth, TAOCP 6.4). Keys need rehashing because those of
// one partition share their upper bits.
const fibonacciMultiplier = 0x9e3779b97f4a7c15

// search returns the index of a key's entry, or of the free entry where the key would be inserted.
func (x *Index) search(key uint64) int {
	mask := len(x.entries) - 1
	i := int(key * fibonacciMultiplier >> x.shift)
	for x.entries[i].slot != 0 && x.entries[i].key != key {
		i = (i + 1) & mask
	}
	return i
}

func (x *Index) grow(size int) {
	old := x.entries
	x.entries = make([]entry, size)
	raw.PreferHugePages(x.entries)
	x.shift = uint(64 - bits.TrailingZeros(uint(size)))
	for _, e := range old {
		if e.slot != 0 {
			x.entries[x.search(e.key)] = e
		}
	}
}
