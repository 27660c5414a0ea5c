package kernel

import "math"

// ToFloat16 converts src to IEEE 754 half precision, rounding to nearest even. The format has 11 significant bits, a
// maximum of 65504 and a smallest positive value of 2^-24. Larger magnitudes overflow to infinity.
func ToFloat16(dst []uint16, src []float32) {
	checkLengths("ToFloat16", len(dst), len(src))
	toFloat16(dst, src)
}

// FromFloat16 converts half-precision values to float32. The conversion is exact.
func FromFloat16(dst []float32, src []uint16) {
	checkLengths("FromFloat16", len(dst), len(src))
	fromFloat16(dst, src)
}

// ToBFloat16 converts src to bfloat16, rounding to nearest even. The format is the upper half of a float32: the same
// range with 8 significant bits.
func ToBFloat16(dst []uint16, src []float32) {
	checkLengths("ToBFloat16", len(dst), len(src))
	toBFloat16(dst, src)
}

// FromBFloat16 converts bfloat16 values to float32. The conversion is exact.
func FromBFloat16(dst []float32, src []uint16) {
	checkLengths("FromBFloat16", len(dst), len(src))
	fromBFloat16(dst, src)
}

func toFloat16Portable(dst []uint16, src []float32) {
	for i, x := range src {
		dst[i] = roundToFloat16(x)
	}
}

func fromFloat16Portable(dst []float32, src []uint16) {
	for i, h := range src {
		dst[i] = widenFloat16(h)
	}
}

func toBFloat16Portable(dst []uint16, src []float32) {
	for i, x := range src {
		dst[i] = roundToBFloat16(x)
	}
}

func fromBFloat16Portable(dst []float32, src []uint16) {
	for i, h := range src {
		dst[i] = math.Float32frombits(uint32(h) << 16)
	}
}

const (
	infinity       = 0x7f800000 // bits of +Inf
	halfInfinity   = 0x7c00
	halfQuietNaN   = 0x7e00
	halfBias       = 127 - 15 // difference between the exponent biases of float32 and float16
	halfShift      = 23 - 10  // difference between their fraction widths
	smallestHalf   = 0x1p-14  // smallest normal float16
	overflowToHalf = 65520    // smallest magnitude that rounds to infinity
)

func roundToFloat16(x float32) uint16 {
	bits := math.Float32bits(x)
	sign := uint16(bits >> 31 << 15)
	bits &^= 1 << 31
	switch magnitude := math.Float32frombits(bits); {
	case magnitude != magnitude:
		return sign | halfQuietNaN
	case magnitude >= overflowToHalf:
		return sign | halfInfinity
	case magnitude < smallestHalf:
		// The ulp of a float32 in [0.5, 1) is 2^-24, the same as that of a denormal float16, so adding 0.5 rounds
		// correctly.
		return sign | uint16(math.Float32bits(magnitude+0.5)-math.Float32bits(0.5))
	}
	bits += 1<<(halfShift-1) - 1 + bits>>halfShift&1
	return sign | uint16(bits>>halfShift-halfBias<<10)
}

func widenFloat16(h uint16) float32 {
	sign, magnitude := uint32(h)>>15<<31, uint32(h)&0x7fff<<halfShift
	if magnitude >= halfInfinity<<halfShift {
		return math.Float32frombits(sign | infinity | magnitude)
	}
	// The multiplication rebiases the exponent and normalizes denormals.
	return math.Float32frombits(sign | math.Float32bits(math.Float32frombits(magnitude)*0x1p112))
}

func roundToBFloat16(x float32) uint16 {
	bits := math.Float32bits(x)
	if x != x {
		return uint16(bits>>16) | 1<<6 // set the quiet bit, or truncation could turn the NaN into an infinity
	}
	return uint16((bits + 1<<15 - 1 + bits>>16&1) >> 16)
}
