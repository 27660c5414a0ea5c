package rowplan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/model/sparse"
)

const chunkRows = 100

// history is a table whose rows hold the number of their last change, and the chunks that its checkpoints have written.
type history struct {
	rows    []int // by ID; 0 for an unused one
	changed sparse.RowSet
	layout  Layout
	chunks  map[string][][2]int // the ID and the value of each row
}

func (h *history) set(id, value int) {
	h.rows = append(h.rows, make([]int, max(id+1-len(h.rows), 0))...)
	h.rows[id] = value
	h.changed.Add(uint32(id))
}

// save writes a checkpoint and checks what it restores. It returns the numbers of rows that it has written and that it stores.
func (h *history) save(t *testing.T, mayOmit bool, isReusable func() bool) (written, stored int) {
	t.Helper()
	var reusable []bool
	for range h.layout {
		reusable = append(reusable, isReusable())
	}
	var write sparse.RowSet
	h.layout, write = h.layout.Next(Table{Changed: h.changed, End: uint32(len(h.rows)), ChunkRows: chunkRows, MayOmit: mayOmit}, reusable)
	ids := slices.DeleteFunc(slices.Collect(write.All()), func(id uint32) bool { return h.rows[id] == 0 })
	for piece := range slices.Chunk(ids, chunkRows) {
		name := fmt.Sprint(len(h.chunks))
		for _, id := range piece {
			h.chunks[name] = append(h.chunks[name], [2]int{int(id), h.rows[id]})
		}
		h.layout = append(h.layout, NewStored(checkpoint.Chunk{SHA256: name}, piece))
	}
	h.changed = nil

	restored := make([]int, len(h.rows))
	for _, chunk := range h.layout.Chunks() {
		omitted := chunk.Omitted()
		for i, row := range h.chunks[chunk.SHA256] {
			stored++
			if !omitted.Has(uint32(i)) {
				restored[row[0]] += row[1] // A duplicate shows.
			} else if !mayOmit {
				t.Fatal("a row is omitted")
			}
		}
	}
	if !slices.Equal(restored, h.rows) {
		t.Fatal("the checkpoint does not restore the table")
	}
	return len(ids), stored
}

func always() bool { return true }

// H5: any history restores exactly, from a bounded number of rows and chunks.
func TestCheckpointsRestoreTheirRows(t *testing.T) {
	for seed := range uint64(20) {
		r, h := rand.New(rand.NewPCG(seed, 1)), history{rows: []int{0}, chunks: make(map[string][][2]int)}
		for step := 1; step < 80; step++ {
			for range r.IntN(600) {
				h.set(1+r.IntN(1+r.IntN(5000)), step*min(r.IntN(6), 1))
			}
			_, stored := h.save(t, seed%4 > 0, func() bool { return r.IntN(50) > 0 })
			live := len(slices.DeleteFunc(slices.Clone(h.rows), func(value int) bool { return value == 0 }))
			if 2*stored > 3*live || len(h.layout) > smallShare*live/chunkRows+1 {
				t.Fatalf("seed %d, step %d: %d rows take %d in %d chunks", seed, step, live, stored, len(h.layout))
			}
		}
	}
}

func TestACheckpointWritesOnlyTheChangedRows(t *testing.T) {
	h := history{chunks: make(map[string][][2]int)}
	for id := 1; id <= 10_000; id++ {
		h.set(id, 1)
	}
	h.save(t, true, always)
	for id := 1; id <= 10_000; id += 25 {
		h.set(id, 2)
	}
	for _, want := range []int{400, 0} {
		if written, _ := h.save(t, true, always); written != want {
			t.Errorf("wrote %d rows, want %d", written, want)
		}
	}
}

func TestRestoredChunksKeepTheirOmissions(t *testing.T) {
	var omitted sparse.RowSet
	omitted.Add(1)
	layout := Layout{NewStored(checkpoint.Chunk{Omit: omitted.String()}, []uint32{1, 2, 3, 4, 5, 6, 7})}
	kept, write := layout.Next(Table{Changed: sparse.RowSet{1 << 2}, End: 8, ChunkRows: 8, MayOmit: true}, []bool{true})
	if len(kept) != 1 || !slices.Equal(kept[0].Chunk.Omitted(), sparse.RowSet{0b110}) || !slices.Equal(write, sparse.RowSet{1 << 2}) {
		t.Errorf("kept %v, and left %b to write", kept.Chunks(), write)
	}
}
