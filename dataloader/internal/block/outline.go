package block

import (
	"encoding/binary"
	"slices"
)

// The outline of a block is a block of the same records, whose only category has their fingerprints as its keys.

// HasOutlines reports whether categories make up most of a record, so that an outline is much smaller than its block.
func (s *Shape) HasOutlines() bool { return len(s.IsList) > s.Numbers+s.Times }

// Outline returns the shape of an outline.
func (s Shape) Outline() *Shape {
	s.IsList, s.HasListWeights = []bool{false}, false
	return &s
}

// Outline returns the projection that takes the same fields from an outline, and the fingerprints instead of the keys.
func (p Projection) Outline() *Projection {
	p.Categories, p.Counts, p.ListWeights = []int{0}, false, false
	return &p
}

// Whole returns the projection of everything that a fingerprint covers.
func (s *Shape) Whole() *Projection {
	upTo := func(n int) []int {
		positions := make([]int, n)
		for i := range positions {
			positions[i] = i
		}
		return positions
	}
	return &Projection{Numbers: upTo(s.Numbers), Times: upTo(s.Times), Categories: upTo(len(s.IsList)), Counts: slices.Contains(s.IsList, true)}
}

// Outline returns the outline of the block, given the fingerprints of its records.
func (b *Block) Outline(fingerprints []uint64) []byte {
	dst := appendCounts(appendHeader(nil, b.Rows, b.Labels), 0)
	dst = slices.Grow(dst, b.Rows*(b.cells+8))
	for row, fingerprint := range fingerprints {
		dst = binary.LittleEndian.AppendUint64(append(dst, b.rows[row*b.rowBytes:][:b.cells]...), fingerprint)
	}
	return dst
}
