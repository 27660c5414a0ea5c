package shard

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// Table is the immutable configuration of an embedding table. The table grows as new keys appear, and each partition
// holds the rows in its key range.
type Table struct {
	Name string
	// Dimension is the number of values per row, without optimizer state.
	Dimension int
	// Spec is the same for all tables of a job, which share its memory limit.
	Spec      TableSpec
	Optimizer optim.Optimizer
	// Frozen makes the rows keep their initial values. Updates only create and count them, so Optimizer must have no state.
	Frozen bool
	// Seed is the job's seed, for stochastic rounding.
	Seed uint64
	// OpenFile returns an empty scratch file. It is used if Spec.Disk is set.
	OpenFile func() (File, error)
	// Initialize writes a row's initial values. They depend only on the key, so a row needs no memory before its first
	// gradient.
	Initialize func(dst []float32, key uint64)
}

// GradientDimension returns the number of values in the gradient of a row.
func (t *Table) GradientDimension() int {
	if t.Frozen {
		return 0
	}
	return t.Dimension
}

// rows holds one partition's share of a table.
type rows struct {
	Table
	precision  precision
	valueWords int // float32 units that the values occupy in a record; the optimizer state follows
	records    records
	expiry     expiryIndex
	expired    []rowID // rows that expired in the latest version

	// Keys awaiting admission, without values.
	waiting       records
	waitingExpiry expiryIndex

	limit uint64  // bytes of all tables of the partition; 0 means none
	all   []*rows // those tables

	// The rows of the last update and their previous values (P3, S5). keys is sorted.
	ids        []rowID
	keys       []uint64
	prevValues []float32 // len(keys) × Dimension
	created    []uint64  // the keys whose rows the update has created, ascending

	slots   [][]float32 // scratch for the rows being updated: values, then each slot of state
	scratch []float32   // for one row
	block   []float32   // copy of borrowed gradients, to be scaled

	digest sparse.Digest // the digest of all rows with flagHashed
	stale  []rowID       // rows that are not yet in the digest
	hasher sparse.Hasher
	// hashing computes the digest of an earlier version, or is nil. It holds the rows that were stale then.
	hashing *tableHashing

	resident *residentRows // nil unless a hosting worker has the latest rows
}

// newRows returns an empty table, which is one of numTables.
func newRows(t Table, partitions, numTables int) (*rows, error) {
	r := &rows{
		Table: t, precision: precisions[t.Spec.Precision], slots: make([][]float32, 1+t.Optimizer.Slots()),
		expiry: newExpiryIndex(uint64(t.Spec.ExpireAfter)), waitingExpiry: newExpiryIndex(uint64(t.Spec.ExpireAfter)),
		waiting: newRecords(0), limit: uint64(t.Spec.Memory) / uint64(partitions),
	}
	r.valueWords = r.precision.floats(t.Dimension)
	if !t.Spec.Disk {
		r.records = newRecords(r.valueWords + r.stateWidth())
		return r, nil
	}
	var err error
	r.records, err = newDiskRecords(r.valueWords+r.stateWidth(), t.OpenFile)
	r.records.budget = int(r.limit) / numTables
	return r, err
}

// restore adds saved rows or, if waiting is set, saved keys awaiting admission.
func (r *rows) restore(s *sparse.Rows, waiting bool) error {
	records, expiry, width := &r.records, &r.expiry, r.width()
	if waiting {
		records, expiry, width = &r.waiting, &r.waitingExpiry, 0
	}
	n := len(s.Keys)
	if (n > 0 && s.Width != width) || len(s.Values) != n*s.Width || len(s.Counts) != n || len(s.Used) != n {
		return fmt.Errorf("table %s: row size mismatch: got %d rows with %d values each, expected %d values per row", r.Name, n, s.Width, width)
	}
	records.reserve(records.length + n)
	for i, key := range s.Keys {
		records.evict()
		if i%batchRows == 0 && len(records.index) > 0 {
			records.prefetchIndex(s.Keys[i:])
		}
		id, created := records.insert(key)
		if !created {
			return fmt.Errorf("table %s: duplicate key %016x", r.Name, key)
		}
		row := records.record(id)
		row[1] = s.Counts[i] * countUnit
		row[2] = s.Used[i]
		expiry.touch(id, 0, row.lastUsed())
		if !waiting {
			values := s.Row(i)
			r.precision.store(row.values(), values[:r.Dimension])
			copy(row.values()[r.valueWords:], values[r.Dimension:])
			r.addToDigest(id, row)
		}
		if waiting || r.precision == fp32 || bytes.Equal(raw.Bytes(r.modelValues(row)), raw.Bytes(s.Row(i)[:r.Dimension])) {
			records.changes.recent.Remove(uint32(id)) // It is what was saved, without rounding.
		}
	}
	return records.diskErr()
}

