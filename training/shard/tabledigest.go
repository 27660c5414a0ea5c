package shard

import (
	"math"

	"github.com/weir-ml/weir/model/sparse"
)

// addToDigest adds a row to the table digest. An in-memory row is hashed lazily, once per digest request however often
// it changed. An on-disk row is hashed now, to avoid fetching it again.
func (r *rows) addToDigest(id rowID, row record) {
	if r.records.disk == nil {
		r.stale = append(r.stale, id)
		return
	}
	row[1] |= flagHashed
	r.hasher.Add(&r.digest, row.key(), r.modelValues(row))
}

// removeFromDigest removes a row from the digest. It must be called before the row changes.
func (r *rows) removeFromDigest(row record) {
	row[1] -= flagHashed
	r.hasher.Remove(&r.digest, row.key(), r.modelValues(row))
}

// hashStale adds a stale row to a digest, and marks it as hashed.
func (r *rows) hashStale(digest *sparse.Digest, row record) {
	if !row.hasFlag(flagHashed | flagExpired | flagFree) { // The row may have been removed, and its ID reused.
		row[1] |= flagHashed
		r.hasher.Add(digest, row.key(), r.modelValues(row))
	}
}

// currentDigest hashes the pending rows and returns the table digest.
func (r *rows) currentDigest() sparse.Digest {
	r.continueHashing(math.MaxInt)
	for _, id := range r.stale {
		r.hashStale(&r.digest, r.records.record(id))
	}
	r.stale = r.stale[:0]
	return r.digest
}

// Hashing computes the table digests of one version in small steps, while training continues (H8). Its methods must be
// called under the partition's lock.
type Hashing struct{ tables []*tableHashing }

// tableHashing is the Hashing of one table.
type tableHashing struct {
	rows    *rows
	digest  sparse.Digest // of the version, without the pending rows
	pending []rowID
	view    *view // keeps the pending rows as of the version; nil if there are none
}

// BeginHashing starts to compute the digests of the latest version. The caller must Close the result before the next call.
func (p *Partition) BeginHashing() *Hashing {
	p.writeBack()
	h := new(Hashing)
	for _, r := range p.tables {
		t := &tableHashing{rows: r, digest: r.digest}
		if len(r.stale) > 0 {
			t.pending, t.view = r.stale, r.records.history.snapshot(int(r.records.next))
			r.stale, r.hashing = nil, t
		}
		h.tables = append(h.tables, t)
	}
	return h
}

// Continue hashes at most limit rows. It returns the digests once they are complete.
func (h *Hashing) Continue(limit int) (digests []sparse.Digest, isDone bool) {
	for _, t := range h.tables {
		if t.view != nil {
			limit -= t.rows.continueHashing(limit)
		}
		if t.view != nil {
			return nil, false
		}
		digests = append(digests, t.digest)
	}
	return digests, true
}

// Close abandons the computation, unless it is complete. Continue must not be called afterward.
func (h *Hashing) Close() {
	for _, t := range h.tables {
		t.close()
	}
}

func (t *tableHashing) close() {
	if t.view != nil {
		r := t.rows
		r.records.history.close(t.view)
		r.stale, r.hashing = append(r.stale, t.pending...), nil
		t.pending, t.view = nil, nil
	}
}

// continueHashing hashes at most limit rows for r.hashing, and returns their number. A row that has not changed since
// counts for the latest version too.
func (r *rows) continueHashing(limit int) int {
	t := r.hashing
	if t == nil {
		return 0
	}
	n := min(limit, len(t.pending))
	var unchanged sparse.Digest
	for _, id := range t.pending[:n] {
		if slot, hasChanged := r.records.history.find(t.view, uint32(id)); hasChanged {
			r.hashStale(&t.digest, r.records.preimage(slot))
			r.stale = append(r.stale, id)
		} else {
			r.hashStale(&unchanged, r.records.record(id))
		}
	}
	t.digest.Join(unchanged)
	r.digest.Join(unchanged)
	t.pending = t.pending[n:]
	if len(t.pending) == 0 {
		t.close()
	}
	return n
}
