package checkpoint

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"runtime"
	"slices"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/sparse"
)

// ReadPart returns the state of a partition, verifying every chunk. The tables whose indexes are in large are not
// loaded; instead, each gets a Source that is valid until ctx is done.
func (m *Manifest) ReadPart(ctx context.Context, store blob.Store, partition uint32, large ...int) (State, error) {
	if int(partition) >= len(m.Parts) {
		return State{}, fmt.Errorf("checkpoint %s: partition index %d is out of range (%d partitions)", m.Key(), partition, len(m.Parts))
	}
	part, err := m.loadPart(ctx, store, int(partition))
	if err != nil {
		return State{}, err
	}
	state := State{
		Training: m.Training, Lineage: m.Lineage, Version: m.Version, Partition: partition, First: part.First,
		Slots: make([][]float32, len(part.Slots)), Records: part.Records, Loss: part.Loss, Skipped: part.Skipped, Marks: part.Marks,
		Missed: part.Missed,
	}
	if _, err := hex.Decode(state.Chain[:], []byte(part.Chain)); err != nil {
		return State{}, fmt.Errorf("checkpoint: chain of %s: %w", m.Key(), err)
	}
	var reads []chunkRead
	for i := range part.Slots {
		state.Slots[i] = make([]float32, part.Values)
		reads = part.appendSlotReads(reads, i, state.Slots[i])
	}
	if len(part.Tables) > 0 {
		state.Tables, state.Sources = make([]sparse.Rows, len(part.Tables)), make([]Source, len(part.Tables))
	}
	for i, table := range part.Tables {
		if slices.Contains(large, i) {
			state.Tables[i].Width, state.Sources[i] = table.Width, m.Source(ctx, store, table)
			continue
		}
		state.Tables[i] = table.newRows(table.Rows)
		reads = part.appendTableReads(reads, i, &state.Tables[i])
	}
	if err := m.fetch(ctx, store, reads); err != nil {
		return State{}, err
	}
	return state, nil
}

// ReadDense is like ReadPart, but returns every table as a Source.
func (m *Manifest) ReadDense(ctx context.Context, store blob.Store, partition uint32) (State, error) {
	var tables []int
	if int(partition) < len(m.Parts) {
		for i := range m.Parts[partition].Tables {
			tables = append(tables, i)
		}
	}
	return m.ReadPart(ctx, store, partition, tables...)
}

// ReadValues returns the flat parameter vector, verifying every chunk. The caller must check the model digest, which
// cannot be computed without the model.
func (m *Manifest) ReadValues(ctx context.Context, store blob.Store) ([]float32, error) {
	return m.ReadSlot(ctx, store, 0)
}

// CopyValues is like ReadValues, but writes the vector to w in little-endian order, and holds only a few chunks of it.
func (m *Manifest) CopyValues(ctx context.Context, store blob.Store, w io.WriterAt) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var reads []chunkRead
	for i := range m.Parts {
		part, err := m.loadPart(ctx, store, i)
		if err != nil {
			return err
		}
		next := int64(part.First) * valueBytes
		for _, read := range part.appendSlotReads(nil, 0, nil) {
			offset := next
			read.consume = func(raw []byte) {
				if _, err := w.WriteAt(raw, offset); err != nil {
					fail(err)
				}
			}
			reads, next = append(reads, read), next+int64(read.chunk.Bytes)
		}
	}
	err := m.fetch(ctx, store, reads)
	return cmp.Or(context.Cause(ctx), err)
}

// NumSlots returns the number of values stored per parameter: the parameter itself and its optimizer state.
func (m *Manifest) NumSlots() int { return len(m.Parts[0].Slots) }

// ReadSlot is like ReadValues for any slot. Slot 0 holds the parameters, and the others hold optimizer state.
func (m *Manifest) ReadSlot(ctx context.Context, store blob.Store, slot int) ([]float32, error) {
	values := make([]float32, m.NumParameters())
	var reads []chunkRead
	for i := range m.Parts {
		part, err := m.loadPart(ctx, store, i)
		if err != nil {
			return nil, err
		}
		reads = part.appendSlotReads(reads, slot, values[part.First:][:part.Values])
	}
	if err := m.fetch(ctx, store, reads); err != nil {
		return nil, err
	}
	return values, nil
}

// Table returns a partition's share of an embedding table, with its complete chunk list.
func (m *Manifest) Table(ctx context.Context, store blob.Store, table, partition int) (TablePart, error) {
	part, err := m.loadPart(ctx, store, partition)
	if err != nil {
		return TablePart{}, err
	}
	if table >= len(part.Tables) {
		return TablePart{}, fmt.Errorf("checkpoint %s: table index %d is out of range (%d tables)", m.Key(), table, len(part.Tables))
	}
	return part.Tables[table], nil
}

// Rows streams a partition's rows of an embedding table. Each row includes its optimizer state.
func (m *Manifest) Rows(ctx context.Context, store blob.Store, table, partition int) Source {
	return func(yield func(*sparse.Rows, error) bool) {
		t, err := m.Table(ctx, store, table, partition)
		if err != nil {
			yield(nil, err)
			return
		}
		m.Source(ctx, store, t)(yield)
	}
}

// Verify checks every chunk against its digest. The error identifies a missing or corrupt chunk.
func (m *Manifest) Verify(ctx context.Context, store blob.Store) error {
	var reads []chunkRead
	for i := range m.Parts {
		part, err := m.loadPart(ctx, store, i)
		if err != nil {
			return err
		}
		for i := range part.Slots {
			reads = part.appendSlotReads(reads, i, nil)
		}
		for i := range part.Tables {
			reads = part.appendTableReads(reads, i, nil)
		}
	}
	return m.fetch(ctx, store, reads)
}

// chunkRead is a request to read a chunk. The content is written to dst or passed to consume; if both are nil, it is
// only verified.
type chunkRead struct {
	name    string
	chunk   Chunk
	dst     []byte
	consume func(raw []byte)
}

// appendSlotReads appends a read for each chunk of a slot. A nil target means verify only.
func (p Part) appendSlotReads(reads []chunkRead, slot int, target []float32) []chunkRead {
	for _, chunk := range p.Slots[slot] {
		next := chunkRead{name: fmt.Sprintf("partition %d, slot %d", p.Partition, slot), chunk: chunk}
		if target != nil {
			n := chunk.Bytes / valueBytes
			next.dst, target = wire.Bytes(target[:n:n]), target[n:]
		}
		reads = append(reads, next)
	}
	return reads
}

// fetch reads chunks concurrently, so that I/O overlaps with decompression and hashing.
func (m *Manifest) fetch(ctx context.Context, store blob.Store, reads []chunkRead) error {
	d := newDecoders(min(runtime.GOMAXPROCS(0), len(reads)))
	defer d.close()
	size := func(i int) int64 { return int64(reads[i].chunk.Bytes) }
	err := readahead.Each(ctx, len(reads), size, func(ctx context.Context, i int) error {
		if err := d.load(ctx, store, m.Training, reads[i]); err != nil {
			return fmt.Errorf("checkpoint: %s, %s: %w", m.Key(), reads[i].name, err)
		}
		return nil
	})
	return cmp.Or(err, ctx.Err())
}
