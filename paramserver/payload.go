package paramserver

import (
	"slices"

	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training/codec"
)

// payload collects the parts of a frame for one partition. Its memory is used again for the next frame.
type payload struct {
	parts   [][]byte
	lengths []uint64
	encoder encoder
	keyed   []int // which parts of a push are keys
	valued  []int // and which the gradients of rows, unless these are encoded
	places  []uint64
}

// keys makes the payload of a pull. The slice remembers which rows it asks for.
func (b *payload) keys(tables []Rows, s *slice) [][]byte {
	b.parts = append(b.parts[:0], nil)
	b.lengths = b.lengths[:0]
	s.pulled = true
	for i := range tables {
		first, end := sparse.Cut(tables[i].Keys, s.partitions, int(s.partition))
		s.rows[i] = [2]int{first, end}
		b.lengths = append(b.lengths, uint64(end-first))
		b.parts = append(b.parts, wire.Bytes(tables[i].Keys[first:end]))
		s.named[i] = append(s.named[i][:0], tables[i].Keys[first:end]...)
	}
	b.parts[0] = wire.Bytes(b.lengths)
	return b.parts
}

// gradients makes the payload of a push. It reports whether the gradients are for the rows that were pulled last: then the keys
// can be left out.
func (b *payload) gradients(c *Contribution, dimensions []int, s *slice) (parts [][]byte, named bool) {
	b.parts = b.encoder.append(b.parts[:0], b.encoder.codec, c.Gradient[s.within:][:s.end-s.first], s.first)
	b.keyed, b.valued = b.keyed[:0], b.valued[:0]
	if len(c.Tables) == 0 {
		return b.parts, false
	}
	named = s.pulled
	lengths, values := len(b.parts), len(c.Gradient)
	b.parts = append(b.parts, nil)
	b.lengths = b.lengths[:0]
	for i := range c.Tables {
		g, d := &c.Tables[i], dimensions[i]
		first, end := sparse.Cut(g.Keys, s.partitions, int(s.partition))
		b.lengths = append(b.lengths, uint64(end-first))
		named = named && slices.Equal(g.Keys[first:end], s.named[i])
		b.keyed = append(b.keyed, len(b.parts))
		b.parts = append(b.parts, wire.Bytes(g.Keys[first:end]), wire.Bytes(g.Counts[first:end]))
		if b.encoder.codec.ForRows() == codec.None {
			b.valued = append(b.valued, len(b.parts))
		}
		b.parts = b.encoder.append(b.parts, b.encoder.codec.ForRows(), g.Values[first*d:end*d], values+first*d)
		values += len(g.Values)
	}
	b.parts[lengths] = wire.Bytes(b.lengths)
	return b.parts, named
}

// withoutKeys takes the keys out of a push.
func (b *payload) withoutKeys() {
	for _, i := range b.keyed {
		b.parts[i] = nil
	}
}

// placeGradients names the places of a push's gradients for rows instead of sending them. It reports false unless all lie in shared memory.
func (b *payload) placeGradients(w *transport.Writer) bool {
	if !b.place(w, len(b.valued), func(table int) []byte { return b.parts[b.valued[table]] }) {
		return false
	}
	for _, i := range b.valued {
		b.parts[i] = nil
	}
	return true
}

// placeRows does the same for the rows that a pull asks for.
func (b *payload) placeRows(w *transport.Writer, tables []Rows, dimensions []int, s *slice) bool {
	return b.place(w, len(tables), func(table int) []byte { return wire.Bytes(s.rowsOf(tables, table, dimensions[table])) })
}

// place adds the places of rows to the payload, if there are some and all lie in shared memory.
func (b *payload) place(w *transport.Writer, tables int, rows func(table int) []byte) bool {
	b.places = b.places[:0]
	some := false
	for table := range tables {
		memory := rows(table)
		place := w.PlaceOf(memory)
		if place == 0 && len(memory) > 0 {
			return false
		}
		b.places, some = append(b.places, place), some || place != 0
	}
	if some {
		b.parts = append(b.parts, wire.Bytes(b.places))
	}
	return some
}
