package block

import (
	"maps"
	"math"
)

// maxSampled is the size above which a KeySample is halved. Its estimate of the distinct keys is then within about 2%.
const maxSampled = 1 << 13

// KeySample counts the uses of the keys that begin with a number of zero bits. Keys are hashes, so those are a random sample
// of the distinct keys. The zero value is empty.
type KeySample struct {
	ZeroBits int
	Uses     map[CategoryKey]int
}

// CategoryKey is a key in the category at a position of the Shape.
type CategoryKey struct {
	Category int
	Key      uint64
}

func (s *KeySample) limit() uint64 { return math.MaxUint64 >> s.ZeroBits }

// addAll adds keys with their numbers of uses, which are nil if each is used once.
func (s *KeySample) addAll(category int, keys []uint64, uses []uint32) {
	limit := s.limit()
	for i, key := range keys {
		if key > limit {
			continue
		}
		n := 1
		if uses != nil {
			n = int(uses[i])
		}
		s.add(CategoryKey{category, key}, n)
		limit = s.limit()
	}
}

func (s *KeySample) add(k CategoryKey, uses int) {
	if s.Uses == nil {
		s.Uses = make(map[CategoryKey]int)
	}
	s.Uses[k] += uses
	for len(s.Uses) > maxSampled {
		s.narrow(s.ZeroBits + 1)
	}
}

func (s *KeySample) narrow(zeroBits int) {
	s.ZeroBits = zeroBits
	maps.DeleteFunc(s.Uses, func(k CategoryKey, _ int) bool { return k.Key > s.limit() })
}

// Merge adds the uses in a sample of other records. The result does not depend on the order of the samples.
func (s *KeySample) Merge(other *KeySample) {
	if other.ZeroBits > s.ZeroBits {
		s.narrow(other.ZeroBits)
	}
	for k, uses := range other.Uses {
		if k.Key <= s.limit() {
			s.add(k, uses)
		}
	}
}
