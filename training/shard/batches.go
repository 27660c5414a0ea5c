package shard

import (
	"iter"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
)

// A table is larger than the caches, and a training step names rows all over it. So rows are worked on in batches, and memory is asked for the
// next batch before the work on one begins.

// batches cuts places into ranges [first, end), and sees to it that a number of words of each record are in the cache in time.
func (s *records) batches(places []place, words int) iter.Seq2[int, int] {
	return func(yield func(first, end int) bool) {
		s.expect(places, words)
		for first := 0; first < len(places); first += together {
			end := min(first+together, len(places))
			s.expect(places[end:], words)
			if !yield(first, end) {
				return
			}
		}
	}
}

// expect asks memory for the records at the first batch of places, as far as they are not on disk.
func (s *records) expect(places []place, words int) {
	expected, size, bits := s.expected[:0], s.words, s.bits&31
	for _, at := range places[:min(together, len(places))] {
		if at == 0 {
			continue
		}
		if block := s.blocks[at>>bits]; block != nil {
			expected = append(expected, (*byte)(unsafe.Pointer(&block[int(at&(1<<bits-1))*size])))
		}
	}
	kernel.Prefetch(expected, 8*words)
	s.expected = expected
}

// expectEntries asks memory for the entries of the index at which the searches for the first batch of keys begin.
func (s *records) expectEntries(keys []uint64) {
	expected := s.expected[:0]
	for _, key := range keys[:min(together, len(keys))] {
		expected = append(expected, (*byte)(unsafe.Pointer(&s.index[first(spread(key), len(s.index))])))
	}
	kernel.Prefetch(expected, int(unsafe.Sizeof(entry{})))
	s.expected = expected
}

// hold returns the records at a batch of places, nil for place 0; if they will be changed, it has to know that. They are valid until the
// next hold or shrink.
func (s *records) hold(places []place, change bool) []record {
	if s.disk == nil {
		if change && len(s.past.open) > 0 {
			for _, at := range places {
				s.keep(at)
			}
		} else if change {
			for _, at := range places {
				s.changes.note(at, s.past.newest)
			}
		}
		return s.holdInMemory(places)
	}
	s.shrink()
	s.held = s.held[:0]
	for _, at := range places {
		if at == 0 {
			s.held = append(s.held, nil)
			continue
		}
		s.held = append(s.held, s.record(at))
		s.disk.marks[at>>s.bits] |= blockUsed
		if change {
			s.keep(at)
			s.disk.marks[at>>s.bits] |= blockChanged
		}
	}
	return s.held
}

// holdInMemory is hold for a table without a disk, where a row is worth less than a call.
func (s *records) holdInMemory(places []place) []record {
	if cap(s.held) < together {
		s.held = make([]record, together)
	}
	held, size := s.held[:len(places)], s.words
	for i, at := range places {
		if at == 0 {
			held[i] = nil
			continue
		}
		first := int(at%blockRows) * size
		held[i] = s.blocks[at>>blockBits][first : first+size : first+size]
	}
	return held
}
