package shard

import (
	"iter"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
)

// A table is larger than the CPU caches and is accessed at random. Rows are therefore processed in batches, and each
// batch is prefetched while the previous one is processed.

// batches yields ranges [first, end) of ids, and prefetches the first words of each record one batch ahead.
func (s *records) batches(ids []rowID, words int) iter.Seq2[int, int] {
	return func(yield func(first, end int) bool) {
		s.prefetch(ids, words)
		for first := 0; first < len(ids); first += batchRows {
			end := min(first+batchRows, len(ids))
			s.prefetch(ids[end:], words)
			if !yield(first, end) {
				return
			}
		}
	}
}

// prefetch prefetches the records of the first batch of ids, except those on disk.
func (s *records) prefetch(ids []rowID, words int) {
	addresses, size, bits := s.addresses[:0], s.words, s.bits&31
	for _, at := range ids[:min(batchRows, len(ids))] {
		if at == 0 {
			continue
		}
		if block := s.blocks[at>>bits]; block != nil {
			addresses = append(addresses, (*byte)(unsafe.Pointer(&block[int(at&(1<<bits-1))*size])))
		}
	}
	kernel.Prefetch(addresses, 8*words)
	s.addresses = addresses
}

// prefetchIndex prefetches the index entries at which the probes for the first batch of keys start.
func (s *records) prefetchIndex(keys []uint64) {
	addresses := s.addresses[:0]
	for _, key := range keys[:min(batchRows, len(keys))] {
		addresses = append(addresses, (*byte)(unsafe.Pointer(&s.index[homeSlot(hashKey(key), len(s.index))])))
	}
	kernel.Prefetch(addresses, int(unsafe.Sizeof(entry{})))
	s.addresses = addresses
}

// getBatch returns the records of a batch of ids, with nil for ID 0. The caller must set change if it will modify them.
// They are valid until the next getBatch or evict.
func (s *records) getBatch(ids []rowID, change bool) []record {
	if s.disk == nil {
		if change && len(s.history.open) > 0 {
			for _, at := range ids {
				s.beforeWrite(at)
			}
		} else if change {
			for _, at := range ids {
				s.changes.markDirty(at, s.history.newest)
			}
		}
		return s.getBatchInMemory(ids)
	}
	s.evict()
	s.batch = s.batch[:0]
	for _, at := range ids {
		if at == 0 {
			s.batch = append(s.batch, nil)
			continue
		}
		s.batch = append(s.batch, s.record(at))
		s.disk.flags[at>>s.bits] |= blockUsed
		if change {
			s.beforeWrite(at)
			s.disk.flags[at>>s.bits] |= blockDirty
		}
	}
	return s.batch
}

// getBatchInMemory is the fast path for in-memory tables. It avoids a function call per row.
func (s *records) getBatchInMemory(ids []rowID) []record {
	if cap(s.batch) < batchRows {
		s.batch = make([]record, batchRows)
	}
	held, size := s.batch[:len(ids)], s.words
	for i, at := range ids {
		if at == 0 {
			held[i] = nil
			continue
		}
		first := int(at%blockRows) * size
		held[i] = s.blocks[at>>blockBits][first : first+size : first+size]
	}
	return held
}
