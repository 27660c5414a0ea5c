package shard

import (
	"fmt"
	"math"
	"slices"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
)

// rowID is the position of a record in its table. 0 means none.
type rowID uint32

// record is the in-memory form of a table row. It is contiguous, so that a row costs one cache miss. The words are:
//
//	0   key
//	1   the sparse.Total of its references times 8, plus three flags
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

func (r record) key() uint64           { return r[0] }
func (r record) count() uint64         { return r[1] / countUnit }
func (r record) lastUsed() uint64      { return r[2] }
func (r record) hasFlag(m uint64) bool { return r[1]&m != 0 }

// addReferences adds the count of a training step.
func (r record) addReferences(stepCount uint32) {
	r[1] = uint64(sparse.Total(r.count()).Add(stepCount))*countUnit + r[1]%countUnit
}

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
	changes   changeTracker

	batch     []record // buffer for getBatch
	addresses []*byte  // buffer for prefetch
}

// entry is a slot of the index, in use unless id is 0. The upper bits of hash determine where probing starts.
type entry struct {
	hash uint32
	id   rowID
}

func newRecords(width int) records {
	return records{words: recordWords(width), bits: blockBits, next: 1}
}

// recordWords returns the length of a record with width float32 values.
func recordWords(width int) int { return headerWords + (width+1)/2 }

// recordBytes returns the size of a record, plus its share of an index with a load factor of 3/4.
func recordBytes(words int) uint64 { return uint64(8*words + 8*4/3) }

// record returns a record for reading.
func (rs *records) record(id rowID) record {
	i := id >> (rs.bits & 31)
	b := rs.blocks[i]
	if b == nil {
		b = rs.disk.fetch(rs.blocks, int(i))
	}
	first := int(id&(1<<(rs.bits&31)-1)) * rs.words
	return b[first : first+rs.words : first+rs.words]
}

// recordForWrite returns a record for writing, valid until the next evict.
func (rs *records) recordForWrite(id rowID) record {
	r := rs.record(id)
	rs.beforeWrite(id)
	if rs.disk != nil {
		rs.disk.flags[id>>rs.bits] |= blockDirty
	}
	return r
}

// evict enforces the memory budget of an on-disk table. It invalidates all records that the caller holds.
func (rs *records) evict() {
	if rs.disk != nil {
		rs.disk.evict(rs.blocks, rs.maxResidentBlocks())
	}
}

// maxResidentBlocks returns how many blocks fit in the budget beside the index.
func (rs *records) maxResidentBlocks() int {
	return max((rs.budget-rs.overhead())/rs.disk.blockBytes, minResidentBlocks)
}

// overhead returns the bytes that an on-disk table cannot spill: the index and the block metadata.
func (rs *records) overhead() int {
	const blockOverhead = 24 + 1
	return 8*len(rs.index) + blockOverhead*len(rs.blocks)
}

// hashKey rehashes a key, because the keys of one partition share their upper bits (Knuth, TAOCP 6.4: Fibonacci
// hashing).
func hashKey(key uint64) uint32 { return uint32(key * 0x9e3779b97f4a7c15 >> 32) }

// homeSlot returns the index entry at which probing for hash starts.
func homeSlot(hash uint32, entries int) int { return int(uint64(hash) * uint64(entries) >> 32) }

// find sets ids to the record IDs of keys, with 0 for a missing key.
func (rs *records) find(ids []rowID, keys []uint64) {
	rs.findByHash(ids, keys)
	for first, end := range rs.batches(ids, 1) {
		rs.verifyKeys(ids[first:end], keys[first:end])
	}
}

// findByHash is like find but reads only the index. An ID may belong to a colliding key until verifyKeys has checked
// it.
func (rs *records) findByHash(ids []rowID, keys []uint64) {
	if rs.length == 0 {
		clear(ids)
		return
	}
	rs.prefetchIndex(keys)
	for first := 0; first < len(keys); first += batchRows {
		end := min(first+batchRows, len(keys))
		rs.prefetchIndex(keys[end:])
		for i := first; i < end; i++ {
			ids[i] = rs.index[rs.search(hashKey(keys[i]))].id
		}
	}
}

// verifyKeys corrects the IDs that findByHash returned for a batch of keys.
func (rs *records) verifyKeys(ids []rowID, keys []uint64) {
	rs.evict()
	for i, key := range keys {
		if ids[i] != 0 && rs.keyAt(ids[i]) != key {
			ids[i] = rs.index[rs.searchKey(key)].id
		}
	}
}

// keyAt returns the key of a record.
func (rs *records) keyAt(id rowID) uint64 {
	if rs.disk != nil {
		return rs.record(id).key()
	}
	return rs.blocks[id>>blockBits][int(id%blockRows)*rs.words]
}

