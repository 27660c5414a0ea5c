package dataloader

import (
	"math"

	"github.com/cespare/xxhash/v2"
	"github.com/parquet-go/parquet-go"
)

// Cache is a direct-mapped cache from a column's recent values to their decoded 64-bit words. Most columns repeat a few
// thousand values. Values that map to the same slot evict each other, so the size is fixed and there is no eviction
// order to maintain.
type Cache struct {
	width int
	keys  *[cacheSlots]uint64 // each slot's number, or the hash of its string
	texts []string
	words []uint64 // width words per slot
}

// CacheSlots is the number of slots in a Cache. It must match the shift in SlotOf.
const cacheSlots = 1 << 12

// NewCache returns an empty cache that stores width words per value.
func newCache(width int) Cache {
	m := Cache{width: width, keys: new([cacheSlots]uint64), texts: make([]string, cacheSlots), words: make([]uint64, cacheSlots*width)}
	// A slot is empty if its key maps to another slot. The zero key does so in every slot but its own.
	m.keys[slotOf(0)] = 1
	return m
}

// SlotOf returns the slot of a key, by Fibonacci hashing.
func slotOf(number uint64) uint64 {
	const golden = 0x9e3779b97f4a7c15
	return number * golden >> 52
}

// Find returns the words in the value's slot, and whether they belong to that value. On a miss, the caller fills them
// in and calls Store, or calls Invalidate if that fails.
func (m *Cache) find(number uint64, text []byte) (words []uint64, known bool) {
	slot := slotOf(number)
	return m.words[int(slot)*m.width:][:m.width], m.keys[slot] == number && m.texts[slot] == string(text)
}

// Store assigns the value's slot to it.
func (m *Cache) store(number uint64, text []byte) {
	slot := slotOf(number)
	m.keys[slot], m.texts[slot] = number, string(text)
}

// Invalidate empties the slot of a key, after its words were partly overwritten.
func (m *Cache) invalidate(number uint64) {
	slot := slotOf(number)
	m.keys[slot], m.texts[slot] = 0, ""
	if slot == slotOf(0) {
		m.keys[slot] = 1
	}
}

// cacheKey returns the arguments of Cache.Find for a value. ok is false for kinds that are not cached.
func cacheKey(v *parquet.Value) (number uint64, text []byte, ok bool) {
	switch v.Kind() {
	case parquet.ByteArray, parquet.FixedLenByteArray, parquet.Int96:
		return xxhash.Sum64(v.Bytes()), v.Bytes(), true
	}
	number, ok = numberBits(v)
	return number, nil, ok
}

// numberBits returns the raw bits of a number. They identify it, because all values of a column have the same kind.
func numberBits(v *parquet.Value) (bits uint64, ok bool) {
	switch v.Kind() {
	case parquet.Int64:
		return v.Uint64(), true
	case parquet.Int32:
		return uint64(v.Uint32()), true
	case parquet.Double:
		return math.Float64bits(v.Double()), true
	case parquet.Float:
		return uint64(math.Float32bits(v.Float())), true
	}
	return 0, false
}

// numberValue is the inverse of numberBits.
func numberValue(kind parquet.Kind, bits uint64) parquet.Value {
	switch kind {
	case parquet.Int64:
		return parquet.Int64Value(int64(bits))
	case parquet.Int32:
		return parquet.Int32Value(int32(bits))
	case parquet.Double:
		return parquet.DoubleValue(math.Float64frombits(bits))
	}
	return parquet.FloatValue(math.Float32frombits(uint32(bits)))
}
