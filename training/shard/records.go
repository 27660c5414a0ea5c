package shard

import (
	"fmt"
	"math"
	"unsafe"
)

// rowID is the position of a record in its table. 0 means none.
type rowID uint32

// record is the in-memory form of a table row. It is contiguous, so that a row costs one cache miss. The words are:
//
//	0   key
//	1   reference count times 8, plus three flags
//	2   version of the last reference
//	3…  values, then optimizer state, two float32 per word
type record []uint64

const (
	headerWords = 3
	// flagHashed means that the row's current values are in the table digest.
	flagHashed = 1
	// flagExpired means that the row is readable only in the previous version.
	flagExpired = 2
	// flagFree means that the record was removed.
	flagFree  = 4
	countUnit = 8
)

func (r record) key() uint64      { return r[0] }
func (r record) count() uint64    { return r[1] / countUnit }
func (r record) used() uint64     { return r[2] }
func (r record) is(m uint64) bool { return r[1]&m != 0 }

// values returns all values of the record, with one padding value if their number is odd.
func (r record) values() []float32 {
	return unsafe.Slice((*float32)(unsafe.Pointer(&r[headerWords])), 2*(len(r)-headerWords))
}

const (
	// blockBits is log₂ of the number of records per block of an in-memory table.
	blockBits = 10
	blockRows = 1 << blockBits
	// batchRows is the number of records that are processed while as many more are prefetched. It is large enough to
	// overlap the loads, and small enough for the L1 cache.
	batchRows = 16
	// minResidentBlocks is the number of blocks, enough for two batches, that an on-disk table caches regardless of its
	// limit.
	minResidentBlocks = 2 * batchRows
)

// records is a hash table from keys to records. Records are stored in blocks, so they never move, and in creation
// order, so frequently used ones tend to be adjacent.
type records struct {
	words  int  // per record
	bits   uint // log₂ of the records in a block
	blocks [][]uint64
	disk   *disk   // nil for an in-memory table, whose blocks are all resident
	budget int     // memory budget of an on-disk table, in bytes
	next   rowID   // first ID that was never used
	free   []rowID // IDs of removed records

	// The index uses linear probing with a load factor of at most 3/4, or 7/8 for an on-disk table. An entry takes 8
	// bytes, because the key is stored only in the record.
	index  []entry
	length int

	history   history    // of the records, or of the blocks of an on-disk table
	preimages [][]uint64 // blocks of saved records; an on-disk table uses a file instead
	changes   changes

	batch     []record // buffer for getBatch
	addresses []*byte  // buffer for prefetch
}

// entry is a slot of the index, in use unless at is 0. The upper bits of hash determine where probing starts.
type entry struct {
	hash uint32
	at   rowID
}

func newRecords(width int) records {
	return records{words: headerWords + (width+1)/2, bits: blockBits, next: 1}
}

// record returns a record for reading.
func (s *records) record(at rowID) record {
	i := at >> (s.bits & 31)
	b := s.blocks[i]
	if b == nil {
		b = s.disk.fetch(s.blocks, int(i))
	}
	first := int(at&(1<<(s.bits&31)-1)) * s.words
	return b[first : first+s.words : first+s.words]
}

// change returns a record for writing, valid until the next evict.
func (s *records) change(at rowID) record {
	r := s.record(at)
	s.beforeWrite(at)
	if s.disk != nil {
		s.disk.flags[at>>s.bits] |= blockDirty
	}
	return r
}

// evict enforces the memory budget of an on-disk table. It invalidates all records that the caller holds.
func (s *records) evict() {
	if s.disk != nil {
		s.disk.evict(s.blocks, s.maxResidentBlocks())
	}
}

// maxResidentBlocks returns how many blocks fit in the budget beside the index.
func (s *records) maxResidentBlocks() int {
	return max((s.budget-s.overhead())/s.disk.blockBytes, minResidentBlocks)
}

// overhead returns the bytes that an on-disk table cannot spill: the index and the block metadata.
func (s *records) overhead() int {
	const blockOverhead = 24 + 1
	return 8*len(s.index) + blockOverhead*len(s.blocks)
}

// hashKey rehashes a key, because the keys of one partition share their upper bits (Knuth, TAOCP 6.4: Fibonacci
// hashing).
func hashKey(key uint64) uint32 { return uint32(key * 0x9e3779b97f4a7c15 >> 32) }

// homeSlot returns the index entry at which probing for hash starts.
func homeSlot(hash uint32, entries int) int { return int(uint64(hash) * uint64(entries) >> 32) }

// find sets ids to the record IDs of keys, with 0 for a missing key.
func (s *records) find(ids []rowID, keys []uint64) {
	s.findByHash(ids, keys)
	for first, end := range s.batches(ids, 1) {
		s.verifyKeys(ids[first:end], keys[first:end])
	}
}

