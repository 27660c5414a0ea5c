package sparse_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
)

func TestSortKeysAgreesWithAComparisonSort(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for name, draw := range map[string]func() uint64{
		"hashes":        r.Uint64,
		"common prefix": func() uint64 { return 0xabc<<52 | r.Uint64()>>19 },
		"skewed":        func() uint64 { return r.Uint64() >> r.IntN(64) },
		"few values":    func() uint64 { return r.Uint64N(5) },
		"equal":         func() uint64 { return 7 },
	} {
		for _, n := range []int{0, 1, 2, 48, 49, 1000, 30000} {
			original, rows := make([]uint64, n), make([]uint32, n)
			for i := range original {
				original[i], rows[i] = draw(), uint32(i)
			}
			alone, keys, want := slices.Clone(original), slices.Clone(original), slices.Sorted(slices.Values(original))
			sparse.SortKeys(alone, nil)
			sparse.SortKeys(keys, rows)
			if !slices.Equal(alone, want) || !slices.Equal(keys, want) {
				t.Fatalf("%s: %d keys are not sorted", name, n)
			}
			isUsed := make([]bool, n)
			for i, row := range rows {
				if original[row] != keys[i] || isUsed[row] {
					t.Fatalf("%s, %d keys: row %d is repeated or has left its key", name, n, row)
				}
				isUsed[row] = true
			}
		}
	}
}
