package raw

import (
	"slices"
	"testing"
)

func TestBlockwiseOperationsEqualBuiltins(t *testing.T) {
	for _, n := range []int{0, 1, blockValues, blockValues + 1, 3*blockValues - 1} {
		values := make([]float32, n)
		for i := range values {
			values[i] = float32(i + 1)
		}
		longer := make([]float32, n+1)
		Copy(longer, values)
		if !slices.Equal(longer, append(slices.Clone(values), 0)) || !slices.Equal(Clone(values), values) {
			t.Errorf("a copy of %d values differs", n)
		}
		Clear(longer)
		if slices.Max(longer) != 0 {
			t.Errorf("not all of %d values were cleared", n)
		}
		if got := CloneInto(longer, values); !slices.Equal(got, values) || !slices.Equal(longer[:n], values) {
			t.Errorf("%d values were not cloned into the buffer", n)
		}
		InBlocks(n, func(first, end int) {
			if end-first > blockValues {
				t.Errorf("a block has %d values", end-first)
			}
		})
	}
}
