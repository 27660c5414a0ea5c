package shard

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// hashInverse is the modular inverse of the multiplier in hashKey, so its small multiples collide.
const hashInverse = 0xf1de83e19937733d

func TestRecordsBehaveLikeMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, next := range map[string]func() uint64{
		"random keys":   random.Uint64,
		"small keys":    func() uint64 { return random.Uint64N(5000) },
		"one partition": func() uint64 { return 3<<61 | random.Uint64()>>3 },
		"equal hashes":  func() uint64 { return random.Uint64N(3000) * hashInverse },
	} {
		t.Run(name, func(t *testing.T) {
			s := newRecords(3)
			want := map[uint64]rowID{}
			for range 20_000 {
				key := next()
				id, created := s.insert(key)
				if known, ok := want[key]; ok == created || (ok && id != known) {
					t.Fatalf("key %x inserted at %d (new: %v), want %d", key, id, created, known)
				}
				want[key] = id
			}
			keys := []uint64{random.Uint64(), random.Uint64()}
			for key := range want {
				keys = append(keys, key)
			}
			ids := make([]rowID, len(keys))
			s.find(ids, keys)
			for i, key := range keys {
				if ids[i] != want[key] {
					t.Fatalf("key %x is at %d, want %d", key, ids[i], want[key])
				}
			}
			if s.length != len(want) || !slices.Equal(ids[:2], []rowID{0, 0}) {
				t.Errorf("got %d records and missing keys at %v, want %d records and IDs 0", s.length, ids[:2], len(want))
			}
		})
	}
}
