package shard

// RowMemory bounds the memory that one copy of some embedding rows needs, over all partitions (S14).
type RowMemory struct {
	// Least is the number of bytes that the rows certainly take, as they count against TableSpec.Memory.
	Least uint64
	// Enough is the number of bytes to reserve for them.
	Enough uint64
}

// RowMemory returns the memory of the given numbers of rows and of keys that await admission, if none is on disk.
func (t *Table) RowMemory(rows, waiting uint64) RowMemory {
	// A record also has an index entry at the lowest load, and entries in the lists for digests, snapshots and expiry.
	const bookkeepingBytes = 24
	values := precisions[t.Spec.Precision].floats(t.Dimension) + t.Optimizer.Slots()*t.Optimizer.StateOf(t.Dimension)
	least := rows*recordBytes(recordWords(values)) + waiting*recordBytes(recordWords(0))
	// Half as much again holds the rows that change during a checkpoint, and garbage. It also keeps a server below the
	// level at which it drops backups (B8).
	return RowMemory{Least: least, Enough: (least + bookkeepingBytes*(rows+waiting)) * 3 / 2}
}

// Plus returns the memory of two sets of rows that have none in common.
func (m RowMemory) Plus(other RowMemory) RowMemory {
	return RowMemory{Least: m.Least + other.Least, Enough: m.Enough + other.Enough}
}

// Union returns the memory of two sets of rows that may have any number in common.
func (m RowMemory) Union(other RowMemory) RowMemory {
	return RowMemory{Least: max(m.Least, other.Least), Enough: m.Enough + other.Enough}
}

// Within returns the memory that the rows need under the limit of spec.
func (m RowMemory) Within(spec TableSpec) RowMemory {
	limit := uint64(spec.Memory)
	switch {
	case limit == 0:
		return m
	case spec.Disk: // The bookkeeping is by block, and a checkpoint keeps changed rows in a file.
		return RowMemory{Least: min(m.Least, limit), Enough: min(m.Enough, limit+limit/2)}
	}
	return RowMemory{Least: m.Least, Enough: min(m.Enough, limit*5/2)} // The ratio of the narrowest rows.
}
