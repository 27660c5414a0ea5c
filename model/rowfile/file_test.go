package rowfile

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
)

// setOf returns the files of a table in which the row of a key is its position in the sorted keys, plus 1.
func setOf(keys []uint64, numFiles int) (s Set) {
	values := make([]float32, len(keys))
	for i := range values {
		values[i] = float32(i + 1)
	}
	for i := range numFiles {
		first, end := sparse.Cut(keys, numFiles, i)
		s = append(s, &File{dimension: 1, keys: keys[first:end], values: values[first:end]})
	}
	return s
}

func sortedKeys(n int, draw func() uint64) []uint64 {
	keys := make([]uint64, n)
	for i := range keys {
		keys[i] = draw()
	}
	sparse.SortKeys(keys, nil)
	return slices.Compact(keys)
}

func TestSetFindsKeysOfAnyDistribution(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for name, draw := range map[string]func() uint64{
		"uniform": r.Uint64,
		"dense":   func() uint64 { return r.Uint64N(10_000) },
		"skewed":  func() uint64 { return math.MaxUint64 - r.Uint64()>>r.IntN(64) },
	} {
		for _, size := range []struct {
			rows, files int
			isIndexed   bool
		}{{0, 1, true}, {1, 1, false}, {17, 1, true}, {20, 30, false}, {20, 30, true}, {5000, 1, false}, {5000, 7, false}, {5000, 7, true}} {
			keys := sortedKeys(size.rows, draw)
			wanted := []uint64{0, math.MaxUint64}
			for _, key := range keys {
				wanted = append(wanted, key-1, key, key+1, draw())
			}
			rows, isUnknown := slices.Repeat([]float32{-1}, len(wanted)), make([]bool, len(wanted))
			s := setOf(keys, size.files)
			if size.isIndexed {
				s.Index()
			}
			if err := s.ReadRows(t.Context(), rows, wanted, func(i int) { isUnknown[i] = true }); err != nil {
				t.Fatal(err)
			}
			for i, key := range wanted {
				position, exists := slices.BinarySearch(keys, key)
				if isUnknown[i] == exists || (exists && rows[i] != float32(position+1)) || (!exists && rows[i] != 0) {
					t.Fatalf("%s, %+v: key %#x has the row %v, and unknown is %t", name, size, key, rows[i], isUnknown[i])
				}
			}
		}
	}
}

func BenchmarkSetReadRows(b *testing.B) {
	for _, rows := range []int{10_000, 4_000_000} {
		b.Run(fmt.Sprint("rows=", rows), func(b *testing.B) {
			r := rand.New(rand.NewPCG(1, 2))
			keys := sortedKeys(rows, r.Uint64)
			s, wanted := setOf(keys, NumFiles(int64(rows), 1)), make([]uint64, 200_000)
			for i := range wanted {
				wanted[i] = keys[r.IntN(len(keys))] + uint64(r.IntN(4)/3) // A quarter are unknown.
			}
			s.Index()
			dst := make([]float32, len(wanted))
			for b.Loop() {
				if err := s.ReadRows(b.Context(), dst, wanted, func(int) {}); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(wanted)), "ns/key")
		})
	}
}
