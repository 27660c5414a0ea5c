package protocol

import "math"

// powersOfTen lists the powers of ten that a float64 represents exactly.
var powersOfTen = [...]float64{1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22}

// maxDigits is the number of decimal digits that always fit in a uint64.
const maxDigits = 19

// float is the fast path for parsing a number as a float32, with the same rounding as strconv. It returns false and
// consumes nothing for other values, malformed numbers, and numbers near the midpoint of two adjacent float32 values.
//
// The digits are read as a uint64 and scaled by a power of ten in float64, which is off by at most 2 ulps. Rounding
// that to float32 is therefore correct unless a midpoint is within that error.
func (r *reader) float() (x float32, ok bool) {
	text, i := r.text, r.pos
	isNegative := i < len(text) && text[i] == '-'
	if isNegative {
		i++
	}
	start, mantissa := i, uint64(0)
	for ; i < len(text) && text[i]-'0' <= 9; i++ {
		mantissa = 10*mantissa + uint64(text[i]-'0')
	}
	intDigits := i - start
	if intDigits == 0 || (text[start] == '0' && intDigits > 1) {
		return 0, false
	}
	exponent := 0
	if i < len(text) && text[i] == '.' {
		i++
		fractionStart := i
		for ; i < len(text) && text[i]-'0' <= 9; i++ {
			mantissa = 10*mantissa + uint64(text[i]-'0')
		}
		exponent = fractionStart - i
		if exponent == 0 {
			return 0, false
		}
	}
	if intDigits-exponent > maxDigits {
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
		start, power := i, 0
		for ; i < len(text) && text[i]-'0' <= 9 && i < start+4; i++ {
			power = 10*power + int(text[i]-'0')
		}
		if i == start || (i < len(text) && text[i]-'0' <= 9) {
			return 0, false
		}
		exponent += sign * power
	}
	widened := float64(mantissa)
	switch {
	case mantissa == 0:
	case exponent <= 0 && -exponent < len(powersOfTen):
		widened /= powersOfTen[-exponent]
	case exponent > 0 && exponent < len(powersOfTen):
		widened *= powersOfTen[exponent]
	default:
		return 0, false
	}
	const midpoint, tolerance = 1 << 28, 4 // in the 29 mantissa bits that a float32 lacks
	if lowBits := math.Float64bits(widened) & (2*midpoint - 1); lowBits-midpoint+tolerance <= 2*tolerance || widened > math.MaxFloat32 {
		return 0, false
	}
	r.pos = i
	x = float32(widened)
	if isNegative {
		x = -x
	}
	return x, true
}
