package evaluation

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestAscendingEqualsAStableSort(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	special := []float64{0, math.Copysign(0, -1), 1, -1, math.Inf(1), math.Inf(-1), math.SmallestNonzeroFloat64, -math.SmallestNonzeroFloat64}
	var values []float64
	for range 1000 {
		values = append(values, r.NormFloat64(), special[r.IntN(len(special))])
	}
	want := sequence(len(values))
	slices.SortStableFunc(want, func(a, b int) int { return cmp.Compare(values[a], values[b]) })
	for position, i := range ascending(len(values), func(i int) float64 { return values[i] }) {
		if int(i) != want[position] {
			t.Fatalf("position %d has value %d (%v), want %d (%v)", position, i, values[i], want[position], values[want[position]])
		}
	}
}