// pin adds rows that never expire and need no admission. A key that already has a row keeps its values.
func (r *rows) pin(s *sparse.Rows) error {
	if len(s.Keys) > 0 && s.Width != r.Dimension {
		return fmt.Errorf("table %s: the initial rows have %d values, expected %d", r.Name, s.Width, r.Dimension)
	}
	for i, key := range s.Keys {
		r.records.evict()
		id, created := r.records.insert(key)
		row := r.records.recordForWrite(id)
		row[2] = sparse.Pinned
		if created {
			row[1] = s.Counts[i] * countUnit
			r.precision.store(row.values(), s.Row(i))
			r.addToDigest(id, row)
		}
		if r.waiting.length > 0 && r.waiting.lookup(key) != 0 {
			r.waiting.remove(key)
		}
	}
	return cmp.Or(r.records.diskErr(), r.checkLimit())
}

// stateWidth returns the number of optimizer values per row, and width the number of all values.
func (r *rows) stateWidth() int { return r.Optimizer.Slots() * r.Optimizer.StateOf(r.Dimension) }
func (r *rows) width() int      { return r.Dimension + r.stateWidth() }

// initialize sets the initial values of a new row.
func (r *rows) initialize(row record) {
	if r.precision == fp32 {
		r.Initialize(row.values()[:r.Dimension], row.key())
		return
	}
	r.scratch = sparse.Resize(r.scratch, r.Dimension)
	r.Initialize(r.scratch, row.key())
	r.precision.store(row.values(), r.scratch)
}

// initial writes the values of a key that has no row.
func (r *rows) initial(dst []float32, key uint64) {
	r.Initialize(dst, key)
	if r.precision != fp32 {
		r.scratch = sparse.Resize(r.scratch, r.valueWords)
		r.precision.store(r.scratch, dst)
		r.precision.load(dst, r.scratch)
	}
}

// read writes the latest values of the rows in names to dst, and caches their IDs. A key without a row reads as its
// initial values.
func (r *rows) read(dst []float32, names *Names) error {
	r.load(dst, names, flagExpired)
	return r.records.diskErr()
}

// readPrevious is like read for the previous version.
func (r *rows) readPrevious(dst []float32, names *Names) error {
	r.load(dst, names, 0)
	d := r.Dimension
	for i, key := range names.Keys {
		if j, changed := slices.BinarySearch(r.keys, key); changed {
			copy(dst[i*d:(i+1)*d], r.prevValues[j*d:])
		}
		if !names.OnlyStored {
			continue
		}
		if _, isNew := slices.BinarySearch(r.created, key); isNew {
			clear(dst[i*d : (i+1)*d])
		}
	}
	return r.records.diskErr()
}

// load looks up and reads rows. It treats a row as missing if the row has any of the flags in the absent mask.
func (r *rows) load(dst []float32, names *Names, absent uint64) {
	d := r.Dimension
	names.ids = sparse.Resize(names.ids, len(names.Keys))
	r.records.findByHash(names.ids, names.Keys)
	for first, end := range r.records.batches(names.ids, headerWords+(r.valueWords+1)/2) {
		ids, keys := names.ids[first:end], names.Keys[first:end]
		r.records.verifyKeys(ids, keys)
		for i, row := range r.records.getBatch(ids, false) {
			switch {
			case row == nil || row.hasFlag(absent):
				ids[i] = 0
				if names.OnlyStored {
					clear(dst[:d])
				} else {
					r.initial(dst[:d], keys[i])
				}
			case d == 1 && r.precision == fp32:
				dst[0] = row.values()[0]
			default:
				r.precision.load(dst[:d], row.values())
			}
			dst = dst[d:]
		}
	}
}

