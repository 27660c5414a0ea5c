package paramserver

import (
	"context"
	"iter"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver/internal/rowplan"
	"github.com/weir-ml/weir/training/shard"
)

// rowsPerLock is the number of rows that a checkpoint copies while it holds a partition's lock.
const rowsPerLock = 1024

// tableDir returns the directory for the chunks of a job's large tables, or "" if it has none.
func (s *host) tableDir(training string) tablestore.Dir {
	if s.spec.Trees != nil || s.team == "" {
		return ""
	}
	return tablestore.DirOf(s.team, training)
}

// writeState writes a snapshot whose state has no tables yet, and returns the layouts in which it has stored them.
func (s *host) writeState(
	ctx context.Context, p *partition, f *shard.Frozen, state checkpoint.State, base string,
) (checkpoint.Part, []rowplan.Layout, error) {
	layouts := make([]rowplan.Layout, f.NumTables())
	p.mu.Lock()
	copy(layouts, p.layouts)
	round := p.numSaved
	p.mu.Unlock()
	readers := make([]changedRows, len(layouts))
	for i, layout := range layouts {
		table := rowplan.Table{ChunkRows: checkpoint.ChunkRows(f.Width(i))}
		table.Changed, table.End = f.Changed(i)
		var dir string
		if int(table.End) > table.ChunkRows+1 { // A table of one chunk has nothing to gain.
			dir = string(s.tableDir(state.Training))
		}
		table.MayOmit = dir != ""
		isReusable, err := s.checkpoints.Reusable(ctx, state, base, dir, layout.Chunks(), round)
		if err != nil {
			return checkpoint.Part{}, nil, err
		}
		var write sparse.RowSet
		release := s.checkpoints.AcquireCPU()
		layouts[i], write = layout.Next(table, isReusable)
		release()
		next, stop := iter.Pull(batchesOf(write))
		defer stop()
		readers[i] = changedRows{partition: p, frozen: f, table: i, chunkRows: table.ChunkRows, next: next}
		state.Live.Tables = append(state.Live.Tables, checkpoint.LiveTable{
			Width: f.Width(i), Dir: dir, Kept: layouts[i].Chunks(), Pieces: (write.Len() + table.ChunkRows - 1) / table.ChunkRows, Read: readers[i].read,
		})
	}
	part, err := s.checkpoints.WritePart(ctx, state, base)
	if err != nil {
		return checkpoint.Part{}, nil, err
	}
	for i := range layouts {
		for piece, stored := range readers[i].pieces {
			stored.Chunk = state.Live.Tables[i].Chunks[piece]
			layouts[i] = append(layouts[i], stored)
		}
	}
	return part, layouts, nil
}

// batchesOf iterates over the elements of a set, at most rowsPerLock at a time. A batch is valid until the next one.
func batchesOf(set sparse.RowSet) iter.Seq[[]uint32] {
	return func(yield func([]uint32) bool) {
		var batch []uint32
		for id := range set.All() {
			batch = append(batch, id)
			if len(batch) == rowsPerLock {
				if !yield(batch) {
					return
				}
				batch = batch[:0]
			}
		}
		yield(batch)
	}
}

// changedRows reads the rows of a table that a checkpoint must write.
type changedRows struct {
	partition        *partition
	frozen           *shard.Frozen
	table, chunkRows int
	next             func() ([]uint32, bool) // returns the next batch of IDs
	batch            []uint32                // the unread IDs of the last one

	pieces []rowplan.Stored // those read so far, without their chunks
	rows   sparse.Rows
	ids    []uint32 // of rows
}

// read implements checkpoint.LiveTable.Read. Some IDs are unused, so the last pieces may be empty.
func (c *changedRows) read(int) (*sparse.Rows, error) {
	c.rows = sparse.Rows{Keys: c.rows.Keys[:0], Counts: c.rows.Counts[:0], Used: c.rows.Used[:0], Values: c.rows.Values[:0]}
	c.ids = c.ids[:0]
	for more := true; more && len(c.ids) < c.chunkRows; {
		if len(c.batch) == 0 {
			c.batch, more = c.next()
		}
		n := min(len(c.batch), c.chunkRows-len(c.ids))
		var err error
		c.partition.mu.Lock()
		c.ids, err = c.frozen.AppendRows(&c.rows, c.ids, c.table, c.batch[:n])
		c.partition.mu.Unlock()
		if err != nil {
			return nil, err
		}
		c.batch = c.batch[n:]
	}
	if len(c.ids) > 0 {
		c.pieces = append(c.pieces, rowplan.NewStored(checkpoint.Chunk{}, c.ids))
	}
	return &c.rows, nil
}
