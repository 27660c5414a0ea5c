package shard

import (
	"iter"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
)

// A table is larger than the CPU caches and is accessed at random. Rows are therefore processed in batches, and each
// batch is prefetched while the previous one is processed.

// batches yields ranges [first, end) of ids, and prefetches the first words of each record one batch ahead.
func (rs *records) batches(ids []rowID, words int) iter.Seq2[int, int] {
	return func(yield func(first, end int) bool) {
		rs.prefetch(ids, words)
		for first := 0; first < len(ids); first += batchRows {
			end := min(first+batchRows, len(ids))
			rs.prefetch(ids[end:], words)
			if !yield(first, end) {
				return
			}
		}
	}
}

// prefetch prefetches the records of the first batch of ids, except those on disk.
func (rs *records) prefetch(ids []rowID, words int) {
	addresses, size, bits := rs.addresses[:0], rs.words, rs.bits&31
	for _, id := range ids[:min(batchRows, len(ids))] {
		if id == 0 {
			continue
		}
		if block := rs.blocks[id>>bits]; block != nil {
			addresses = append(addresses, (*byte)(unsafe.Pointer(&block[int(id&(1<<bits-1))*size])))
		}
	}
	kernel.Prefetch(addresses, 8*words)
	rs.addresses = addresses
}

// prefetchIndex prefetches the index entries at which the probes for the first batch of keys start.
func (rs *records) prefetchIndex(keys []uint64) {
	addresses := rs.addresses[:0]
	for _, key := range keys[:min(batchRows, len(keys))] {
		addresses = append(addresses, (*byte)(unsafe.Pointer(&rs.index[homeSlot(hashKey(key), len(rs.index))])))
	}
	kernel.Prefetch(addresses, int(unsafe.Sizeof(entry{})))
	rs.addresses = addresses
}

// prefetchMissing is prefetchIndex for only those keys whose ID is 0.
func (rs *records) prefetchMissing(ids []rowID, keys []uint64) {
	addresses := rs.addresses[:0]
	for i, id := range ids[:min(batchRows, len(ids))] {
		if id == 0 && len(rs.index) > 0 {
			addresses = append(addresses, (*byte)(unsafe.Pointer(&rs.index[homeSlot(hashKey(keys[i]), len(rs.index))])))
		}
	}
	kernel.Prefetch(addresses, int(unsafe.Sizeof(entry{})))
	rs.addresses = addresses
}

// getBatch returns the records of a batch of ids, with nil for ID 0. The caller must set forWrite to modify them.
// They are valid until the next getBatch or evict.
func (rs *records) getBatch(ids []rowID, forWrite bool) []record {
	if rs.disk == nil {
		if forWrite && len(rs.history.open) > 0 {
			for _, id := range ids {
				rs.beforeWrite(id)
			}
		} else if forWrite {
			for _, id := range ids {
				rs.changes.recent.Add(uint32(id))
			}
		}
		return rs.getBatchInMemory(ids)
	}
	rs.evict()
	rs.batch = rs.batch[:0]
	for _, id := range ids {
		if id == 0 {
			rs.batch = append(rs.batch, nil)
			continue
		}
		rs.batch = append(rs.batch, rs.record(id))
		rs.disk.flags[id>>rs.bits] |= blockUsed
		if forWrite {
			rs.beforeWrite(id)
			rs.disk.flags[id>>rs.bits] |= blockDirty
		}
	}
	return rs.batch
}

// getBatchInMemory is the fast path for in-memory tables. It avoids a function call per row.
func (rs *records) getBatchInMemory(ids []rowID) []record {
	if cap(rs.batch) < batchRows {
		rs.batch = make([]record, batchRows)
	}
	batch, size := rs.batch[:len(ids)], rs.words
	for i, id := range ids {
		if id == 0 {
			batch[i] = nil
			continue
		}
		first := int(id%blockRows) * size
		batch[i] = rs.blocks[id>>blockBits][first : first+size : first+size]
	}
	return batch
}
