package paramserver

import (
	"fmt"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// Payload formats for models with embedding tables. All numbers are little-endian.
//
//	pull    per table: number of keys, uint64
//	        per table: keys, uint64
//	values  dense values, float32
//	        per table: one row per requested key, Dimension × float32
//	push    dense gradient, in the job's codec
//	        per table: number of keys, uint64
//	        per table: keys, uint64, ascending, unless training.FlagReuseKeys is set;
//	                   reference counts, uint32; gradients, Dimension per key, unless the table is frozen
//
// With training.FlagSharedRows, a pull or push ends with one uint64 per table: the location of its rows in shared
// memory, or 0 if it has none. The push then omits the row gradients, and the response to the pull omits the rows.
//
// Key counts are untrusted and are checked against the payload length.

// Rows specifies the rows of an embedding table that a worker pulls.
type Rows struct {
	// Keys are distinct and ascending.
	Keys []uint64
	// Values receives one row per key.
	Values []float32
	// OnlyStored makes a key without a row read as zeros, instead of as its initial values. It must be the same for all
	// tables of a pull.
	OnlyStored bool
}

// lookup is the server's state for a pull of rows. The connection keeps it, because the next push usually updates the
// same rows (W4).
type lookup struct {
	server.Lookup
	busy atomic.Bool // until the response is written

	lengths []uint64
	offsets []uint64
	keys    [][]uint64
	memory  []float32 // for rows that are sent in the payload
}

func newLookup() *lookup {
	l := new(lookup)
	l.Free = func() { l.busy.Store(false) }
	return l
}

// readLengths reads each table's key count and checks the counts against the remaining bytes of the payload. size returns
// the bytes that a number of a table's rows occupy, at least 4 per row.
func readLengths(r *transport.Reader, lengths []uint64, remaining int, size func(table, rows int) int) error {
	if remaining < 8*len(lengths) {
		return fmt.Errorf("%w: the payload (%d bytes) is too short to hold the row counts of %d tables", wire.ErrCorrupt, remaining, len(lengths))
	}
	if err := r.Part(wire.Bytes(lengths)); err != nil {
		return err
	}
	remaining -= 8 * len(lengths)
	for i, n := range lengths {
		if n > uint64(remaining/4) || size(i, int(n)) > remaining {
			return fmt.Errorf("%w: the payload declares %d rows for table %d, but only %d bytes remain", wire.ErrCorrupt, n, i, remaining)
		}
		remaining -= size(i, int(n))
	}
	if remaining != 0 {
		return fmt.Errorf("%w: %d trailing bytes after the last row of the last table", wire.ErrCorrupt, remaining)
	}
	return nil
}

// offsetBytes returns the size of the shared memory locations at the end of a payload.
func offsetBytes(h *wire.Header, tables int) int {
	if h.Flags&training.FlagSharedRows == 0 {
		return 0
	}
	return 8 * tables
}

// sharedValues returns a range of values in shared memory.
func sharedValues(r *transport.Reader, offset uint64, values int) ([]float32, error) {
	if values == 0 {
		return nil, nil
	}
	if offset%4 != 1 { // Locations are 1-based.
		return nil, fmt.Errorf("%w: rows start at the misaligned offset %d", wire.ErrCorrupt, offset)
	}
	memory, err := r.At(offset, 4*values)
	return wire.Floats(memory), err
}

// read reads the payload of a pull, and selects the destination of the rows: their shared memory locations, the
// response's shared buffer after the dense values, or private memory.
func (l *lookup) read(r *transport.Reader, h *wire.Header, denseBytes int, tables []shard.Table) error {
	l.lengths, l.keys = sparse.Resize(l.lengths, len(tables)), sparse.Resize(l.keys, len(tables))
	l.Names, l.Into = sparse.Resize(l.Names, len(tables)), sparse.Resize(l.Into, len(tables))
	if err := readLengths(r, l.lengths, int(h.PayloadBytes)-offsetBytes(h, len(tables)), func(_, rows int) int { return 8 * rows }); err != nil {
		return err
	}
	responseBytes := 0
	for i, n := range l.lengths {
		responseBytes += int(n) * 4 * tables[i].Dimension
		if responseBytes > maxRowBytes {
			return fmt.Errorf("the embedding rows requested in one pull exceed the limit of %d bytes; use smaller batches or more partitions", maxRowBytes)
		}
		l.keys[i] = sparse.Resize(l.keys[i], int(n))
		l.Names[i].Reset(l.keys[i])
		l.Names[i].OnlyStored = h.Flags&training.FlagOnlyStored != 0
	}
	for i := range l.keys {
		if err := r.Part(wire.Bytes(l.keys[i])); err != nil {
			return err
		}
	}
	l.Shared = h.Flags&training.FlagSharedRows != 0
	if l.Shared {
		return l.readOffsets(r, tables)
	}
	var buffer []byte
	if h.ResponseOffset != 0 {
		var err error
		if buffer, err = r.At(h.ResponseOffset, denseBytes+responseBytes); err != nil {
			return err
		}
		buffer = buffer[denseBytes:]
	} else {
		l.memory = sparse.Resize(l.memory, responseBytes/4)
		buffer = wire.Bytes(l.memory)
	}
	for i := range l.Into {
		size := 4 * int(l.lengths[i]) * tables[i].Dimension
		l.Into[i], buffer = wire.Floats(buffer[:size]), buffer[size:]
	}
	return nil
}

func (l *lookup) readOffsets(r *transport.Reader, tables []shard.Table) error {
	l.offsets = sparse.Resize(l.offsets, len(tables))
	err := r.Part(wire.Bytes(l.offsets))
	for i := 0; i < len(tables) && err == nil; i++ {
		l.Into[i], err = sharedValues(r, l.offsets[i], int(l.lengths[i])*tables[i].Dimension)
	}
	return err
}

// rowDecoder reads the row gradients of a push.
type rowDecoder struct {
	decoder *decoder
	tables  []shard.Table
	pulled  []shard.Names // rows of the last pull, if the push omits its keys
	lengths []uint64
	offsets []uint64
}

// read reads the payloadBytes that follow the dense gradient. Gradients in shared memory are not copied.
func (d *rowDecoder) read(r *transport.Reader, h *wire.Header, payloadBytes int, dst []shard.RowGradients) error {
	shared := h.Flags&training.FlagSharedRows != 0
	keyBytes := 8
	if d.pulled != nil {
		keyBytes = 0
	}
	codec := d.decoder.codec.ForRows()
	d.lengths = sparse.Resize(d.lengths, len(d.tables))
	size := func(i, rows int) int {
		if shared {
			return (keyBytes + 4) * rows
		}
		return (keyBytes+4)*rows + codec.Bytes(rows*d.tables[i].GradientDimension())
	}
	if err := readLengths(r, d.lengths, payloadBytes-offsetBytes(h, len(d.tables)), size); err != nil {
		return err
	}
	for i, n := range d.lengths {
		rows, dimension := &dst[i], d.tables[i].GradientDimension()
		if shared && 4*int(n)*dimension > maxRowBytes { // The payload length does not bound shared rows.
			return fmt.Errorf("%w: unexpected gradients for %d rows of table %d", wire.ErrCorrupt, n, i)
		}
		if d.pulled == nil {
			rows.Resize(int(n), dimension)
			if err := r.Part(wire.Bytes(rows.Keys)); err != nil {
				return err
			}
		} else {
			if int(n) != len(d.pulled[i].Keys) {
				return fmt.Errorf("%w: received gradients for %d rows of table %d, but %d were pulled", wire.ErrCorrupt, n, i, len(d.pulled[i].Keys))
			}
			rows.Take(&d.pulled[i], dimension)
		}
		if err := r.Part(wire.Bytes(rows.Counts)); err != nil {
			return err
		}
		if shared {
			continue
		}
		if values, _ := d.decoder.view(r, codec, len(rows.Values)); values != nil {
			rows.Lend(values)
		} else if err := d.decoder.read(r, codec, rows.Values); err != nil {
			return err
		}
	}
	if shared {
		return d.readOffsets(r, dst)
	}
	return nil
}

func (d *rowDecoder) readOffsets(r *transport.Reader, dst []shard.RowGradients) error {
	d.offsets = sparse.Resize(d.offsets, len(d.tables))
	if err := r.Part(wire.Bytes(d.offsets)); err != nil {
		return err
	}
	for i, offset := range d.offsets {
		values, err := sharedValues(r, offset, len(dst[i].Values))
		if err != nil {
			return err
		}
		dst[i].Lend(values)
	}
	return nil
}
