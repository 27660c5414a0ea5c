package shard

import (
	"encoding/binary"
	"fmt"
	"hash"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// Table is what stays the same of a sparse table through all versions. It grows as records bring new keys; a partition holds
// the rows whose keys fall to it.
type Table struct {
	Name string
	// Dimension is the number of values that a model reads of a row.
	Dimension int
	Spec      TableSpec
	Optimizer optim.Optimizer
	// Seed is that of the training, for values that are rounded by chance.
	Seed uint64
	// OpenFile returns an empty file for a table of which a part is on disk (Spec.Disk).
	OpenFile func() (File, error)
	// Initialize writes the values that a row has before its first update. They follow from the key alone, so a row needs no
	// memory before a gradient comes for it.
	Initialize func(dst []float32, key uint64)
}

// rows holds the part of a table that belongs to a partition.
type rows struct {
	Table
	precision precision
	floats    int // that the values take in a record; the optimizer's state follows
	records   records
	use       usage
	gone      []place // rows that expired in the newest version

	// Keys that are not admitted yet, without values.
	waiting    records
	waitingUse usage

	limit uint64 // bytes; 0 means none

	// The last update: places of its rows, and what they were before (P3). keys is sorted, like those of the update.
	places []place
	keys   []uint64
	before []float32 // len(keys) × Dimension

	slots   [][]float32 // of the rows that are being updated: values, then each slot of state
	scratch []float32   // for one row
	block   []float32   // gradients that were lent, before they are scaled

	digest sparse.Digest // of all rows that are marked as hashed
	stale  []place       // of all others
	hasher sparse.Hasher
}

func newRows(t Table, partitions int) (*rows, error) {
	r := &rows{
		Table: t, precision: precisions[t.Spec.Precision], slots: make([][]float32, 1+t.Optimizer.Slots()),
		use: newUsage(uint64(t.Spec.ExpireAfter)), waitingUse: newUsage(uint64(t.Spec.ExpireAfter)),
		waiting: newRecords(0), limit: uint64(t.Spec.Memory) / uint64(partitions),
	}
	r.floats = r.precision.floats(t.Dimension)
	if !t.Spec.Disk {
		r.records = newRecords(r.floats + r.stateWidth())
		return r, nil
	}
	var err error
	r.records, err = newDiskRecords(r.floats+r.stateWidth(), t.OpenFile)
	r.records.most = int(r.limit)
	return r, err
}

// restore adds rows of a state, or keys that wait for theirs.
func (r *rows) restore(s *sparse.Rows, waiting bool) error {
	records, use, width := &r.records, &r.use, r.width()
	if waiting {
		records, use, width = &r.waiting, &r.waitingUse, 0
	}
	n := len(s.Keys)
	if n > 0 && s.Width != width || len(s.Values) != n*s.Width || len(s.Counts) != n || len(s.Used) != n {
		return fmt.Errorf("table %s: row size mismatch: got %d rows with %d values each, expected %d values per row", r.Name, n, s.Width, width)
	}
	records.reserve(records.length + n)
	for i, key := range s.Keys {
		if records.shrink(); i%together == 0 && len(records.index) > 0 {
			records.expectEntries(s.Keys[i:])
		}
		at, born := records.insert(key)
		if !born {
			return fmt.Errorf("table %s: duplicate key %016x", r.Name, key)
		}
		row := records.record(at)
		row[1], row[2] = s.Counts[i]*countUnit, s.Used[i]
		use.note(at, 0, row.used())
		if !waiting {
			values := s.Row(i)
			r.precision.store(row.values(), values[:r.Dimension])
			copy(row.values()[r.floats:], values[r.Dimension:])
			r.enterDigest(at, row)
		}
	}
	return records.failure()
}

// stateWidth is the number of the optimizer's values for a row, width that of all its values.
func (r *rows) stateWidth() int { return r.Optimizer.Slots() * r.Optimizer.StateOf(r.Dimension) }
func (r *rows) width() int      { return r.Dimension + r.stateWidth() }

// initialize gives a new row its first values.
func (r *rows) initialize(row record) {
	if r.precision == single {
		r.Initialize(row.values()[:r.Dimension], row.key())
		return
	}
	r.scratch = sparse.Resize(r.scratch, r.Dimension)
	r.Initialize(r.scratch, row.key())
	r.precision.store(row.values(), r.scratch)
}

// initial writes what a key without a row reads as.
func (r *rows) initial(dst []float32, key uint64) {
	r.Initialize(dst, key)
	if r.precision != single {
		r.scratch = sparse.Resize(r.scratch, r.floats)
		r.precision.store(r.scratch, dst)
		r.precision.load(dst, r.scratch)
	}
}

// read writes the newest values of some rows to dst, and notes where they are. Keys without a row have their initial values.
func (r *rows) read(dst []float32, names *Names) error {
	r.load(dst, names, markGone)
	return r.records.failure()
}

// readBefore does the same for the version before the last update.
func (r *rows) readBefore(dst []float32, names *Names) error {
	r.load(dst, names, 0)
	d := r.Dimension
	for i, key := range names.Keys {
		if j, changed := slices.BinarySearch(r.keys, key); changed {
			copy(dst[i*d:(i+1)*d], r.before[j*d:])
		}
	}
	return r.records.failure()
}

// load finds and reads some rows. Those with a mark count as absent.
func (r *rows) load(dst []float32, names *Names, absent uint64) {
	d := r.Dimension
	names.places = sparse.Resize(names.places, len(names.Keys))
	r.records.guess(names.places, names.Keys)
	for first, end := range r.records.batches(names.places, headerWords+(r.floats+1)/2) {
		places, keys := names.places[first:end], names.Keys[first:end]
		r.records.confirm(places, keys)
		for i, row := range r.records.hold(places, false) {
			switch {
			case row == nil || row.is(absent):
				places[i] = 0
				r.initial(dst[:d], keys[i])
			case d == 1 && r.precision == single:
				dst[0] = row.values()[0]
			default:
				r.precision.load(dst[:d], row.values())
			}
			dst = dst[d:]
		}
	}
}

// apply makes the next version of the table from the summed gradient, which it scales in place. Rows are born here.
// updates is their number so far, this one included, which the optimizer counts by. The error is ErrFull or ErrDisk.
//
// The optimizers and their kernels are those of the dense parameters.
func (r *rows) apply(version, updates uint64, u *RowGradients, scale float32) error {
	version += r.Spec.Clock
	r.bury()
	r.places = sparse.Resize(r.places, len(u.Keys))
	if len(u.places) == len(u.Keys) {
		copy(r.places, u.places)
	} else {
		r.records.find(r.places, u.Keys)
	}
	if r.Spec.AdmitAfter > 1 {
		u.keep() // Rows that are not admitted leave the update.
	}
	if err := r.bear(version, u); err != nil {
		return err
	}
	n, d := len(u.Keys), r.Dimension
	r.keys = append(r.keys[:0], u.Keys...)
	r.before = sparse.Resize(r.before, n*d)
	step := r.Optimizer.Step(0, updates)
	for first, end := range r.records.batches(r.places, r.records.words) {
		before, gradient := r.before[first*d:end*d], u.Values[first*d:end*d]
		named := r.records.hold(r.places[first:end], true)
		r.count(version, named, r.places[first:end], u.Counts[first:end])
		if u.lent && !planted.Is(planted.ScalesLent) {
			r.block = append(r.block[:0], gradient...)
			gradient = r.block
		}
		if scale > 0 {
			kernel.Scale(scale, gradient)
		}
		if d >= wideRow && r.precision == single {
			r.updateWide(&step, named, before, gradient, scale)
		} else {
			r.updateNarrow(&step, version, named, before, gradient, scale)
		}
		if r.records.disk != nil {
			for i, row := range named {
				r.enterDigest(r.places[first+i], row)
			}
		}
	}
	return r.records.failure()
}

// count notes how often rows are named in a version.
func (r *rows) count(version uint64, named []record, places []place, counts []uint32) {
	for i, row := range named {
		if row.is(markHashed) {
			r.leaveDigest(row)
			if r.records.disk == nil {
				r.stale = append(r.stale, places[i])
			}
		}
		row[1] += uint64(counts[i]) * countUnit
		if used := row.used(); version > used { // Replicas that do not share their steps may come late.
			r.use.note(places[i], used, version)
			row[2] = version
		}
	}
}

// wideRow is the dimension from which a row is worth a call of the optimizer.
const wideRow = 16

// updateWide updates each row where it is.
func (r *rows) updateWide(step *optim.Step, named []record, before, gradient []float32, scale float32) {
	d, state := r.Dimension, r.Optimizer.StateOf(r.Dimension)
	for i, row := range named {
		row := row.values()
		copy(before[i*d:(i+1)*d], row)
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

// updateNarrow gathers some rows, updates them side by side and writes them back.
func (r *rows) updateNarrow(step *optim.Step, version uint64, named []record, before, gradient []float32, scale float32) {
	r.slots[0] = sparse.Resize(r.slots[0], len(gradient))
	for slot := range r.slots[1:] {
		r.slots[1+slot] = sparse.Resize(r.slots[1+slot], len(named)*r.Optimizer.StateOf(r.Dimension))
	}
	r.gather(named)
	copy(before, r.slots[0])
	if scale == 0 {
		return
	}
	step.UpdateRows(r.Dimension, r.slots[0], r.slots[1:], gradient)
	if r.precision != single {
		r.round(version, named)
	}
	r.scatter(named)
}

// gather copies rows side by side, each slot apart.
func (r *rows) gather(named []record) {
	d, state := r.Dimension, r.Optimizer.StateOf(r.Dimension)
	for i, row := range named {
		row := row.values()
		if d == 1 && r.precision == single {
			for slot, values := range r.slots {
				values[i] = row[slot]
			}
			continue
		}
		r.precision.load(r.slots[0][i*d:(i+1)*d], row)
		for slot, values := range r.slots[1:] {
			copy(values[i*state:(i+1)*state], row[r.floats+slot*state:])
		}
	}
}

// scatter writes them back.
func (r *rows) scatter(named []record) {
	d, state := r.Dimension, r.Optimizer.StateOf(r.Dimension)
	for i, row := range named {
		row := row.values()
		if d == 1 && r.precision == single {
			for slot, values := range r.slots {
				row[slot] = values[i]
			}
			continue
		}
		r.precision.store(row, r.slots[0][i*d:(i+1)*d])
		for slot, values := range r.slots[1:] {
			copy(row[r.floats+slot*state:], values[i*state:(i+1)*state])
		}
	}
}

// round makes the new values of gathered rows fit into their memory.
func (r *rows) round(version uint64, named []record) {
	d := r.Dimension
	r.scratch = sparse.Resize(r.scratch, d)
	for i, row := range named {
		// Four draws come together, so every version begins with new ones.
		random.Uniform(r.scratch, rounding(r.Seed, row.key()), version*uint64((d+3)&^3))
		r.precision.round(r.slots[0][i*d:(i+1)*d], r.scratch)
	}
}

// enterDigest puts a row into the digest as it is. In memory that waits until somebody asks for the digest, and a row pays once for
// however many updates it has seen by then. On disk it would have to be fetched again.
func (r *rows) enterDigest(at place, row record) {
	if r.records.disk == nil {
		r.stale = append(r.stale, at)
		return
	}
	row[1] |= markHashed
	r.hasher.Add(&r.digest, row.key(), r.modelValues(row))
}

// leaveDigest takes a row out of the digest, before it changes.
func (r *rows) leaveDigest(row record) {
	row[1] -= markHashed
	r.hasher.Remove(&r.digest, row.key(), r.modelValues(row))
}

// modelValues returns what a model reads of a row. It is valid until the next call.
func (r *rows) modelValues(row record) []float32 {
	if r.precision == single {
		return row.values()[:r.Dimension]
	}
	r.scratch = sparse.Resize(r.scratch, r.Dimension)
	r.precision.load(r.scratch, row.values())
	return r.scratch
}

// current returns the digest of the newest values of all rows.
func (r *rows) current() sparse.Digest {
	for _, at := range r.stale {
		row := r.records.record(at)
		if row.is(markHashed | markGone | markFree) {
			continue // It was removed, and perhaps another row has its place.
		}
		row[1] |= markHashed
		r.hasher.Add(&r.digest, row.key(), r.modelValues(row))
	}
	r.stale = r.stale[:0]
	return r.digest
}

// reset empties some rows, whose memory is used again.
func (r *rows) reset(s *sparse.Rows) {
	s.Keys, s.Counts, s.Used, s.Values, s.Width = s.Keys[:0], s.Counts[:0], s.Used[:0], s.Values[:0], r.width()
}

// append adds a record to some rows, without values if these have none.
func (r *rows) append(s *sparse.Rows, row record) {
	s.Keys, s.Counts, s.Used = append(s.Keys, row.key()), append(s.Counts, row.count()), append(s.Used, row.used())
	if s.Width > 0 {
		s.Values = append(s.Values, r.modelValues(row)...)
		s.Values = append(s.Values, row.values()[r.floats:r.floats+r.stateWidth()]...)
	}
}

// link writes what the last update made of its rows: key, occurrences and all values, little-endian, by key.
func (r *rows) link(h hash.Hash) {
	var buffer []byte
	for _, at := range r.places {
		r.records.shrink()
		row := r.records.record(at)
		buffer = binary.LittleEndian.AppendUint64(buffer[:0], row.key())
		buffer = binary.LittleEndian.AppendUint64(buffer, row.count())
		for _, values := range [...][]float32{r.modelValues(row), row.values()[r.floats : r.floats+r.stateWidth()]} {
			for _, value := range values {
				buffer = binary.LittleEndian.AppendUint32(buffer, math.Float32bits(value))
			}
		}
		h.Write(buffer)
	}
}
