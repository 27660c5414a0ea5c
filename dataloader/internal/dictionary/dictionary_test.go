package dictionary

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
)

// encode returns the dictionary of keys and their final indexes. Both passes use blocks of random sizes.
func encode(r *rand.Rand, b *Builder, keys []uint64) (sorted []uint64, indexes []uint32, err error) {
	indexes = make([]uint32, len(keys))
	translated := make([]uint64, len(keys))
	for first, end := 0, 0; first < len(keys) && err == nil; first = end {
		end = min(first+r.IntN(200), len(keys))
		err = b.Add(indexes[first:end], keys[first:end])
	}
	if err == nil {
		err = b.Sort(func(keys []uint64) error { sorted = append(sorted, keys...); return nil })
	}
	for first, end := 0, 0; first < len(keys) && err == nil; first = end {
		end = min(first+r.IntN(500), len(keys))
		err = b.Translate(indexes[first:end], translated[first:end])
	}
	if err == nil && b.Spilled() && !slices.Equal(translated, keys) {
		err = errors.New("the translated keys differ")
	}
	return sorted, indexes, err
}

func newScratch(t *testing.T) *os.File {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func TestResultDoesNotDependOnRuns(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 1))
		keys, distinct := make([]uint64, r.IntN(20_000)*int(min(seed, 1))), 1+r.Uint64N(30_000)
		for i := range keys {
			keys[i] = r.Uint64N(distinct) * 0x9e3779b97f4a7c15
		}
		b := new(Builder)
		if seed%4 > 0 {
			b.runKeys, b.NewScratch = 1+r.IntN(3000), func() (Scratch, error) { return newScratch(t), nil }
		}
		sorted, indexes, err := encode(r, b, keys)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if !slices.Equal(sorted, slices.Compact(slices.Sorted(slices.Values(keys)))) {
			t.Fatalf("seed %d: the dictionary is not the sorted distinct keys", seed)
		}
		for i, key := range keys {
			if sorted[indexes[i]] != key {
				t.Fatalf("seed %d: key %d has the index of another key", seed, i)
			}
		}
	}
}

func TestRunsLargerThanTheirMergeBuffers(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	keys := make([]uint64, 3*mergeBufferKeys/2)
	for i := range keys {
		keys[i] = uint64(i % (mergeBufferKeys + 1000)) // Ascending keys sort quickly.
	}
	b := &Builder{runKeys: 1 << 16, NewScratch: func() (Scratch, error) { return newScratch(t), nil }}
	sorted, indexes, err := encode(r, b, keys)
	if err != nil || len(sorted) != mergeBufferKeys+1000 {
		t.Fatalf("%d distinct keys, error %v", len(sorted), err)
	}
	for i, key := range keys {
		if uint64(indexes[i]) != key {
			t.Fatalf("key %d has index %d", key, indexes[i])
		}
	}
}

func TestScratchErrorsAreReturned(t *testing.T) {
	closed := newScratch(t)
	closed.Close()
	b := &Builder{runKeys: 10, NewScratch: func() (Scratch, error) { return closed, nil }}
	if _, _, err := encode(rand.New(rand.NewPCG(1, 2)), b, make([]uint64, 1000)); !errors.Is(err, os.ErrClosed) {
		t.Errorf("got %v", err)
	}
}
