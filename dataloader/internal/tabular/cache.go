package tabular

import (
	"unsafe"

	"github.com/cespare/xxhash/v2"
)

// Cache is a direct-mapped cache from a column's recent values to their decoded 64-bit words. Most columns repeat a few
// thousand values. Values that map to the same slot evict each other, so the size is fixed and there is no eviction
// order to maintain.
type Cache struct {
	width   int
	Keys    *[CacheSlots]uint64 // each slot's number, or the hash of its string
	strings []string
	Words   []uint64 // width words per slot
}

// CacheSlots is the number of slots in a Cache. It must match the shift in SlotOf.
const CacheSlots = 1 << 12

// NewCache returns an empty cache that stores width words per value.
func NewCache(width int) Cache {
	c := Cache{width: width, Keys: new([CacheSlots]uint64), strings: make([]string, CacheSlots), Words: make([]uint64, CacheSlots*width)}
	// A slot is empty if its key maps to another slot. The zero key does so in every slot but its own.
	c.Keys[SlotOf(0)] = 1
	return c
}

// goldenRatio is the multiplier of Fibonacci hashing.
const goldenRatio = 0x9e3779b97f4a7c15

// SlotOf returns the slot of a key.
func SlotOf(key uint64) uint64 { return key * goldenRatio >> 52 }

// Find returns the words in the value's slot, and whether they belong to that value. On a miss, the caller fills them
// in and calls Store, or calls Invalidate if that fails. text is nil if the number alone identifies the value.
func (c *Cache) Find(number uint64, text []byte) (words []uint64, found bool) {
	slot := SlotOf(number)
	return c.Words[int(slot)*c.width:][:c.width], c.Keys[slot] == number && (text == nil || c.strings[slot] == string(text))
}

// Store assigns the value's slot to it.
func (c *Cache) Store(number uint64, text []byte) {
	slot := SlotOf(number)
	c.Keys[slot], c.strings[slot] = number, string(text)
}

// Invalidate empties the slot of a key, after its words were partly overwritten.
func (c *Cache) Invalidate(number uint64) {
	slot := SlotOf(number)
	c.Keys[slot], c.strings[slot] = 0, ""
	if slot == SlotOf(0) {
		c.Keys[slot] = 1
	}
}

// keyOf returns the arguments of Find for a string. A short string is its own number, which spares the cache misses of
// comparing it.
func keyOf(field string) (number uint64, text []byte) {
	const maxShort = 7
	if len(field) > maxShort {
		return xxhash.Sum64String(field) | 1<<63, stringBytes(field)
	}
	number = uint64(len(field))
	for i := range len(field) {
		number = number<<8 | uint64(field[i])
	}
	return number, nil
}

// stringBytes returns the memory of a string without copying it. The caller must not modify it.
func stringBytes(text string) []byte { return unsafe.Slice(unsafe.StringData(text), len(text)) }
