package protocol

import "math"

// powers lists the powers of ten that a float64 represents exactly.
var powers = [...]float64{1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22}

// maxDigits is the number of decimal digits that always fit in a uint64.
const maxDigits = 19

// float is the fast path for parsing a number as a float32, with the same rounding as strconv. It returns false and
// consumes nothing for other values, malformed numbers, and numbers near the midpoint of two adjacent float32 values.
//
// The digits are read as a uint64 and scaled by a power of ten in float64, which is off by at most 2 ulps. Rounding
// that to float32 is therefore correct unless a midpoint is within that error.
func (r *reader) float() (x float32, ok bool) {
	text, i := r.text, r.at
	isNegative := i < len(text) && text[i] == '-'
	if isNegative {
		i++
	}
	first, mantissa := i, uint64(0)
	for ; i < len(text) && text[i]-'0' <= 9; i++ {
		mantissa = 10*mantissa + uint64(text[i]-'0')
	}
	whole := i - first
	if whole == 0 || text[first] == '0' && whole > 1 {
		return 0, false
	}
	exponent := 0
	if i < len(text) && text[i] == '.' {
		i++
		point := i
		for ; i < len(text) && text[i]-'0' <= 9; i++ {
			mantissa = 10*mantissa + uint64(text[i]-'0')
		}
		if exponent = point - i; exponent == 0 {
			return 0, false
		}
	}
	if whole-exponent > maxDigits {
		return 0, false
	}
	if i < len(text) && text[i]|0x20 == 'e' {
		i++
		sign := 1
		if i < len(text) && text[i] == '-' {
			sign = -1
		}
		if i < len(text) && (text[i] == '-' || text[i] == '+') {
			i++
		}
		first, power := i, 0
		for ; i < len(text) && text[i]-'0' <= 9 && i < first+4; i++ {
			power = 10*power + int(text[i]-'0')
		}
		if i == first || i < len(text) && text[i]-'0' <= 9 {
			return 0, false
		}
		exponent += sign * power
	}
	wide := float64(mantissa)
	switch {
	case mantissa == 0:
	case exponent <= 0 && -exponent < len(powers):
		wide /= powers[-exponent]
	case exponent > 0 && exponent < len(powers):
		wide *= powers[exponent]
	default:
		return 0, false
	}
	const middle, near = 1 << 28, 4 // in the 29 mantissa bits that a float32 lacks
	if low := math.Float64bits(wide) & (2*middle - 1); low-middle+near <= 2*near || wide > math.MaxFloat32 {
		return 0, false
	}
	r.at = i
	if x = float32(wide); isNegative {
		x = -x
	}
	return x, true
}