// search returns the first entry with this hash, or the empty entry at which probing ends.
func (rs *records) search(hash uint32) int {
	i := homeSlot(hash, len(rs.index))
	for rs.index[i].id != 0 && rs.index[i].hash != hash {
		i++
		if i == len(rs.index) {
			i = 0
		}
	}
	return i
}

// searchKey returns the entry of a key, or the empty entry at which probing ends.
func (rs *records) searchKey(key uint64) int {
	h := hashKey(key)
	i := rs.search(h)
	for rs.index[i].id != 0 && (rs.index[i].hash != h || rs.record(rs.index[i].id).key() != key) {
		i++
		if i == len(rs.index) {
			i = 0
		}
	}
	return i
}

// lookup returns the record ID of a key, or 0.
func (rs *records) lookup(key uint64) rowID {
	if rs.length == 0 {
		return 0
	}
	return rs.index[rs.searchKey(key)].id
}

// insert returns the record of a key, creating it if needed. A new record is zero except for its key.
func (rs *records) insert(key uint64) (id rowID, created bool) {
	if rs.disk != nil && 8*(rs.length+1) > 7*len(rs.index) {
		rs.grow(max(9*len(rs.index)/8, 16)) // Grow slowly, because memory is the scarce resource here.
	} else if rs.disk == nil && 4*(rs.length+1) > 3*len(rs.index) {
		rs.grow(max(3*len(rs.index)/2, 16))
	}
	e := &rs.index[rs.searchKey(key)]
	if e.id != 0 {
		return e.id, false
	}
	e.hash = hashKey(key)
	e.id = rs.allocRecord()
	rs.length++
	r := rs.recordForWrite(e.id)
	clear(r)
	r[0] = key
	return e.id, true
}

// allocRecord returns the ID of an unused record.
func (rs *records) allocRecord() rowID {
	if n := len(rs.free); n > 0 {
		id := rs.free[n-1]
		rs.free = rs.free[:n-1]
		return id
	}
	if rs.next == math.MaxUint32 {
		panic(fmt.Sprintf("shard: a partition holds at most %d rows of a table", uint32(math.MaxUint32)))
	}
	switch {
	case int(rs.next>>rs.bits) < len(rs.blocks):
	case rs.disk != nil:
		rs.blocks = rs.disk.add(rs.blocks)
	default:
		rs.addBlocks()
	}
	rs.next++
	return rs.next - 1
}

// addBlocks extends an in-memory table. A large one grows by up to a sixteenth, so that it can have huge pages.
func (rs *records) addBlocks() {
	const maxWords = 2 << 20
	size := rs.words << rs.bits
	memory := make([]uint64, size*max(min(len(rs.blocks)/16, maxWords/size), 1))
	raw.PreferHugePages(memory)
	rs.blocks = slices.AppendSeq(rs.blocks, slices.Chunk(memory, size))
}

// remove frees the record of a key, which must exist.
func (rs *records) remove(key uint64) {
	free := rs.searchKey(key)
	id := rs.index[free].id
	rs.recordForWrite(id)[1] = flagFree
	rs.free = append(rs.free, id)
	rs.length--
	// Backward-shift deletion: move later entries into the gap, unless their home slot is after it (Knuth, TAOCP 6.4,
	// algorithm R).
	n := len(rs.index)
	for i := (free + 1) % n; rs.index[i].id != 0; i = (i + 1) % n {
		if start := homeSlot(rs.index[i].hash, n); (i-start+n)%n >= (i-free+n)%n {
			rs.index[free] = rs.index[i]
			free = i
		}
	}
	rs.index[free] = entry{}
}

// diskErr returns the first I/O error, if any.
func (rs *records) diskErr() error {
	if rs.disk == nil {
		return nil
	}
	return rs.disk.err
}

// bytes returns the size of the records and their index.
func (rs *records) bytes() uint64 { return uint64(rs.length) * recordBytes(rs.words) }

// reserve grows the index for a total of n records. They may arrive in chunks, so it grows by at least half.
func (rs *records) reserve(n int) {
	if size := 3 * n / 2; rs.disk == nil && size > len(rs.index) {
		rs.grow(max(size, 3*len(rs.index)/2))
	}
}

func (rs *records) grow(size int) {
	old := rs.index
	rs.index = make([]entry, size)
	raw.PreferHugePages(rs.index)
	for _, e := range old {
		if e.id == 0 {
			continue
		}
		i := homeSlot(e.hash, size)
		for rs.index[i].id != 0 {
			i++
			if i == size {
				i = 0
			}
		}
		rs.index[i] = e
	}
}
