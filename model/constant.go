package model

import (
	"math"
	"slices"
)

// continueConstant returns f, an earlier model's feature that is Constant, for data in which it is standardized as in now. Once
// the column has other values, it gets the scale at which their root mean square is 1. It keeps its offset, so the value that the
// earlier model was trained on still maps to 0.
func (f Feature) continueConstant(now Feature) Feature {
	shift := float64(now.Offset) - float64(f.Offset) + float64(now.Origin-f.Origin)
	if now.Constant && shift == 0 {
		return f
	}
	meanSquare := float64(shift * shift)
	if !now.Constant {
		meanSquare += 1 / float64(float64(now.Scale)*float64(now.Scale))
	}
	f.Constant = false
	if scale := float32(1 / math.Sqrt(meanSquare)); scale > 0 && scale <= math.MaxFloat32 {
		f.Scale = scale
	}
	if f.Clip != nil {
		f.Clip = &[2]float32{min(f.Clip[0], f.Offset), max(f.Clip[1], f.Offset)}
	}
	return f
}

// WithoutConstants returns the schema for data in which any feature may vary.
func (s Schema) WithoutConstants() Schema {
	s.Features = slices.Clone(s.Features)
	for i := range s.Features {
		s.Features[i].Constant = false
	}
	return s
}

// scaledSince returns the features that were Constant in the earlier schema, and now vary.
func (s Schema) scaledSince(earlier Schema) (scaled []Feature) {
	for _, old := range earlier.Features {
		if !old.Constant {
			continue
		}
		if i := indexOfFeature(s.Features, old); i >= 0 && !s.Features[i].Constant {
			scaled = append(scaled, s.Features[i])
		}
	}
	return scaled
}