// apply updates the table with the summed gradient, which it scales in place, and creates missing rows. updates is the
// optimizer's step count, including this update. The error is ErrFull or ErrDisk.
//
// Rows use the same optimizers and kernels as the dense parameters.
func (r *rows) apply(version, updates uint64, u *RowGradients, scale float32) error {
	version += r.Spec.Clock
	step := r.Optimizer.Step(0, updates)
	if u.isResident {
		r.applyResident(version, &step, u.Values, scale)
		return nil
	}
	r.writeBack()
	r.resident = nil
	r.purgeExpired()
	r.ids = sparse.Resize(r.ids, len(u.Keys))
	if len(u.ids) == len(u.Keys) {
		copy(r.ids, u.ids)
	} else {
		r.records.find(r.ids, u.Keys)
	}
	if r.Spec.AdmitAfter > 1 {
		u.copyBorrowed() // createRows compacts the values, so they must not be borrowed.
	}
	if err := r.createRows(version, u); err != nil {
		return err
	}
	if r.Frozen {
		return r.count(version, u)
	}
	n, d := len(u.Keys), r.Dimension
	r.keys = append(r.keys[:0], u.Keys...)
	r.prevValues = sparse.Resize(r.prevValues, n*d)
	for first, end := range r.records.batches(r.ids, r.records.words) {
		prevValues := r.prevValues[first*d : end*d]
		gradient := u.Values[first*d : end*d]
		batch := r.records.getBatch(r.ids[first:end], true)
		r.countReferences(version, batch, r.ids[first:end], u.Counts[first:end])
		if u.borrowed { // The worker may resend this memory (W3).
			r.block = append(r.block[:0], gradient...)
			gradient = r.block
		}
		if scale > 0 {
			kernel.Scale(scale, gradient)
		}
		if d >= wideRow && r.precision == fp32 {
			r.updateWide(&step, batch, prevValues, gradient, scale)
		} else {
			r.updateNarrow(&step, version, batch, prevValues, gradient, scale)
		}
		r.rehashSpillable(batch, r.ids[first:end])
	}
	return r.records.diskErr()
}

// count is the update of a frozen table, once its rows exist.
func (r *rows) count(version uint64, u *RowGradients) error {
	for first, end := range r.records.batches(r.ids, headerWords) {
		batch := r.records.getBatch(r.ids[first:end], true)
		r.countReferences(version, batch, r.ids[first:end], u.Counts[first:end])
		r.rehashSpillable(batch, r.ids[first:end])
	}
	return r.records.diskErr()
}

// rehashSpillable adds the updated rows of an on-disk table to the digest, while they are in memory.
func (r *rows) rehashSpillable(batch []record, ids []rowID) {
	if r.records.disk == nil {
		return
	}
	for i, row := range batch {
		r.addToDigest(ids[i], row)
	}
}

// countReferences updates the reference counts and last-use versions of a batch of rows.
func (r *rows) countReferences(version uint64, batch []record, ids []rowID, counts []uint32) {
	for i, row := range batch {
		if row.hasFlag(flagHashed) {
			r.removeFromDigest(row)
			if r.records.disk == nil {
				r.stale = append(r.stale, ids[i])
			}
		}
		row.addReferences(counts[i])
		if lastUsed := row.lastUsed(); version > lastUsed { // In ssp and async, older steps may arrive later.
			r.expiry.touch(ids[i], lastUsed, version)
			row[2] = version
		}
	}
}

// wideRow is the smallest dimension at which one optimizer call per row is faster than gathering.
const wideRow = 16

// updateWide updates each row in place.
func (r *rows) updateWide(step *optim.Step, batch []record, prevValues, gradient []float32, scale float32) {
	d, state := r.Dimension, r.Optimizer.StateOf(r.Dimension)
	for i, row := range batch {
		row := row.values()
		copy(prevValues[i*d:(i+1)*d], row)
		if scale == 0 {
			continue
		}
		r.slots[0] = row[:d]
		for slot := range r.slots[1:] {
			r.slots[1+slot] = row[d+slot*state : d+(slot+1)*state]
		}
		step.UpdateRows(d, r.slots[0], r.slots[1:], gradient[i*d:(i+1)*d])
	}
}

