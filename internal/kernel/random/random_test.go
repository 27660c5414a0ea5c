package random

import (
	"math"
	"slices"
	"testing"
)

func TestUniformIsIndependentOfCallBoundaries(t *testing.T) {
	key := Key{Seed: 7, Purpose: Initialize, Stream: 3}
	const first = math.MaxUint32*4 - 20 // the block index crosses 2^32
	want := make([]float32, 100)
	Uniform(want, key, first)
	for start := range len(want) {
		for _, length := range []int{0, 1, 3, 4, 9} {
			part := make([]float32, min(length, len(want)-start))
			Uniform(part, key, first+uint64(start))
			if !slices.Equal(part, want[start:start+len(part)]) {
				t.Fatalf("values %d to %d differ from those of a single call", start, start+len(part))
			}
		}
	}
}

func TestUniformIsUniform(t *testing.T) {
	const n, buckets = 1 << 16, 64
	samples := make([]float32, n)
	Uniform(samples, Key{Seed: 1, Purpose: Dropout}, 0)
	var counts [buckets]float64
	for _, x := range samples {
		if x < -1 || x >= 1 {
			t.Fatalf("%v is not in [-1, 1)", x)
		}
		counts[int((x+1)*buckets/2)]++
	}
	const want = n / buckets
	var chiSquare float64
	for _, count := range counts {
		chiSquare += (count - want) * (count - want) / want
	}
	if chiSquare > 110 { // 63 degrees of freedom: beyond the 99.9 % quantile
		t.Errorf("chi-square %.1f over %d buckets", chiSquare, buckets)
	}
}

func TestEveryKeyFieldChangesOutput(t *testing.T) {
	base := Key{Seed: 1, Purpose: Shuffle, Stream: 1}
	seen := map[uint64]string{}
	for name, value := range map[string]uint64{
		"base":       Uint64(base, 0),
		"index":      Uint64(base, 1),
		"high index": Uint64(base, 1<<32),
		"seed":       Uint64(Key{2, Shuffle, 1}, 0),
		"high seed":  Uint64(Key{1 | 1<<32, Shuffle, 1}, 0),
		"purpose":    Uint64(Key{1, Split, 1}, 0),
		"stream":     Uint64(Key{1, Shuffle, 2}, 0),
	} {
		if other, ok := seen[value]; ok {
			t.Errorf("%s and %s give the same draw", name, other)
		}
		seen[value] = name
	}
}

func BenchmarkUniform(b *testing.B) {
	dst := make([]float32, 1024)
	b.SetBytes(int64(4 * len(dst)))
	for b.Loop() {
		Uniform(dst, Key{Seed: 1}, 0)
	}
}
