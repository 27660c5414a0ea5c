package reader

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/model/sparse"
	"github.com/weir-ml/weir/internal/serve/rowserver"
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
		blocks[i] = newBlock(piece, rowserver.Part{Count: 1}, 1)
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
