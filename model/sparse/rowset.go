package sparse

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"iter"
	"math/bits"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// RowSet is a set of row indexes, as a bitmap. The zero value is empty.
type RowSet []uint64

// Has reports whether the set contains i.
func (s RowSet) Has(i uint32) bool { return int(i/64) < len(s) && s[i/64]&(1<<(i%64)) != 0 }

// Add adds i to the set.
func (s *RowSet) Add(i uint32) {
	s.grow(int(i/64) + 1)
	(*s)[i/64] |= 1 << (i % 64)
}

// Remove removes i from the set.
func (s RowSet) Remove(i uint32) {
	if s.Has(i) {
		s[i/64] -= 1 << (i % 64)
	}
}

// AddAll adds the elements of another set.
func (s *RowSet) AddAll(other RowSet) {
	s.grow(len(other))
	for i, word := range other {
		(*s)[i] |= word
	}
}

func (s *RowSet) grow(words int) {
	if words > len(*s) {
		*s = append(*s, make([]uint64, words-len(*s))...)
	}
}

// Len returns the number of elements.
func (s RowSet) Len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// End returns the largest element plus one, or 0 if the set is empty.
func (s RowSet) End() int {
	for i := len(s) - 1; i >= 0; i-- {
		if s[i] != 0 {
			return 64*i + bits.Len64(s[i])
		}
	}
	return 0
}

// All iterates over the elements in ascending order.
func (s RowSet) All() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for i, word := range s {
			for ; word != 0; word &= word - 1 {
				if !yield(uint32(64*i + bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}

// After returns the rows that s omits from a list from which the rows of earlier are already gone, by their indexes in that
// shorter list. ok is false unless s contains earlier.
func (s RowSet) After(earlier RowSet) (rest RowSet, ok bool) {
	if earlier.End() > s.End() {
		return nil, false
	}
	numGone := 0 // elements of earlier in the preceding words
	for i, word := range s {
		var gone uint64
		if i < len(earlier) {
			gone = earlier[i]
		}
		if gone&^word != 0 {
			return nil, false
		}
		for word &^= gone; word != 0; word &= word - 1 {
			bit := bits.TrailingZeros64(word)
			rest.Add(uint32(64*i + bit - numGone - bits.OnesCount64(gone&(1<<bit-1))))
		}
		numGone += bits.OnesCount64(gone)
	}
	return rest, true
}

// String returns the bitmap in Base64. Element i is bit i mod 8 of byte i / 8, and trailing zero bytes are left out.
func (s RowSet) String() string {
	return base64.StdEncoding.EncodeToString(bytes.TrimRight(raw.Bytes(s), "\x00"))
}

// ParseRowSet is the inverse of RowSet.String.
func ParseRowSet(text string) (RowSet, error) {
	decoded, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("invalid set of rows: %w", err)
	}
	s := make(RowSet, (len(decoded)+7)/8)
	copy(raw.Bytes(s), decoded)
	return s, nil
}
