package paramserver

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/shard"
)

// twoTables returns tables of dimensions 1 and 3.
func twoTables() []shard.Table {
	return []shard.Table{{Name: "a", Dimension: 1}, {Name: "b", Dimension: 3}}
}

// frame returns a reader that is positioned at a payload, and the payload's size.
func frame(tb testing.TB, parts ...[]byte) (*transport.Reader, int) {
	tb.Helper()
	var b bytes.Buffer
	w := transport.NewWriter(&b)
	w.Frame(new(wire.Header), parts...)
	if err := w.Flush(); err != nil {
		tb.Fatal(err)
	}
	r := transport.NewReader(&b)
	var h wire.Header
	if err := r.Next(&h); err != nil {
		tb.Fatal(err)
	}
	return r, int(h.PayloadBytes)
}

func TestRowsAreRoutedByKey(t *testing.T) {
	const partitions = 3
	var keys []uint64
	for i := range uint64(100) {
		keys = append(keys, i<<57|i)
	}
	contribution := Contribution{Gradient: make([]float32, 4), Tables: make([]shard.RowGradients, 2)}
	for i, table := range twoTables() {
		g := &contribution.Tables[i]
		g.Resize(len(keys), table.Dimension)
		copy(g.Keys, keys)
		for j := range g.Counts {
			g.Counts[j] = uint32(j)
		}
		for j := range g.Values {
			g.Values[j] = float32(j)
		}
	}
	requested := []Rows{{Keys: keys}, {Keys: keys[10:90]}}
	var pulled [2][]uint64
	var pushed [2]shard.RowGradients
	for p := range partitions {
		s := &partitionView{partition: uint32(p), partitions: partitions, first: 0, end: 4, rows: make([][2]int, 2), pulledKeys: make([][]uint64, 2)}
		var b payload
		r, size := frame(t, b.keys(requested, s)...)
		var l lookup
		if err := l.read(r, &wire.Header{PayloadBytes: uint32(size)}, 0, twoTables()); err != nil {
			t.Fatal(err)
		}
		parts, reuseKeys := b.gradients(&contribution, s)
		if reuseKeys != (p == 1) {
			t.Errorf("partition %d: keys reused: %v; want true only for partition 1, whose rows were all pulled", p, reuseKeys)
		}
		push := rowDecoder{decoder: new(decoder), tables: twoTables()}
		if reuseKeys {
			b.omitKeys()
			push.pulled = l.Names
		}
		r, size = frame(t, parts...)
		if err := r.Part(make([]byte, 16)); err != nil {
			t.Fatal(err)
		}
		read := make([]shard.RowGradients, 2)
		if err := push.read(r, new(wire.Header), size-16, read); err != nil {
			t.Fatal(err)
		}
		for i := range read {
			for _, key := range slices.Concat(l.keys[i], read[i].Keys) {
				if owner := sparse.Partition(key, partitions); owner != p {
					t.Errorf("partition %d gets key %x of partition %d", p, key, owner)
				}
			}
			pulled[i] = append(pulled[i], l.keys[i]...)
			pushed[i].Keys = append(pushed[i].Keys, read[i].Keys...)
			pushed[i].Counts = append(pushed[i].Counts, read[i].Counts...)
			pushed[i].Values = append(pushed[i].Values, read[i].Values...)
		}
	}
	for i, want := range contribution.Tables {
		if !slices.Equal(pulled[i], requested[i].Keys) {
			t.Errorf("table %d: got %d pulled keys, want %d", i, len(pulled[i]), len(requested[i].Keys))
		}
		if got := pushed[i]; !slices.Equal(got.Keys, want.Keys) || !slices.Equal(got.Counts, want.Counts) || !slices.Equal(got.Values, want.Values) {
			t.Errorf("table %d: the gradients of all partitions together differ from what was pushed", i)
		}
	}
}

// An encoded row of dimension 1 without its key is the smallest possible row.
func TestSmallestRowsAreRead(t *testing.T) {
	for _, c := range []codec.Codec{codec.Float16, codec.Int8} {
		keys, tables := make([]uint64, 100), twoTables()[:1]
		b := payload{encoder: encoder{codec: c}}
		rows := shard.RowGradients{Keys: keys, Counts: make([]uint32, len(keys)), Values: make([]float32, len(keys))}
		b.gradients(&Contribution{Tables: []shard.RowGradients{rows}}, &partitionView{partitions: 1})
		b.omitKeys()
		r, size := frame(t, b.parts...)
		push := rowDecoder{decoder: &decoder{codec: c}, tables: tables, pulled: []shard.Names{{Keys: keys}}}
		if err := push.read(r, new(wire.Header), size, make([]shard.RowGradients, 1)); err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}
}