// findByHash is like find but reads only the index. An ID may belong to a colliding key until verifyKeys has checked
// it.
func (s *records) findByHash(ids []rowID, keys []uint64) {
	if s.length == 0 {
		clear(ids)
		return
	}
	s.prefetchIndex(keys)
	for first := 0; first < len(keys); first += batchRows {
		end := min(first+batchRows, len(keys))
		s.prefetchIndex(keys[end:])
		for i := first; i < end; i++ {
			ids[i] = s.index[s.search(hashKey(keys[i]))].at
		}
	}
}

// verifyKeys corrects the IDs that findByHash returned for a batch of keys.
func (s *records) verifyKeys(ids []rowID, keys []uint64) {
	s.evict()
	for i, key := range keys {
		if ids[i] != 0 && s.keyAt(ids[i]) != key {
			ids[i] = s.index[s.searchKey(key)].at
		}
	}
}

// keyAt returns the key of a record.
func (s *records) keyAt(at rowID) uint64 {
	if s.disk != nil {
		return s.record(at).key()
	}
	return s.blocks[at>>blockBits][int(at%blockRows)*s.words]
}

// search returns the first entry with this hash, or the empty entry at which probing ends.
func (s *records) search(hash uint32) int {
	i := homeSlot(hash, len(s.index))
	for s.index[i].at != 0 && s.index[i].hash != hash {
		if i++; i == len(s.index) {
			i = 0
		}
	}
	return i
}

// searchKey returns the entry of a key, or the empty entry at which probing ends.
func (s *records) searchKey(key uint64) int {
	h := hashKey(key)
	i := s.search(h)
	for s.index[i].at != 0 && (s.index[i].hash != h || s.record(s.index[i].at).key() != key) {
		if i++; i == len(s.index) {
			i = 0
		}
	}
	return i
}

// lookup returns the record ID of a key, or 0.
func (s *records) lookup(key uint64) rowID {
	if s.length == 0 {
		return 0
	}
	return s.index[s.searchKey(key)].at
}

// insert returns the record of a key, creating it if needed. A new record is zero except for its key.
func (s *records) insert(key uint64) (at rowID, created bool) {
	if s.disk != nil && 8*(s.length+1) > 7*len(s.index) {
		s.grow(max(9*len(s.index)/8, 16)) // Grow slowly, because memory is the scarce resource here.
	} else if s.disk == nil && 4*(s.length+1) > 3*len(s.index) {
		s.grow(max(3*len(s.index)/2, 16))
	}
	e := &s.index[s.searchKey(key)]
	if e.at != 0 {
		return e.at, false
	}
	e.hash, e.at = hashKey(key), s.allocRecord()
	s.length++
	r := s.change(e.at)
	clear(r)
	r[0] = key
	return e.at, true
}

// allocRecord returns the ID of an unused record.
func (s *records) allocRecord() rowID {
	if n := len(s.free); n > 0 {
		at := s.free[n-1]
		s.free = s.free[:n-1]
		return at
	}
	if s.next == math.MaxUint32 {
		panic(fmt.Sprintf("shard: a partition holds at most %d rows of a table", uint32(math.MaxUint32)))
	}
	switch {
	case int(s.next>>s.bits) < len(s.blocks):
	case s.disk != nil:
		s.blocks = s.disk.add(s.blocks)
	default:
		s.blocks = append(s.blocks, make([]uint64, s.words<<s.bits))
	}
	s.next++
	return s.next - 1
}

// remove frees the record of a key, which must exist.
func (s *records) remove(key uint64) {
	free := s.searchKey(key)
	at := s.index[free].at
	s.change(at)[1] = flagFree
	s.free = append(s.free, at)
	s.length--
	// Backward-shift deletion: move later entries into the gap, unless their home slot is after it (Knuth, TAOCP 6.4,
	// algorithm R).
	n := len(s.index)
	for i := (free + 1) % n; s.index[i].at != 0; i = (i + 1) % n {
		if start := homeSlot(s.index[i].hash, n); (i-start+n)%n >= (i-free+n)%n {
			s.index[free] = s.index[i]
			free = i
		}
	}
	s.index[free] = entry{}
}

// diskErr returns the first I/O error, if any.
func (s *records) diskErr() error {
	if s.disk == nil {
		return nil
	}
	return s.disk.err
}

// bytes returns the size of the records, plus an index with a load factor of 3/4.
func (s *records) bytes() uint64 { return uint64(s.length) * uint64(8*s.words+8*4/3) }

// reserve grows the index for a total of n records. They may arrive in chunks, so it grows by at least half.
func (s *records) reserve(n int) {
	if size := 3 * n / 2; s.disk == nil && size > len(s.index) {
		s.grow(max(size, 3*len(s.index)/2))
	}
}

func (s *records) grow(size int) {
	old := s.index
	s.index = make([]entry, size)
	for _, e := range old {
		if e.at == 0 {
			continue
		}
		i := homeSlot(e.hash, size)
		for s.index[i].at != 0 {
			if i++; i == size {
				i = 0
			}
		}
		s.index[i] = e
	}
}
