package rowfile

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestFindAgreesWithBinarySearch(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 0))
	for round := range 200 {
		keys := map[uint64]bool{}
		for range round * 3 {
			keys[r.Uint64()>>(r.UintN(64)*uint(round%2))] = true // Odd rounds are far from uniform.
		}
		f := File{keys: slices.Sorted(maps.Keys(keys))}
		for _, near := range append(slices.Clone(f.keys), 0, math.MaxUint64) {
			for _, key := range []uint64{near - 1, near, near + 1} {
				want, found := slices.BinarySearch(f.keys, key)
				if got := f.Find(key); found && got != want || !found && got != -1 {
					t.Fatalf("round %d: Find(%d) = %d; binary search returns %d, %t", round, key, got, want, found)
				}
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	content, err := Encode([]uint64{1, 5, 9}, []float32{1, 2, 3, 4, 5, 6}, 2)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(content)
	f.Fuzz(func(_ *testing.T, content []byte) {
		if file, err := Parse(content); err == nil {
			for _, key := range file.Keys() {
				if i := file.Find(key); i >= 0 {
					file.Row(make([]float32, file.dimension), i)
				}
			}
		}
	})
}
