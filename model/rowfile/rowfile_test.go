package rowfile

import (
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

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
				if got := f.Find(key); (found && got != want) || (!found && got != -1) {
					t.Fatalf("round %d: Find(%d) = %d; binary search returns %d, %t", round, key, got, want, found)
				}
			}
		}
	}
}

// A single value that needs 32 bits must be found wherever it is.
func TestEncodeIsLossless(t *testing.T) {
	const dimension = 1100
	got := make([]float32, dimension)
	for i := range dimension {
		want := make([]float32, dimension)
		want[i] = 0.1
		must(Parse(must(Encode([]uint64{1}, want, dimension)))).Row(got, 0)
		if !slices.Equal(got, want) {
			t.Fatalf("value %d is %v, want %v", i, got[i], want[i])
		}
	}
}

func TestOpenRequiresAscendingKeys(t *testing.T) {
	for keys, want := range map[[3]uint64]error{{1, 2, 3}: nil, {1, 3, 2}: ErrDamaged, {1, 2, 2}: ErrDamaged} {
		content := must(Encode(keys[:], make([]float32, len(keys)), 1))
		table := Table{Dimension: 1, Files: []Entry{must(Describe(content))}}
		if _, err := table.Open(0, content); !errors.Is(err, want) {
			t.Errorf("keys %v: got %v, want %v", keys, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(must(Encode([]uint64{1, 5, 9}, []float32{1, 2, 3, 4, 5, 6}, 2)))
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
