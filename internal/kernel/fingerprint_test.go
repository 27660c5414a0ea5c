package kernel

import (
	"math/rand/v2"
	"testing"
)

func TestFingerprint(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for n := range 200 {
		words := make([]uint32, n)
		for i := range words {
			words[i] = rng.Uint32()
		}
		var want Fingerprint
		fingerprintPortable((*[32]uint32)(&want), words, fingerprintFactor)
		for _, isa := range append(vectorISAs(), "portable") {
			useISA(t, isa)
			var got Fingerprint
			got.Add(words)
			if got != want {
				t.Fatalf("%s: fingerprint of %d words = %x, want %x", isa, n, got, want)
			}
			for i := range words {
				words[i] ^= 1 << 31
				var changed Fingerprint
				changed.Add(words)
				words[i] ^= 1 << 31
				if changed == got {
					t.Fatalf("%s: change in word %d of %d was not detected", isa, i, n)
				}
			}
		}
	}
}

func BenchmarkFingerprint(b *testing.B) {
	words := make([]uint32, 1<<16)
	b.SetBytes(int64(4 * len(words)))
	var f Fingerprint
	for b.Loop() {
		f.Add(words)
	}
}
