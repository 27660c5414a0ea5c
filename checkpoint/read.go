package checkpoint

import (
	"context"
	"encoding/hex"
	"fmt"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// ReadPart returns the state of a partition, every chunk verified. Tables that are named by large are not read yet: they have a
// Source, which is valid as long as ctx.
func (m *Manifest) ReadPart(ctx context.Context, store blob.Store, partition uint32, large ...int) (State, error) {
	if int(partition) >= len(m.Parts) {
		return State{}, fmt.Errorf("checkpoint %s: partition index %d is out of range (%d partitions)", m.Key(), partition, len(m.Parts))
	}
	part, err := m.part(ctx, store, int(partition))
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
	var pieces []piece
	for i := range part.Slots {
		state.Slots[i] = make([]float32, part.Values)
		pieces = part.pieces(pieces, i, state.Slots[i])
	}
	if len(part.Tables) > 0 {
		state.Tables, state.Sources = make([]sparse.Rows, len(part.Tables)), make([]Source, len(part.Tables))
	}
	for i, table := range part.Tables {
		if slices.Contains(large, i) {
			state.Tables[i].Width, state.Sources[i] = table.Width, m.Source(ctx, store, table)
			continue
		}
		state.Tables[i] = table.room(table.Rows)
		pieces = part.tablePieces(pieces, i, &state.Tables[i])
	}
	if err := m.fetch(ctx, store, pieces); err != nil {
		return State{}, err
	}
	return state, nil
}

// ReadDense does the same, and leaves all tables to their sources.
func (m *Manifest) ReadDense(ctx context.Context, store blob.Store, partition uint32) (State, error) {
	var tables []int
	if int(partition) < len(m.Parts) {
		for i := range m.Parts[partition].Tables {
			tables = append(tables, i)
		}
	}
	return m.ReadPart(ctx, store, partition, tables...)
}

// ReadValues returns the whole flat parameter vector, every chunk verified. Its model digest is the caller's to check: that
// takes the model.
func (m *Manifest) ReadValues(ctx context.Context, store blob.Store) ([]float32, error) {
	return m.ReadSlot(ctx, store, 0)
}

// NumSlots is the number of values that are kept for each parameter: itself, and the optimizer's.
func (m *Manifest) NumSlots() int { return len(m.Parts[0].Slots) }

// ReadSlot does the same for a value that the optimizer keeps for each parameter. They count from 1.
func (m *Manifest) ReadSlot(ctx context.Context, store blob.Store, slot int) ([]float32, error) {
	values := make([]float32, m.NumParameters())
	var pieces []piece
	for i := range m.Parts {
		part, err := m.part(ctx, store, i)
		if err != nil {
			return nil, err
		}
		pieces = part.pieces(pieces, slot, values[part.First:][:part.Values])
	}
	if err := m.fetch(ctx, store, pieces); err != nil {
		return nil, err
	}
	return values, nil
}

// Table returns what a partition has of a sparse table, with all its chunks.
func (m *Manifest) Table(ctx context.Context, store blob.Store, table, partition int) (TablePart, error) {
	part, err := m.part(ctx, store, partition)
	if err != nil {
		return TablePart{}, err
	}
	if table >= len(part.Tables) {
		return TablePart{}, fmt.Errorf("checkpoint %s: table index %d is out of range (%d tables)", m.Key(), table, len(part.Tables))
	}
	return part.Tables[table], nil
}

// Rows reads the rows of a sparse table that a partition has, piece by piece. The optimizer's state is part of each row.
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

// Verify reads every chunk and compares it with its digest. The error names one that is missing or damaged.
func (m *Manifest) Verify(ctx context.Context, store blob.Store) error {
	var pieces []piece
	for i := range m.Parts {
		part, err := m.part(ctx, store, i)
		if err != nil {
			return err
		}
		for i := range part.Slots {
			pieces = part.pieces(pieces, i, nil)
		}
		for i := range part.Tables {
			pieces = part.tablePieces(pieces, i, nil)
		}
	}
	return m.fetch(ctx, store, pieces)
}

// piece is a chunk to be read. Its content goes to a place in memory, or to whoever takes it, or nowhere.
type piece struct {
	name  string
	chunk Chunk
	into  []byte
	take  func(raw []byte)
}

// pieces appends the chunks of a slot.
func (p Part) pieces(pieces []piece, slot int, target []float32) []piece {
	for _, chunk := range p.Slots[slot] {
		next := piece{name: fmt.Sprintf("partition %d, slot %d", p.Partition, slot), chunk: chunk}
		if target != nil {
			n := chunk.Bytes / valueBytes
			next.into, target = wire.Bytes(target[:n:n]), target[n:]
		}
		pieces = append(pieces, next)
	}
	return pieces
}

// fetch reads chunks, several at once: some wait for the store while others are verified.
func (m *Manifest) fetch(ctx context.Context, store blob.Store, pieces []piece) error {
	group, reading := errgroup.WithContext(ctx)
	next := make(chan *piece)
	for range min(max(2*runtime.GOMAXPROCS(0), parallel), len(pieces)) {
		group.Go(func() error {
			var r chunkReader
			defer r.close()
			for p := range next {
				if err := r.take(reading, store, m.Training, p); err != nil {
					return fmt.Errorf("checkpoint: %s, %s: %w", m.Key(), p.name, err)
				}
			}
			return nil
		})
	}
	group.Go(func() error {
		defer close(next)
		for i := range pieces {
			select {
			case next <- &pieces[i]:
			case <-reading.Done():
				return nil // The error is that of a reader, or of ctx.
			}
		}
		return nil
	})
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}
