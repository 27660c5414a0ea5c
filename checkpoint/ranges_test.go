package checkpoint_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
)

func TestSlotReaderReadsAcrossChunksAndPartitions(t *testing.T) {
	store := openMemory(t)
	m := write(t, store, partitions(5, 0, 600_000, 20))
	for slot := range m.NumSlots() {
		all, err := m.ReadSlot(t.Context(), store, slot)
		if err != nil {
			t.Fatal(err)
		}
		read := m.SlotReader(t.Context(), store, slot)
		for _, r := range [][2]int{{0, len(all)}, {3, 9}, {9, 10}, {100, 590_000}, {262_140, 262_160}, {600_000, 600_010}, {7, 7}} {
			got := make([]float32, r[1]-r[0])
			if err := read(got, r[0]); err != nil || !slices.Equal(got, all[r[0]:r[1]]) {
				t.Errorf("slot %d has other values in %v: %v", slot, r, err)
			}
		}
		if err := read(make([]float32, 2), len(all)-1); !errors.Is(err, checkpoint.ErrDamaged) {
			t.Errorf("a range beyond the end: %v", err)
		}
	}
}
