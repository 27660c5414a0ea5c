package paramserver

import (
	"slices"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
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

	numIntegers [1]uint64
}

// keys builds the payload of a pull, and records the requested rows in s.
func (p *payload) keys(tables []Rows, s *partitionView) [][]byte {
	p.parts = append(p.parts[:0], nil)
	p.lengths = p.lengths[:0]
	s.pulled = true
	for i := range tables {
		first, end := sparse.Cut(tables[i].Keys, s.partitions, int(s.partition))
		s.rows[i] = [2]int{first, end}
		p.lengths = append(p.lengths, uint64(end-first))
		p.parts = append(p.parts, wire.Bytes(tables[i].Keys[first:end]))
		s.pulledKeys[i] = append(s.pulledKeys[i][:0], tables[i].Keys[first:end]...)
	}
	p.parts[0] = wire.Bytes(p.lengths)
	return p.parts
}

// gradients builds the payload of a push. It reports whether the rows are those pulled last, in which case the keys can
// be omitted (W4).
func (p *payload) gradients(c *Contribution, s *partitionView) (parts [][]byte, reuseKeys bool) {
	if c.Integers != nil {
		integers := c.Integers[s.partition]
		p.numIntegers[0] = uint64(len(integers))
		p.parts = append(p.parts[:0], wire.Bytes(p.numIntegers[:]), wire.Bytes(integers))
	} else {
		p.parts = p.encoder.append(p.parts[:0], p.encoder.codec, c.Gradient[s.shardOffset:][:s.end-s.first], s.first)
	}
	p.keyParts, p.valueParts = p.keyParts[:0], p.valueParts[:0]
	if len(c.Tables) == 0 {
		return p.parts, false
	}
	reuseKeys = s.pulled
	lengths, values := len(p.parts), len(c.Gradient)
	p.parts = append(p.parts, nil)
	p.lengths = p.lengths[:0]
	for i := range c.Tables {
		g := &c.Tables[i]
		d := len(g.Values) / max(len(g.Keys), 1) // 0 for a frozen table
		first, end := sparse.Cut(g.Keys, s.partitions, int(s.partition))
		p.lengths = append(p.lengths, uint64(end-first))
		reuseKeys = reuseKeys && slices.Equal(g.Keys[first:end], s.pulledKeys[i])
		p.keyParts = append(p.keyParts, len(p.parts))
		p.parts = append(p.parts, wire.Bytes(g.Keys[first:end]), wire.Bytes(g.Counts[first:end]))
		if p.encoder.codec.ForRows() == codec.None {
			p.valueParts = append(p.valueParts, len(p.parts))
		}
		p.parts = p.encoder.append(p.parts, p.encoder.codec.ForRows(), g.Values[first*d:end*d], values+first*d)
		values += len(g.Values)
	}
	p.parts[lengths] = wire.Bytes(p.lengths)
	return p.parts, reuseKeys
}

// omitKeys removes the keys from a push.
func (p *payload) omitKeys() {
	for _, i := range p.keyParts {
		p.parts[i] = nil
	}
}

// shareGradients replaces a push's row gradients with their shared memory locations. It returns false unless all are in
// shared memory.
func (p *payload) shareGradients(w *transport.Writer) bool {
	if !p.appendOffsets(w, len(p.valueParts), func(table int) []byte { return p.parts[p.valueParts[table]] }) {
		return false
	}
	for _, i := range p.valueParts {
		p.parts[i] = nil
	}
	return true
}

// shareRows is like shareGradients for the destination of a pull's rows.
func (p *payload) shareRows(w *transport.Writer, tables []Rows, dimensions []int, s *partitionView) bool {
	return p.appendOffsets(w, len(tables), func(table int) []byte { return wire.Bytes(s.rowsOf(tables, table, dimensions[table])) })
}

// appendOffsets appends the shared memory location of each table's rows. It returns false if there are no rows, or if
// some are not in shared memory.
func (p *payload) appendOffsets(w *transport.Writer, tables int, rows func(table int) []byte) bool {
	p.offsets = p.offsets[:0]
	nonempty := false
	for table := range tables {
		memory := rows(table)
		offset := w.OffsetOf(memory)
		if offset == 0 && len(memory) > 0 {
			return false
		}
		p.offsets = append(p.offsets, offset)
		nonempty = nonempty || offset != 0
	}
	if nonempty {
		p.parts = append(p.parts, wire.Bytes(p.offsets))
	}
	return nonempty
}