// updateNarrow gathers rows, updates them in one optimizer call, and scatters them back.
func (r *rows) updateNarrow(step *optim.Step, version uint64, batch []record, prevValues, gradient []float32, scale float32) {
	r.slots[0] = sparse.Resize(r.slots[0], len(gradient))
	for slot := range r.slots[1:] {
		r.slots[1+slot] = sparse.Resize(r.slots[1+slot], len(batch)*r.Optimizer.StateOf(r.Dimension))
	}
	r.gather(batch)
	copy(prevValues, r.slots[0])
	if scale == 0 {
		return
	}
	step.UpdateRows(r.Dimension, r.slots[0], r.slots[1:], gradient)
	if r.precision != fp32 {
		r.round(version, batch)
	}
	r.scatter(batch)
}

// gather copies rows into one contiguous buffer per slot.
func (r *rows) gather(batch []record) {
	d, state := r.Dimension, r.Optimizer.StateOf(r.Dimension)
	for i, row := range batch {
		row := row.values()
		if d == 1 && r.precision == fp32 {
			for slot, values := range r.slots {
				values[i] = row[slot]
			}
			continue
		}
		r.precision.load(r.slots[0][i*d:(i+1)*d], row)
		for slot, values := range r.slots[1:] {
			copy(values[i*state:(i+1)*state], row[r.valueWords+slot*state:])
		}
	}
}

// scatter is the inverse of gather.
func (r *rows) scatter(batch []record) {
	d, state := r.Dimension, r.Optimizer.StateOf(r.Dimension)
	for i, row := range batch {
		row := row.values()
		if d == 1 && r.precision == fp32 {
			for slot, values := range r.slots {
				row[slot] = values[i]
			}
			continue
		}
		r.precision.store(row, r.slots[0][i*d:(i+1)*d])
		for slot, values := range r.slots[1:] {
			copy(row[r.valueWords+slot*state:], values[i*state:(i+1)*state])
		}
	}
}

// round rounds the gathered values to the table's precision.
func (r *rows) round(version uint64, batch []record) {
	d := r.Dimension
	r.scratch = sparse.Resize(r.scratch, d)
	for i, row := range batch {
		// Random numbers are generated in groups of four, so each version starts at a new group.
		random.Uniform(r.scratch, roundingKey(r.Seed, row.key()), version*uint64((d+3)&^3))
		r.precision.round(r.slots[0][i*d:(i+1)*d], r.scratch)
	}
}

// modelValues returns a row's values as float32, without optimizer state. They are valid until the next call.
func (r *rows) modelValues(row record) []float32 {
	if r.precision == fp32 {
		return row.values()[:r.Dimension]
	}
	r.scratch = sparse.Resize(r.scratch, r.Dimension)
	r.precision.load(r.scratch, row.values())
	return r.scratch
}

// reset empties s and keeps its buffers.
func (r *rows) reset(s *sparse.Rows) {
	s.Keys = s.Keys[:0]
	s.Counts = s.Counts[:0]
	s.Used = s.Used[:0]
	s.Values = s.Values[:0]
	s.Width = r.width()
}

// append appends a record to s, without values if s.Width is 0.
func (r *rows) append(s *sparse.Rows, row record) {
	s.Keys = append(s.Keys, row.key())
	s.Counts = append(s.Counts, row.count())
	s.Used = append(s.Used, row.lastUsed())
	if s.Width > 0 {
		s.Values = append(s.Values, r.modelValues(row)...)
		s.Values = append(s.Values, row.values()[r.valueWords:r.valueWords+r.stateWidth()]...)
	}
}

// hashLastUpdate writes the rows of the last update to h in key order: key, reference count and all values,
// little-endian.
func (r *rows) hashLastUpdate(h hash.Hash) {
	var buffer []byte
	for _, id := range r.ids {
		r.records.evict()
		row := r.records.record(id)
		buffer = binary.LittleEndian.AppendUint64(buffer[:0], row.key())
		buffer = binary.LittleEndian.AppendUint64(buffer, row.count())
		for _, values := range [...][]float32{r.modelValues(row), row.values()[r.valueWords : r.valueWords+r.stateWidth()]} {
			for _, value := range values {
				buffer = binary.LittleEndian.AppendUint32(buffer, math.Float32bits(value))
			}
		}
		h.Write(buffer)
	}
}
