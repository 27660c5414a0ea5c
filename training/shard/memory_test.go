package shard

import (
	"runtime"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// Least must agree with the limit table.memory, and Enough must keep the heap below the level at which backups are dropped.
func TestRowMemoryBoundsTheHeap(t *testing.T) {
	const numRows, highWater = 100_000, 0.9 * 0.8
	heap := func() uint64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return stats.HeapAlloc
	}
	for _, test := range []struct {
		dimension            int
		optimizer, precision string
	}{{1, "sgd", ""}, {17, "adagrad", ""}, {64, "rowwise_adagrad", "bf16"}, {8, "adam", "fp16"}} {
		optimizer, err := optim.ForRows(optim.Spec{Name: test.optimizer, Rate: 0.1})
		if err != nil {
			t.Fatal(err)
		}
		table := Table{Dimension: test.dimension, Optimizer: optimizer, Spec: TableSpec{Precision: test.precision}}
		before := heap()
		r, err := newRows(table, 1, 1)
		if err != nil {
			t.Fatal(err)
		}
		for key := range uint64(numRows) {
			row := sparse.Rows{Width: r.width(), Keys: []uint64{key}, Counts: []uint64{1}, Used: []uint64{1}, Values: make([]float32, r.width())}
			if err := r.restore(&row, false); err != nil {
				t.Fatal(err)
			}
		}
		used, want := heap()-before, table.RowMemory(numRows, 0)
		if counted := r.size().Bytes; counted != want.Least || used < want.Least || float64(used) > highWater*float64(want.Enough) {
			t.Errorf("%+v: the rows count as %d bytes and take %d, but the estimate is %+v", test, counted, used, want)
		}
	}
}
