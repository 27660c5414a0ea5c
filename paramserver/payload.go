package paramserver

import (
	"slices"

	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training/codec"
)

// payload builds the parts of a frame for one partition. Its buffers are reused for the next frame.
type payload struct {
	parts      [][]byte
	lengths    []uint64
	encoder    encoder
	keyParts   []int // indices of the parts with keys
	valueParts []int // indices of the parts with unencoded row gradients
	offsets    []uint64
}

// keys builds the payload of a pull, and records the requested rows in s.
func (b *payload) keys(tables []Rows, s *partitionView) [][]byte {
	b.parts = append(b.parts[:0], nil)
	b.lengths = b.lengths[:0]
	s.pulled = true
	for i := range tables {
		first, end := sparse.Cut(tables[i].Keys, s.partitions, int(s.partition))
		s.rows[i] = [2]int{first, end}
		b.lengths = append(b.lengths, uint64(end-first))
		b.parts = append(b.parts, wire.Bytes(tables[i].Keys[first:end]))
		s.pulledKeys[i] = append(s.pulledKeys[i][:0], tables[i].Keys[first:end]...)
	}
	b.parts[0] = wire.Bytes(b.lengths)
	return b.parts
}

// gradients builds the payload of a push. It reports whether the rows are those pulled last, in which case the keys can
// be omitted (W4).
func (b *payload) gradients(c *Contribution, dimensions []int, s *partitionView) (parts [][]byte, reuseKeys bool) {
	b.parts = b.encoder.append(b.parts[:0], b.encoder.codec, c.Gradient[s.shardOffset:][:s.end-s.first], s.first)
	b.keyParts, b.valueParts = b.keyParts[:0], b.valueParts[:0]
	if len(c.Tables) == 0 {
		return b.parts, false
	}
	reuseKeys = s.pulled
	lengths, values := len(b.parts), len(c.Gradient)
	b.parts = append(b.parts, nil)
	b.lengths = b.lengths[:0]
	for i := range c.Tables {
		g, d := &c.Tables[i], dimensions[i]
		first, end := sparse.Cut(g.Keys, s.partitions, int(s.partition))
		b.lengths = append(b.lengths, uint64(end-first))
		reuseKeys = reuseKeys && slices.Equal(g.Keys[first:end], s.pulledKeys[i])
		b.keyParts = append(b.keyParts, len(b.parts))
		b.parts = append(b.parts, wire.Bytes(g.Keys[first:end]), wire.Bytes(g.Counts[first:end]))
		if b.encoder.codec.ForRows() == codec.None {
			b.valueParts = append(b.valueParts, len(b.parts))
		}
		b.parts = b.encoder.append(b.parts, b.encoder.codec.ForRows(), g.Values[first*d:end*d], values+first*d)
		values += len(g.Values)
	}
	b.parts[lengths] = wire.Bytes(b.lengths)
	return b.parts, reuseKeys
}

// omitKeys removes the keys from a push.
func (b *payload) omitKeys() {
	for _, i := range b.keyParts {
		b.parts[i] = nil
	}
}

// shareGradients replaces a push's row gradients with their shared memory locations. It returns false unless all are in
// shared memory.
func (b *payload) shareGradients(w *transport.Writer) bool {
	if !b.appendOffsets(w, len(b.valueParts), func(table int) []byte { return b.parts[b.valueParts[table]] }) {
		return false
	}
	for _, i := range b.valueParts {
		b.parts[i] = nil
	}
	return true
}

// shareRows is like shareGradients for the destination of a pull's rows.
func (b *payload) shareRows(w *transport.Writer, tables []Rows, dimensions []int, s *partitionView) bool {
	return b.appendOffsets(w, len(tables), func(table int) []byte { return wire.Bytes(s.rowsOf(tables, table, dimensions[table])) })
}

// appendOffsets appends the shared memory location of each table's rows. It returns false if there are no rows, or if
// some are not in shared memory.
func (b *payload) appendOffsets(w *transport.Writer, tables int, rows func(table int) []byte) bool {
	b.offsets = b.offsets[:0]
	nonempty := false
	for table := range tables {
		memory := rows(table)
		offset := w.OffsetOf(memory)
		if offset == 0 && len(memory) > 0 {
			return false
		}
		b.offsets, nonempty = append(b.offsets, offset), nonempty || offset != 0
	}
	if nonempty {
		b.parts = append(b.parts, wire.Bytes(b.offsets))
	}
	return nonempty
}
