package spellings

import (
	"bytes"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/cespare/xxhash/v2"
)

func TestPendingValuesChangeNothing(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		distinct, numAdded := 1+random.IntN(4*MaxVocabulary), 1+random.IntN(8*MaxVocabulary)
		var batched, single Detector
		for range numAdded {
			canonical := strconv.Itoa(random.IntN(distinct))
			hash, text := xxhash.Sum64String(canonical), canonical
			if random.IntN(numAdded) == 0 {
				text += ".0"
			}
			batched.Add(hash, text, canonical)
			single.add(hash, text, canonical, shared)
		}
		var merged Detector
		if seed%2 == 0 {
			merged.Merge(&batched)
			if got, want := len(merged.Vocabulary()), len(single.Vocabulary()); got != want {
				t.Errorf("seed %d: %d values after a merge, want %d", seed, got, want)
			}
		}
		got, err := batched.MarshalBinary()
		want, wantErr := single.MarshalBinary()
		if err != nil || wantErr != nil || !bytes.Equal(got, want) {
			t.Errorf("seed %d: the detectors differ (%v, %v)", seed, err, wantErr)
		}
	}
}
