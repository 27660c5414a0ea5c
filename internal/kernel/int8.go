package kernel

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
