package kernel

import (
	"math"
	"slices"
)

// Magnitude returns the largest absolute value in x, or 0 if x is empty. The elements must be finite.
func Magnitude(x []float32) float32 { return magnitude(x) }

func magnitudePortable(x []float32) float32 {
	largest := float32(0)
	for _, v := range x {
		largest = max(largest, v, -v)
	}
	return largest
}

// ToInt8 quantizes src to multiples of scale, offset by 128, with stochastic rounding. No magnitude may exceed
// 127·scale. noise holds one random number in [-1, 1) per element. A value between two multiples is rounded up with a
// probability equal to its relative distance from the lower one.
func ToInt8(dst []uint8, src, noise []float32, scale float32) {
	checkLengths("ToInt8", len(dst), len(src), len(noise))
	toInt8(dst, src, noise, scale)
}

func toInt8Portable(dst []uint8, src, noise []float32, scale float32) {
	for i, x := range src {
		// The sum is positive, so the conversion rounds down. The addition may round up to 256, hence the clamp.
		dst[i] = uint8(min(float32(x/scale)+(float32(noise[i]*0.5)+128.5), 255))
	}
}

// FromInt8 dequantizes the output of [ToInt8].
func FromInt8(dst []float32, src []uint8, scale float32) {
	checkLengths("FromInt8", len(dst), len(src))
	fromInt8(dst, src, scale)
}

func fromInt8Portable(dst []float32, src []uint8, scale float32) {
	for i, step := range src {
		dst[i] = float32(int(step)-128) * scale
	}
}

// GroupValues is the number of values that share an exponent in [ToGroups], and GroupBytes the size of such a group.
const GroupValues, GroupBytes = 32, 33

// GroupedBytes returns the size of n values after [ToGroups]. The last group may be short.
func GroupedBytes(n int) int { return n + (n+GroupValues-1)/GroupValues }

// ToGroups converts src to block floating point, like the format MXINT8. Each group consists of the biased exponent of
// its largest magnitude, followed by one int8 per value in units of 2^-6 times that power of two, rounded to nearest even
// and clamped to ±127. Converting the result of [FromGroups] again loses nothing. If a value is not finite, all values of
// its group become non-finite.
func ToGroups(dst []byte, src []float32) {
	checkLengths("ToGroups", len(dst), GroupedBytes(len(src)))
	toGroups(dst, src)
}

// FromGroups converts the output of [ToGroups] to float32. The conversion is exact.
func FromGroups(dst []float32, src []byte) {
	checkLengths("FromGroups", GroupedBytes(len(dst)), len(src))
	fromGroups(dst, src)
}

const (
	// minGroupExponent keeps the unit of a group a normal number.
	minGroupExponent = 7
	// Adding and subtracting roundToInteger rounds a small float32 to nearest even.
	roundToInteger = 3 << 22
)

func toGroupsPortable(dst []byte, src []float32) {
	for group := range slices.Chunk(src, GroupValues) {
		exponent := uint32(minGroupExponent)
		for _, x := range group {
			exponent = max(exponent, math.Float32bits(x)<<1>>24)
		}
		perUnit := math.Float32frombits((2*127 + 6 - exponent) << 23)
		dst[0] = byte(exponent)
		for i, x := range group {
			dst[1+i] = byte(int8(min(max(float32(float32(x*perUnit)+roundToInteger)-roundToInteger, -127), 127)))
		}
		dst = dst[1+len(group):]
	}
}

func fromGroupsPortable(dst []float32, src []byte) {
	for group := range slices.Chunk(dst, GroupValues) {
		unit := math.Float32frombits(uint32(src[0])<<23) * 0x1p-6
		for i := range group {
			group[i] = float32(int8(src[1+i])) * unit
		}
		src = src[1+len(group):]
	}
}
