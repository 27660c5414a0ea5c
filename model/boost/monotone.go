package boost

import "math"

// Direction is a monotone constraint: how the score may change as one number grows and all other features stay the same.
type Direction int8

// The directions. The zero value is no constraint.
const (
	Increasing Direction = 1
	Decreasing Direction = -1
)

// direction returns the constraint of a feature.
func (c *Config) direction(feature int) Direction {
	if feature < len(c.Monotone) {
		return c.Monotone[feature]
	}
	return 0
}

// bounds is the range of the values of all leaves below a node. A split of a constrained number divides its range between
// its children, so that all leaves on one side are at most those on the other. This is LightGBM's method "basic".
type bounds struct{ low, high float32 }

var unbounded = bounds{float32(math.Inf(-1)), float32(math.Inf(1))}

func (b bounds) clamp(value float32) float32 { return min(max(value, b.low), b.high) }

// divide returns the bounds of the children of a split, whose feature has the direction d.
func (b bounds) divide(s *split, d Direction) [2]bounds {
	if d == 0 || s.left.has(missingBin-1) { // If all numbers go left, the split only separates the missing values.
		return [2]bounds{b, b}
	}
	middle := float32((float64(b.clamp(s.values[0])) + float64(b.clamp(s.values[1]))) / 2)
	if d == Increasing {
		return [2]bounds{{b.low, middle}, {middle, b.high}}
	}
	return [2]bounds{{middle, b.high}, {b.low, middle}}
}

// word returns the bounds as a word of a payload.
func (b bounds) word() int64 {
	return int64(math.Float32bits(b.low))<<32 | int64(math.Float32bits(b.high))
}

func decodeBounds(word int64) bounds {
	return bounds{math.Float32frombits(uint32(word >> 32)), math.Float32frombits(uint32(word))}
}

// bestConstrainedPrefix is bestPrefix for a leaf with bounds, or a number with a direction. It skips the cuts whose
// children are in the wrong order, and computes the gain of the values that the bounds allow.
func (s *searcher) bestConstrainedPrefix(entries []entry, start sums, penalty float64) (c cut, n int) {
	perValue := s.unitH / s.unitG / s.rate
	low := float64(s.bounds.low) * perValue
	high := float64(s.bounds.high) * perValue
	fit := func(rows sums) (step, gain float64) {
		g, h := float64(rows.g), float64(rows.h)+penalty
		step = min(max(-g/h, low), high)
		return step, float64(-step * (float64(2*g) + float64(h*step)))
	}
	_, parent := fit(s.total)
	best, left := parent, start
	for i := range entries {
		left = left.plus(entries[i].sums)
		if left.h < s.minH {
			continue
		}
		right := s.total.minus(left)
		if right.h < s.minH {
			break
		}
		leftStep, leftGain := fit(left)
		rightStep, rightGain := fit(right)
		// After the last entry, only missing values are on the right, and they have no order.
		isReversed := i < len(entries)-1 && float64(s.direction)*(rightStep-leftStep) < 0
		if gain := leftGain + rightGain; gain > best && leftStep != rightStep && !isReversed {
			best, c.left, n = gain, left, i+1
		}
	}
	c.gain, c.penalty = best-parent, penalty
	return c, n
}