// The second table has no rows in this partition.
func TestRowsInSharedMemoryAreNotCopied(t *testing.T) {
	vectors := make([]float32, 8)
	shared := transport.Shared{Scratch: make([]byte, 1024), Vectors: wire.Bytes(vectors)}
	var connection bytes.Buffer
	w, r := transport.NewWriter(&connection), transport.NewReader(&connection)
	w.Share(shared)
	r.Share(shared)
	var b payload
	send := func() *wire.Header {
		h := &wire.Header{Flags: training.FlagSharedRows}
		w.Frame(h, b.parts...)
		if err := errors.Join(w.Flush(), r.Next(h)); err != nil {
			t.Fatal(err)
		}
		return h
	}
	keys, dimensions := []uint64{7, 8}, []int{1, 3}
	s := &partitionView{partitions: 1, rows: make([][2]int, 2), pulledKeys: make([][]uint64, 2)}

	wanted := []Rows{{Keys: keys, Values: make([]float32, 2)}, {}}
	b.keys(wanted, s)
	if b.shareRows(w, wanted, dimensions, s) {
		t.Error("rows outside shared memory were passed by location")
	}
	wanted[0].Values = vectors[2:4]
	b.keys(wanted, s)
	if !b.shareRows(w, wanted, dimensions, s) {
		t.Fatal("rows in shared memory were not passed by location")
	}
	var l lookup
	if err := l.read(r, send(), 0, twoTables()); err != nil {
		t.Fatal(err)
	}
	if &l.Into[0][0] != &vectors[2] || len(l.Into[0]) != 2 || len(l.Into[1]) != 0 || l.Sent() != nil {
		t.Errorf("the server writes %d and %d values and sends %v, want writes in place only", len(l.Into[0]), len(l.Into[1]), l.Sent())
	}

	c := Contribution{Tables: []shard.RowGradients{{Keys: keys, Counts: []uint32{1, 2}, Values: vectors[6:8]}, {}}}
	b.gradients(&c, s)
	if !b.shareGradients(w) {
		t.Fatal("gradients in shared memory were not passed by location")
	}
	read, push, h := make([]shard.RowGradients, 2), rowDecoder{decoder: new(decoder), tables: twoTables()}, send()
	if err := push.read(r, h, int(h.PayloadBytes), read); err != nil {
		t.Fatal(err)
	}
	if got := read[0]; &got.Values[0] != &vectors[6] || len(got.Values) != 2 || !slices.Equal(got.Keys, keys) || !slices.Equal(got.Counts, c.Tables[0].Counts) {
		t.Errorf("the server has %+v, want the gradients in place", got)
	}
}

// FuzzPlacedRows passes arbitrary row locations. They must be rejected unless they are within the shared memory.
func FuzzPlacedRows(f *testing.F) {
	f.Add(uint8(2), uint64(1))
	f.Add(uint8(2), uint64(0))
	f.Add(uint8(1), uint64(2))
	f.Add(uint8(2), uint64(61))
	f.Add(uint8(1), uint64(math.MaxUint64-2))
	f.Fuzz(func(t *testing.T, rows uint8, offset uint64) {
		const sharedValues = 16
		r, size := frame(t, wire.Bytes([]uint64{uint64(rows), 0}), make([]byte, 8*int(rows)), wire.Bytes([]uint64{offset, 0}))
		r.Share(transport.Shared{Vectors: wire.Bytes(make([]float32, sharedValues))})
		var l lookup
		err := l.read(r, &wire.Header{Flags: training.FlagSharedRows, PayloadBytes: uint32(size)}, 0, twoTables())
		if fits := rows == 0 || (offset%4 == 1 && offset/4+uint64(rows) <= sharedValues); fits != (err == nil) {
			t.Errorf("%d rows at location %d: %v", rows, offset, err)
		}
	})
}

// FuzzRows decodes arbitrary bytes as a pull and as a push. Decoding must not panic, and the rows must account for
// exactly the input's size.
func FuzzRows(f *testing.F) {
	le := binary.LittleEndian
	f.Add([]byte{})
	f.Add(le.AppendUint64(le.AppendUint64(nil, 0), 0))
	f.Add(le.AppendUint64(le.AppendUint64(nil, math.MaxUint64/8+2), 0))
	f.Add(le.AppendUint64(le.AppendUint64(nil, 1<<63), 1<<63))
	f.Add(append(le.AppendUint64(le.AppendUint64(nil, 1), 0), make([]byte, 16)...))
	f.Add(append(le.AppendUint64(le.AppendUint64(nil, 1), 0), make([]byte, 8)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		var l lookup
		r, size := frame(t, data)
		if err := l.read(r, &wire.Header{PayloadBytes: uint32(size)}, 0, twoTables()); err == nil {
			if n := len(l.keys[0]) + len(l.keys[1]); 16+8*n != len(data) {
				t.Errorf("%d keys in %d bytes", n, len(data))
			}
		}
		read, push := make([]shard.RowGradients, 2), rowDecoder{decoder: new(decoder), tables: twoTables()}
		r, size = frame(t, data)
		if err := push.read(r, new(wire.Header), size, read); err == nil {
			if n := 16*len(read[0].Keys) + 24*len(read[1].Keys); 16+n != len(data) {
				t.Errorf("rows of %d bytes in %d", n, len(data))
			}
		}
		push.pulled = []shard.Names{{Keys: make([]uint64, 1)}, {}}
		r, size = frame(t, data)
		if err := push.read(r, new(wire.Header), size, read); err == nil && len(data) != 16+4+4 {
			t.Errorf("the gradient of one value in %d bytes", len(data))
		}
	})
}
