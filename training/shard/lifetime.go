package shard

import (
	"errors"
	"fmt"

	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// TableSpec configures the storage of an embedding table.
type TableSpec = optim.TableSpec

// ErrFull reports that a table exceeds its memory limit. Rows are never evicted, so the training job fails (S8).
var ErrFull = errors.New("the table is full")

// createRows creates the missing rows of an update. A key that is not yet admitted is only counted, and is removed from
// the update.
func (r *rows) createRows(version uint64, u *RowGradients) error {
	d, numKept := r.GradientDimension(), 0
	r.created = r.created[:0]
	for i, id := range r.ids {
		if i%batchRows == 0 && i+batchRows < len(r.ids) {
			r.records.prefetchMissing(r.ids[i+batchRows:], u.Keys[i+batchRows:])
		}
		if id == 0 {
			id = r.admit(version, u.Keys[i], u.Counts[i])
			if id == 0 {
				continue
			}
		}
		r.ids[numKept] = id
		if numKept < i {
			u.Keys[numKept] = u.Keys[i]
			u.Counts[numKept] = u.Counts[i]
			copy(u.Values[numKept*d:(numKept+1)*d], u.Values[i*d:])
		}
		numKept++
	}
	r.ids = r.ids[:numKept]
	u.Keys = u.Keys[:numKept]
	u.Counts = u.Counts[:numKept]
	u.Values = u.Values[:numKept*d]
	return r.checkLimit()
}

// checkLimit returns ErrFull if the tables of the partition are too large. It also updates the cache budget of an on-disk
// table.
func (r *rows) checkLimit() error {
	if r.limit == 0 {
		return nil
	}
	var total TableSize
	for _, table := range r.all {
		size := table.size()
		total.Rows += size.Rows
		total.Waiting += size.Waiting
		total.Bytes += size.Bytes
	}
	r.shareCache()
	if total.Bytes <= r.limit {
		return nil
	}
	return fmt.Errorf("table %s: %w: %d rows and %d keys awaiting admission exceed the limit of %d bytes per partition; "+
		"raise table.memory, or reduce the rows with table.admit_after or table.expire_after",
		r.Name, ErrFull, total.Rows, total.Waiting, r.limit)
}

// shareCache divides the memory that on-disk tables can spend on blocks in proportion to their sizes.
func (r *rows) shareCache() {
	if r.records.disk == nil {
		return
	}
	var fixedBytes, rowBytes uint64
	for _, table := range r.all {
		fixedBytes += uint64(table.records.overhead()) + table.waiting.bytes()
		rowBytes += table.records.bytes()
	}
	freeBytes := r.limit - min(fixedBytes, r.limit)
	for _, table := range r.all {
		share := float64(table.records.bytes()) / float64(max(rowBytes, 1))
		table.records.budget = table.records.overhead() + int(share*float64(freeBytes))
	}
}

// admit returns the record for a key that had none at lookup, or 0 if the key has too few references (S1).
func (r *rows) admit(version uint64, key uint64, count uint32) rowID {
	var prior sparse.Total
	if r.Spec.AdmitAfter > 1 {
		id := r.waiting.lookup(key)
		if id != 0 {
			prior = sparse.Total(r.waiting.record(id).count())
		}
		if prior.Add(count).References() < uint64(r.Spec.AdmitAfter) {
			if id == 0 {
				id, _ = r.waiting.insert(key)
			}
			row := r.waiting.recordForWrite(id)
			row.addReferences(count)
			if lastUsed := row.lastUsed(); version > lastUsed {
				r.waitingExpiry.touch(id, lastUsed, version)
				row[2] = version
			}
			return 0
		}
		if id != 0 {
			r.waiting.remove(key)
		}
	}
	id, created := r.records.insert(key)
	if created {
		row := r.records.record(id)
		row[1] = uint64(prior) * countUnit
		r.created = append(r.created, key)
		r.initialize(row)
		if r.records.disk == nil { // An on-disk row enters the digest after its first update; see apply.
			r.addToDigest(id, row)
		}
	}
	return id
}

// expiryIndex buckets records by their last use, so that expired ones are found without a full scan. Versions are
// grouped into periods, and records expire at period boundaries (S6).
type expiryIndex struct {
	ttl, period uint64             // in versions; 0 if records never expire
	oldest      uint64             // first period that has records
	seen        map[uint64][]rowID // records used in each period, including those used again later
}

// numPeriods is the number of periods in a row's lifetime. More make expiry more precise but use more memory.
const numPeriods = 8

func newExpiryIndex(ttl uint64) expiryIndex {
	x := expiryIndex{ttl: ttl}
	if ttl > 0 {
		x.period = max(ttl/numPeriods, 1)
		x.seen = make(map[uint64][]rowID)
	}
	return x
}

// touch records that a record is used in version. prevUse is its previous use, or 0 for a new record.
func (e *expiryIndex) touch(id rowID, prevUse, version uint64) {
	if e.ttl == 0 || version == sparse.Pinned || (prevUse != 0 && prevUse/e.period == version/e.period) {
		return
	}
	e.seen[version/e.period] = append(e.seen[version/e.period], id)
}

// expire calls end for every record that expires at version.
func (e *expiryIndex) expire(version uint64, s *records, end func(id rowID, row record)) {
	if e.ttl == 0 || version%e.period != 0 {
		return
	}
	for p := e.oldest; p*e.period+e.ttl <= version; p++ {
		kept := e.seen[p][:0]
		for _, id := range e.seen[p] {
			s.evict()
			switch row := s.record(id); {
			case row.hasFlag(flagFree|flagExpired) || row.lastUsed()/e.period != p:
			case row.lastUsed()+e.ttl <= version:
				end(id, s.recordForWrite(id))
			default:
				kept = append(kept, id)
			}
		}
		e.seen[p] = kept
		if len(kept) == 0 {
			delete(e.seen, p)
			if p == e.oldest {
				e.oldest++
			}
		}
	}
}

// expire marks the rows that expire at version. They stay readable in the previous version until purgeExpired.
func (r *rows) expire(version uint64) {
	version += r.Spec.Clock
	r.expiry.expire(version, &r.records, func(id rowID, row record) {
		if row.hasFlag(flagHashed) {
			r.removeFromDigest(row)
		}
		row[1] |= flagExpired
		r.expired = append(r.expired, id)
	})
	r.waitingExpiry.expire(version, &r.waiting, func(_ rowID, row record) { r.waiting.remove(row.key()) })
}

// purgeExpired frees the records of expired rows.
func (r *rows) purgeExpired() {
	for _, id := range r.expired {
		r.records.evict()
		r.records.remove(r.records.record(id).key())
	}
	r.expired = r.expired[:0]
}

// TableSize is the size of one partition's share of a table.
type TableSize struct {
	Rows    int
	Waiting int // keys awaiting admission
	Bytes   uint64
}

// size computes the size from the row count, not from allocated capacity, so the limit applies identically after a
// restore (S8). For an on-disk table it counts only the memory that cannot be spilled.
func (r *rows) size() TableSize {
	size := TableSize{Rows: r.records.length - len(r.expired), Waiting: r.waiting.length, Bytes: r.records.bytes() + r.waiting.bytes()}
	if r.records.disk != nil {
		size.Bytes = uint64(r.records.overhead()+minResidentBlocks*r.records.disk.blockBytes) + r.waiting.bytes()
	}
	return size
}
