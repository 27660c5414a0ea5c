// Package rowplan decides which rows of an embedding table a checkpoint writes (H5). It keeps the stored chunks, marks their
// rows that have changed as omitted, and leaves those rows and the new ones to be written. It does no I/O. Start with
// [Layout].
package rowplan

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/model/sparse"
)

// Layout lists the stored chunks of one partition's table. The partition identifies its rows by IDs from 1.
type Layout []Stored

// Stored is a chunk and the IDs of its rows. It is immutable.
type Stored struct {
	Chunk checkpoint.Chunk
	// gaps has a uvarint for each row: its ID minus the previous one, or 0 if the row never had an ID. That takes about a
	// byte per row.
	gaps    []byte
	numRows int // including the omitted ones
}

// NewStored returns a chunk whose rows, except for the omitted ones, have the given ascending IDs.
func NewStored(chunk checkpoint.Chunk, ids []uint32) Stored {
	omitted := chunk.Omitted()
	s := Stored{Chunk: chunk, numRows: len(ids) + omitted.Len()}
	s.gaps = make([]byte, 0, s.numRows+binary.MaxVarintLen32)
	var previous uint32
	for row := range uint32(s.numRows) {
		id := previous
		if !omitted.Has(row) {
			id, ids = ids[0], ids[1:]
		}
		s.gaps, previous = binary.AppendUvarint(s.gaps, uint64(id-previous)), id
	}
	return s
}

// ids iterates over the positions and IDs of the rows that are not omitted.
func (s Stored) ids(omitted sparse.RowSet) iter.Seq2[uint32, uint32] {
	return func(yield func(row, id uint32) bool) {
		gaps, id := s.gaps, uint32(0)
		for row := range uint32(s.numRows) {
			gap, n := binary.Uvarint(gaps)
			gaps, id = gaps[n:], id+uint32(gap)
			if !omitted.Has(row) && !yield(row, id) {
				return
			}
		}
	}
}

// Chunks returns the chunks of the layout.
func (l Layout) Chunks() (chunks []checkpoint.Chunk) {
	for _, s := range l {
		chunks = append(chunks, s.Chunk)
	}
	return chunks
}

// Table describes a table at the version of a checkpoint.
type Table struct {
	// Changed has the IDs of the rows that may differ from the layout. All IDs are below End.
	Changed sparse.RowSet
	End     uint32
	// ChunkRows is the number of rows in a full chunk.
	ChunkRows int
	// MayOmit allows chunks with omitted rows. Without it, one changed row rewrites its chunk.
	MayOmit bool
}

const (
	// A chunk with less than 1/smallShare of ChunkRows left is rewritten, so that small chunks do not accumulate.
	smallShare = 4
	// The omitted rows are at most 1/omittedShare of the kept ones, which bounds what a restore reads in vain.
	omittedShare = 2
)

// candidate is a chunk that a checkpoint could keep.
type candidate struct {
	Stored
	index   int // in the layout
	omitted sparse.RowSet
	numKept int
}

// Next returns the chunks that a checkpoint keeps, and the IDs of the rows that it must write. Those include unused IDs.
// isReusable is parallel to l.
func (l Layout) Next(t Table, isReusable []bool) (kept Layout, write sparse.RowSet) {
	var candidates []candidate
	for i, s := range l {
		c := candidate{Stored: s, index: i, omitted: s.Chunk.Omitted()}
		for row, id := range s.ids(c.omitted) {
			if t.Changed.Has(id) {
				c.omitted.Add(row)
			} else {
				c.numKept++
			}
		}
		if isReusable[i] && c.numKept > t.ChunkRows/smallShare && (t.MayOmit || c.numKept == s.numRows) {
			candidates = append(candidates, c)
		}
	}
	for id := uint32(1); id < t.End; id++ {
		write.Add(id)
	}
	for _, c := range compact(candidates) {
		for _, id := range c.ids(c.omitted) {
			write.Remove(id)
		}
		c.Chunk.Omit = c.omitted.String()
		kept = append(kept, c.Stored)
	}
	return kept, write
}

// compact drops chunks until few enough rows are omitted. It starts with those that have the smallest share left, because they
// free the most for the rows that must be written again.
func compact(candidates []candidate) []candidate {
	var numKept, numOmitted int
	for _, c := range candidates {
		numKept, numOmitted = numKept+c.numKept, numOmitted+c.numRows-c.numKept
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.numKept*b.numRows, b.numKept*a.numRows) })
	for numOmitted > numKept/omittedShare { // The rows of a dropped chunk stay in the table, and so in numKept.
		numOmitted -= candidates[0].numRows - candidates[0].numKept
		candidates = candidates[1:]
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.index, b.index) })
	return candidates
}
