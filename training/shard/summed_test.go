package shard

import (
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/training/optim"
)

// The last two values are summed, one for each replica (P11). A backup receives only the blocks of the sum.
func TestSummedValuesAreExactInAnyStep(t *testing.T) {
	negativeZero := float32(math.Copysign(0, -1))
	for _, records := range []int{3, 0} { // A step without records is skipped.
		cfg := testConfig(t, 2, 8)
		cfg.Averages = 4
		primary, backup := newPartition(t, cfg), newPartition(t, cfg)
		control := &optim.Control{Summed: optim.Range{First: 6, Count: 2}}
		for replica, own := range [][]float32{{0.1, negativeZero}, {negativeZero, 1e-7}} {
			gradient := primary.Buffer()
			copy(gradient, append([]float32{1, 1, 1, 1, 30, 30}, own...))
			name := Name{Subtree: Subtree{replica, replica + 1}, Records: records}
			if _, err := primary.Add(Contribution{Name: name, Gradient: gradient, Control: control}); err != nil {
				t.Fatal(err)
			}
		}
		update, received := primary.Reduce(), make([]float32, 8)
		update.OnBlock = func(first int, sum []float32) { copy(received[first:], sum) }
		if err := primary.Apply(update); err != nil {
			t.Fatal(err)
		}
		if err := backup.Apply(Update{Version: 1, Records: update.Records, Gradient: received, Control: control}); err != nil {
			t.Fatal(err)
		}
		want := []float32{1, 2, 0.1, 1e-7}
		if records > 0 {
			want[0], want[1] = 0, 1
		}
		got := primary.current.Data
		if math.Abs(float64(got[4]-want[0])) > 1e-6 || !slices.Equal(got[6:], want[2:]) || !slices.Equal(backup.current.Data, got) {
			t.Errorf("%d records: got %v and the backup %v, want the averages %v", records, got, backup.current.Data, want)
		}
	}
}
