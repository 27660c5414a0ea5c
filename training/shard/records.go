package shard

import (
	"fmt"
	"math"
	"unsafe"
)

// place is where a record lies. 0 is nowhere.
type place uint32

// record is a row of a table as it lies in memory: all that belongs to it is in one piece, so that a row costs one wait for
// memory. A word holds two values.
//
//	0  key
//	1  how often records have named it, times 8, and three marks
//	2  the version in which that was last so
//	3  values, then the optimizer's state, float32
type record []uint64

const (
	headerWords = 3
	// markHashed says that the row, as it is, is in the digest.
	markHashed = 1
	// markGone is on a row that has expired, and can be read only as it was one version before.
	markGone = 2
	// markFree is on the memory of a record that was removed.
	markFree  = 4
	countUnit = 8
)

func (r record) key() uint64      { return r[0] }
func (r record) count() uint64    { return r[1] / countUnit }
func (r record) used() uint64     { return r[2] }
func (r record) is(m uint64) bool { return r[1]&m != 0 }

// values returns all values of the record; the last one is only there to fill a word if their number is odd.
func (r record) values() []float32 {
	return unsafe.Slice((*float32)(unsafe.Pointer(&r[headerWords])), 2*(len(r)-headerWords))
}

const (
	// blockBits is the logarithm of the number of records in a block, for a table that stays in memory.
	blockBits = 10
	blockRows = 1 << blockBits
	// together is how many records are in hand at once, while memory is asked for as many more: enough for the loads to overlap, few
	// enough to stay in the first-level cache.
	together = 16
	// leastBlocks is how many blocks of a table with a disk stay in memory, whatever its limit: those of two batches.
	leastBlocks = 2 * together
)

// records finds the record of a key and keeps them all. They lie in blocks, so none ever moves, and in the order of their
// birth, so those that are named often lie together.
type records struct {
	words  int  // of a record
	bits   uint // log₂ of the records in a block
	blocks [][]uint64
	disk   *disk   // nil for a table that stays in memory; then every block is there
	most   int     // bytes in memory, for a table with a disk
	next   place   // the first one that was never used
	free   []place // of records that were removed

	// The index has open addressing, at most three quarters in use, or seven eighths with a disk. An entry takes 8 bytes: the key itself is in the record.
	index  []entry
	length int

	past    history    // of the records, or of the blocks of a table with a disk
	relics  [][]uint64 // blocks of records as they were; a disk has its own file for that
	changes changes

	held     []record // see hold
	expected []*byte  // see expect
}

// entry belongs to a record if its place is not 0. hash begins with the number of the entry where a search begins.
type entry struct {
	hash uint32
	at   place
}

func newRecords(width int) records {
	return records{words: headerWords + (width+1)/2, bits: blockBits, next: 1}
}

// record returns the record at a place, for reading.
func (s *records) record(at place) record {
	i := at >> (s.bits & 31)
	b := s.blocks[i]
	if b == nil {
		b = s.disk.fetch(s.blocks, int(i))
	}
	first := int(at&(1<<(s.bits&31)-1)) * s.words
	return b[first : first+s.words : first+s.words]
}

// change returns the record at a place, for reading and writing until the next shrink.
func (s *records) change(at place) record {
	r := s.record(at)
	s.keep(at)
	if s.disk != nil {
		s.disk.marks[at>>s.bits] |= blockChanged
	}
	return r
}

// shrink keeps a table with a disk in its bounds. Nobody may have a record in hand.
func (s *records) shrink() {
	if s.disk != nil {
		s.disk.shrink(s.blocks, s.mostBlocks())
	}
}

// mostBlocks is the number of blocks that memory has room for besides the index, but some in any case.
func (s *records) mostBlocks() int {
	return max((s.most-s.overhead())/s.disk.blockBytes, leastBlocks)
}

// overhead is what a table with a disk keeps in memory of all rows: the index, and what is known of each block.
func (s *records) overhead() int {
	const blockOverhead = 24 + 1
	return 8*len(s.index) + blockOverhead*len(s.blocks)
}

// spread makes the hash of a key, which is even over the index: those of one partition share their upper bits (Knuth, TAOCP 6.4: Fibonacci hashing).
func spread(key uint64) uint32 { return uint32(key * 0x9e3779b97f4a7c15 >> 32) }

