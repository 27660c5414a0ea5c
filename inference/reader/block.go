package reader

import (
	"crypto/sha256"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// block holds the rows of a chunk that belong to a part of its table. It is immutable.
type block struct {
	// These fields are shared by all checkpoints that keep the chunk.
	keys    []uint64
	keysID  [sha256.Size]byte // A small table rewrites the values of a chunk, but not its keys.
	values  []float32
	omitted sparse.RowSet // Chunk.Omit when the rows were fetched
	isWhole bool          // the part is the whole table
	indexes []uint32      // otherwise, the index of each row among the fetched ones

	gone   sparse.RowSet // the rows that this checkpoint omits, by their index in keys
	digest sparse.Digest // of the other rows, if isWhole is set
}

func newBlock(piece Piece, part rowfile.Part, dimension int) *block {
	n := 0
	for _, key := range piece.Keys {
		if part.Has(key) {
			n++
		}
	}
	b := &block{keys: make([]uint64, 0, n), values: make([]float32, 0, n*dimension), omitted: piece.Chunk.Omitted(), isWhole: part.Count == 1}
	var h sparse.Hasher
	for i, key := range piece.Keys {
		if !part.Has(key) {
			continue
		}
		row := piece.Row(i)[:dimension]
		b.keys, b.values = append(b.keys, key), append(b.values, row...)
		if b.isWhole {
			h.Add(&b.digest, key, row)
		} else {
			b.indexes = append(b.indexes, uint32(i))
		}
	}
	b.keysID = sha256.Sum256(raw.Bytes(b.keys))
	return b
}

// without returns the block for a checkpoint that omits the given rows of the chunk. It returns nil if b is nil, or if that
// checkpoint needs a row that b omits.
func (b *block) without(omitted sparse.RowSet, dimension int) *block {
	if b == nil {
		return nil
	}
	fetched, ok := omitted.After(b.omitted)
	if !ok {
		return nil
	}
	next := *b
	next.gone = nil
	var h sparse.Hasher
	for i := range fetched.All() {
		row, isHeld := int(i), true
		if !b.isWhole {
			row, isHeld = slices.BinarySearch(b.indexes, i)
		}
		if !isHeld {
			continue
		}
		next.gone.Add(uint32(row))
		if b.isWhole && !b.gone.Has(uint32(row)) {
			h.Remove(&next.digest, b.keys[row], b.values[row*dimension:][:dimension])
		}
	}
	if _, ok := next.gone.After(b.gone); !ok {
		return nil
	}
	return &next
}
