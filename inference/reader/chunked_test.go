package reader

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// Every version must keep its own rows while later ones update, add, move and remove them.
func TestChunkedVersionsShareAnIndexButNotTheirRows(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	chunks, blocks := make([][]uint64, 40), make([]*block, 40)
	rows := make(map[uint64]float32)
	var all []uint64
	rewrite := func(i int) {
		piece := &sparse.Rows{Width: 1, Keys: chunks[i]}
		for _, key := range piece.Keys {
			rows[key] = 1 + r.Float32()
			piece.Values = append(piece.Values, rows[key])
		}
		blocks[i] = newBlock(Piece{Rows: piece}, rowfile.Part{Count: 1}, 1)
	}
	for i := range chunks {
		chunks[i] = []uint64{r.Uint64(), r.Uint64(), r.Uint64()}
		all = append(all, chunks[i]...)
		rewrite(i)
	}
	tables, wants, rebuilds := []*Chunked{{}}, []map[uint64]float32{nil}, 0
	for range 60 {
		i, j := r.IntN(20), 20+r.IntN(20)
		switch r.IntN(3) {
		case 0:
			delete(rows, chunks[i][0])
			chunks[i][0] = r.Uint64()
			all = append(all, chunks[i][0])
		case 1:
			chunks[i][0], chunks[j][0] = chunks[j][0], chunks[i][0]
		}
		rewrite(i)
		rewrite(j)
		table, earlier := &Chunked{dimension: 1}, tables[len(tables)-1]
		table.index(slices.Clone(blocks), earlier)
		if table.base.keyIndex != earlier.base.keyIndex {
			rebuilds++
		}
		tables, wants = append(tables, table), append(wants, maps.Clone(rows))
	}
	if rebuilds < 2 || rebuilds > 10 {
		t.Errorf("the index was built %d times, want a few", rebuilds)
	}
	for v := 1; v < len(tables); v++ {
		got, unknown := make([]float32, len(all)), 0
		if err := tables[v].ReadRows(t.Context(), got, all, func(int) { unknown++ }); err != nil || unknown != len(all)-len(wants[v]) {
			t.Fatalf("version %d: %d unknown keys, error %v", v, unknown, err)
		}
		for i, key := range all {
			if got[i] != wants[v][key] {
				t.Fatalf("version %d, key %#x: got %v, want %v", v, key, got[i], wants[v][key])
			}
		}
	}
}

// Checkpoints that share chunks are loaded in any order, each after the previous one. Each must have its own rows.
func TestOmittedRowsAreNotServed(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	manifests, wants, keys := writeHistory(t, store)
	r := rand.New(rand.NewPCG(5, 6))
	for _, part := range []rowfile.Part{{Count: 1}, {Index: 1, Count: 3}} {
		keys := slices.DeleteFunc(slices.Clone(keys), func(key uint64) bool { return !part.Has(key) })
		earlier, numShared := new(Chunked), 0
		for i := range 3 * len(manifests) {
			if i >= len(manifests) {
				i = r.IntN(len(manifests))
			}
			l := chunkedLoad{table: &Chunked{dimension: 1, blocks: make(map[string]*block)}, earlier: earlier}
			if err := errors.Join(l.plan(t.Context(), store, manifests[i], 0, part), l.fetch(t.Context(), store, manifests[i], part)); err != nil {
				t.Fatal(err)
			}
			l.table.index(l.blocks, earlier)
			earlier, numShared = l.table, numShared+int(min(l.goneBytes, 1))
			got := make([]float32, len(keys))
			if err := l.table.ReadRows(t.Context(), got, keys, func(int) {}); err != nil {
				t.Fatal(err)
			}
			var digest, wantDigest sparse.Digest
			var h sparse.Hasher
			for j, key := range keys {
				if got[j] != wants[i][key] {
					t.Fatalf("%v of checkpoint %d, key %#x: got %v, want %v", part, i, key, got[j], wants[i][key])
				} else if got[j] != 0 && part.Count == 1 {
					h.Add(&wantDigest, key, got[j:j+1])
				}
			}
			for _, b := range l.blocks {
				digest.Join(b.digest)
			}
			if digest != wantDigest {
				t.Fatalf("%v of checkpoint %d has a wrong digest", part, i)
			}
		}
		if numShared < len(manifests) {
			t.Errorf("%v: only %d loads shared a chunk with omitted rows", part, numShared)
		}
	}
}

// writeHistory writes checkpoints that each update, remove and add a few rows. It returns their rows, and all keys.
func writeHistory(t *testing.T, store blob.Store) (manifests []*checkpoint.Manifest, rows []map[uint64]float32, keys []uint64) {
	r := rand.New(rand.NewPCG(7, 8))
	var kept []checkpoint.Chunk
	var chunkKeys [][]uint64
	current := make(map[uint64]float32)
	for version := range uint64(12) {
		piece := &sparse.Rows{Width: 1}
		for range 5 + 300/(1+60*version) {
			keys = append(keys, r.Uint64())
			piece.Keys = append(piece.Keys, keys[len(keys)-1])
		}
		for i := range kept {
			omitted := kept[i].Omitted()
			for row, key := range chunkKeys[i] {
				if !omitted.Has(uint32(row)) && r.IntN(25) == 0 {
					omitted.Add(uint32(row))
					delete(current, key)
					if r.IntN(3) > 0 {
						piece.Keys = append(piece.Keys, key)
					}
				}
			}
			kept[i].Omit = omitted.String()
		}
		for _, key := range piece.Keys {
			current[key] = 1 + r.Float32()
			piece.Counts, piece.Used, piece.Values = append(piece.Counts, 1), append(piece.Used, version), append(piece.Values, current[key])
		}
		table := checkpoint.LiveTable{
			Width: 1, Pieces: 1, Kept: kept, Dir: "tables/team/run/train", Read: func(int) (*sparse.Rows, error) { return piece, nil },
		}
		state := checkpoint.State{Training: "run/train", Version: version, Live: &checkpoint.Live{Slots: 1, Tables: []checkpoint.LiveTable{table}}}
		part, err := checkpoint.WritePart(t.Context(), store, state, "")
		if err != nil {
			t.Fatal(err)
		}
		manifests, rows = append(manifests, &checkpoint.Manifest{Training: "run/train", Parts: []checkpoint.Part{part}}), append(rows, maps.Clone(current))
		kept, chunkKeys = slices.Clone(part.Tables[0].Chunks), append(chunkKeys, piece.Keys)
	}
	return manifests, rows, keys
}