// first returns where the search for a hash begins.
func first(hash uint32, entries int) int { return int(uint64(hash) * uint64(entries) >> 32) }

// find sets the places of some keys, 0 where there is no record.
func (s *records) find(places []place, keys []uint64) {
	s.guess(places, keys)
	for first, end := range s.batches(places, 1) {
		s.confirm(places[first:end], keys[first:end])
	}
}

// guess is find by the index alone. A place may be that of another key with the same hash, until confirm has seen it.
func (s *records) guess(places []place, keys []uint64) {
	if s.length == 0 {
		clear(places)
		return
	}
	s.expectEntries(keys)
	for first := 0; first < len(keys); first += together {
		end := min(first+together, len(keys))
		s.expectEntries(keys[end:])
		for i := first; i < end; i++ {
			places[i] = s.index[s.search(spread(keys[i]))].at
		}
	}
}

// confirm corrects the places that were guessed for a batch of keys.
func (s *records) confirm(places []place, keys []uint64) {
	s.shrink()
	for i, key := range keys {
		if places[i] != 0 && s.keyAt(places[i]) != key {
			places[i] = s.index[s.searchKey(key)].at
		}
	}
}

// keyAt returns the key of the record at a place.
func (s *records) keyAt(at place) uint64 {
	if s.disk != nil {
		return s.record(at).key()
	}
	return s.blocks[at>>blockBits][int(at%blockRows)*s.words]
}

// search returns the first entry with this hash, or the free one where it belongs.
func (s *records) search(hash uint32) int {
	i := first(hash, len(s.index))
	for s.index[i].at != 0 && s.index[i].hash != hash {
		if i++; i == len(s.index) {
			i = 0
		}
	}
	return i
}

// searchKey returns the entry of a key, or the free one where it belongs.
func (s *records) searchKey(key uint64) int {
	h := spread(key)
	i := s.search(h)
	for s.index[i].at != 0 && (s.index[i].hash != h || s.record(s.index[i].at).key() != key) {
		if i++; i == len(s.index) {
			i = 0
		}
	}
	return i
}

// lookup returns the place of a key, or 0.
func (s *records) lookup(key uint64) place {
	if s.length == 0 {
		return 0
	}
	return s.index[s.searchKey(key)].at
}

// insert returns the record of a key, and makes it if there is none. A new one has only zeros besides its key.
func (s *records) insert(key uint64) (at place, born bool) {
	if s.disk != nil && 8*(s.length+1) > 7*len(s.index) {
		s.grow(max(9*len(s.index)/8, 16)) // Here memory is dearer than time.
	} else if s.disk == nil && 4*(s.length+1) > 3*len(s.index) {
		s.grow(max(3*len(s.index)/2, 16))
	}
	e := &s.index[s.searchKey(key)]
	if e.at != 0 {
		return e.at, false
	}
	e.hash, e.at = spread(key), s.room()
	s.length++
	r := s.change(e.at)
	clear(r)
	r[0] = key
	return e.at, true
}

// room returns memory for another record.
func (s *records) room() place {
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

// remove frees the record of a key, which must be there.
func (s *records) remove(key uint64) {
	free := s.searchKey(key)
	at := s.index[free].at
	s.change(at)[1] = markFree
	s.free = append(s.free, at)
	s.length--
	// Entries behind it move up, unless their search begins behind the free one (Knuth, TAOCP 6.4: algorithm R).
	n := len(s.index)
	for i := (free + 1) % n; s.index[i].at != 0; i = (i + 1) % n {
		if start := first(s.index[i].hash, n); (i-start+n)%n >= (i-free+n)%n {
			s.index[free] = s.index[i]
			free = i
		}
	}
	s.index[free] = entry{}
}

// failure is what has befallen the disk, if there is one.
func (s *records) failure() error {
	if s.disk == nil {
		return nil
	}
	return s.disk.err
}

// bytes is what the records need, with entries of the index that is three quarters full.
func (s *records) bytes() uint64 { return uint64(s.length) * uint64(8*s.words+8*4/3) }

// reserve makes room in the index for a number of records in all. They may come piece by piece, so it grows by half at least.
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
		i := first(e.hash, size)
		for s.index[i].at != 0 {
			if i++; i == size {
				i = 0
			}
		}
		s.index[i] = e
	}
}
