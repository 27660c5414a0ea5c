package paramserver

import (
	"fmt"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// The payloads of models with sparse tables, all numbers little-endian. A model without tables has none of this.
//
//	pull    for each table: uint64 number of keys
//	        for each table: its keys, uint64
//	values  dense values, float32
//	        for each table: one row for each key that was asked for, Dimension × float32
//	push    dense gradient, in the codec of the training
//	        for each table: uint64 number of keys
//	        for each table: its keys, uint64, ascending, unless training.FlagNamed is set; how often the records name each, uint32;
//	        gradients, Dimension for each
//
// With training.FlagPlaced a pull and a push end with a uint64 for each table: the place of its rows in shared memory, or 0 if there are none. Then
// the push has no gradients of rows, and the answer to the pull no rows.
//
// Numbers of keys are believed only as far as the payload, whose length was verified, has room for them.

// Rows are rows of a sparse table that a worker reads.
type Rows struct {
	// Keys are distinct and ascending.
	Keys []uint64
	// Values has room for the row of each key; a pull fills it.
	Values []float32
}

// lookup is a request for rows on its way through a server. The connection keeps it, since the gradients for these rows come next.
type lookup struct {
	server.Lookup
	busy atomic.Bool // until the answer is written

	lengths []uint64
	places  []uint64
	keys    [][]uint64
	memory  []float32 // for rows that are sent
}

func newLookup() *lookup {
	l := new(lookup)
	l.Free = func() { l.busy.Store(false) }
	return l
}

// readLengths reads the number of keys of each table from a payload with some bytes left. size returns the bytes that some
// rows of a table take in what follows: at least 4 for each.
func readLengths(r *transport.Reader, lengths []uint64, left int, size func(table, rows int) int) error {
	if left < 8*len(lengths) {
		return fmt.Errorf("%w: the payload (%d bytes) is too short to hold the row counts of %d tables", wire.ErrCorrupt, left, len(lengths))
	}
	if err := r.Part(wire.Bytes(lengths)); err != nil {
		return err
	}
	left -= 8 * len(lengths)
	for i, n := range lengths {
		if n > uint64(left/4) || size(i, int(n)) > left {
			return fmt.Errorf("%w: the payload declares %d rows for table %d, but only %d bytes remain", wire.ErrCorrupt, n, i, left)
		}
		left -= size(i, int(n))
	}
	if left != 0 {
		return fmt.Errorf("%w: %d trailing bytes after the last row of the last table", wire.ErrCorrupt, left)
	}
	return nil
}

// placeBytes is the size of the places at the end of a payload.
func placeBytes(h *wire.Header, tables int) int {
	if h.Flags&training.FlagPlaced == 0 {
		return 0
	}
	return 8 * tables
}

// placed returns some values that lie in shared memory.
func placed(r *transport.Reader, place uint64, values int) ([]float32, error) {
	if values == 0 {
		return nil, nil
	}
	if place%4 != 1 { // Places count from 1.
		return nil, fmt.Errorf("%w: rows start at the misaligned offset %d", wire.ErrCorrupt, place)
	}
	memory, err := r.At(place, 4*values)
	return wire.Floats(memory), err
}

// read takes the payload of a pull. The rows go to their places, or to the room for the answer behind the dense values, if the worker names either.
func (l *lookup) read(r *transport.Reader, h *wire.Header, denseBytes int, tables []shard.Table) error {
	l.lengths, l.keys = sparse.Resize(l.lengths, len(tables)), sparse.Resize(l.keys, len(tables))
	l.Names, l.Into = sparse.Resize(l.Names, len(tables)), sparse.Resize(l.Into, len(tables))
	if err := readLengths(r, l.lengths, int(h.PayloadBytes)-placeBytes(h, len(tables)), func(_, rows int) int { return 8 * rows }); err != nil {
		return err
	}
	answerBytes := 0
	for i, n := range l.lengths {
		answerBytes += int(n) * 4 * tables[i].Dimension
		if answerBytes > maxRowBytes {
			return fmt.Errorf("the embedding rows requested in one pull exceed the limit of %d bytes; use smaller batches or more partitions", maxRowBytes)
		}
		l.keys[i] = sparse.Resize(l.keys[i], int(n))
		l.Names[i].Reset(l.keys[i])
	}
	for i := range l.keys {
		if err := r.Part(wire.Bytes(l.keys[i])); err != nil {
			return err
		}
	}
	if l.Placed = h.Flags&training.FlagPlaced != 0; l.Placed {
		return l.readPlaces(r, tables)
	}
	var room []byte
	if h.Room != 0 {
		var err error
		if room, err = r.At(h.Room, denseBytes+answerBytes); err != nil {
			return err
		}
		room = room[denseBytes:]
	} else {
		l.memory = sparse.Resize(l.memory, answerBytes/4)
		room = wire.Bytes(l.memory)
	}
	for i := range l.Into {
		size := 4 * int(l.lengths[i]) * tables[i].Dimension
		l.Into[i], room = wire.Floats(room[:size]), room[size:]
	}
	return nil
}

func (l *lookup) readPlaces(r *transport.Reader, tables []shard.Table) error {
	l.places = sparse.Resize(l.places, len(tables))
	err := r.Part(wire.Bytes(l.places))
	for i := 0; i < len(tables) && err == nil; i++ {
		l.Into[i], err = placed(r, l.places[i], int(l.lengths[i])*tables[i].Dimension)
	}
	return err
}

// gradients is what reads the rows of a push.
type gradients struct {
	decoder *decoder
	tables  []shard.Table
	named   []shard.Names // rows that the sender has pulled last, if it does not name them again
	lengths []uint64
	places  []uint64
}

// read takes what follows the dense gradient, a number of bytes. Gradients that lie in shared memory stay there.
func (g *gradients) read(r *transport.Reader, h *wire.Header, payloadBytes int, dst []shard.RowGradients) error {
	isPlaced := h.Flags&training.FlagPlaced != 0
	keyBytes := 8
	if g.named != nil {
		keyBytes = 0
	}
	codec := g.decoder.codec.ForRows()
	g.lengths = sparse.Resize(g.lengths, len(g.tables))
	size := func(i, rows int) int {
		if isPlaced {
			return (keyBytes + 4) * rows
		}
		return (keyBytes+4)*rows + codec.Bytes(rows*g.tables[i].Dimension)
	}
	if err := readLengths(r, g.lengths, payloadBytes-placeBytes(h, len(g.tables)), size); err != nil {
		return err
	}
	for i, n := range g.lengths {
		rows, dimension := &dst[i], g.tables[i].Dimension
		if isPlaced && 4*int(n)*dimension > maxRowBytes { // The payload does not bound them.
			return fmt.Errorf("%w: unexpected gradients for %d rows of table %d", wire.ErrCorrupt, n, i)
		}
		if g.named == nil {
			rows.Resize(int(n), dimension)
			if err := r.Part(wire.Bytes(rows.Keys)); err != nil {
				return err
			}
		} else {
			if int(n) != len(g.named[i].Keys) {
				return fmt.Errorf("%w: received gradients for %d rows of table %d, but %d were pulled", wire.ErrCorrupt, n, i, len(g.named[i].Keys))
			}
			rows.Take(&g.named[i], dimension)
		}
		if err := r.Part(wire.Bytes(rows.Counts)); err != nil {
			return err
		}
		if isPlaced {
			continue
		}
		if values, _ := g.decoder.view(r, codec, len(rows.Values)); values != nil {
			rows.Lend(values)
		} else if err := g.decoder.read(r, codec, rows.Values); err != nil {
			return err
		}
	}
	if isPlaced {
		return g.readPlaces(r, dst)
	}
	return nil
}

func (g *gradients) readPlaces(r *transport.Reader, dst []shard.RowGradients) error {
	g.places = sparse.Resize(g.places, len(g.tables))
	if err := r.Part(wire.Bytes(g.places)); err != nil {
		return err
	}
	for i, place := range g.places {
		values, err := placed(r, place, len(dst[i].Values))
		if err != nil {
			return err
		}
		dst[i].Lend(values)
	}
	return nil
}
