// Package binning assigns numbers to intervals, and names the intervals. The indexes are part of stored keys, so they
// must not change.
package binning

import (
	"fmt"
	"math"
	"slices"
)

// Bin returns the index of the interval of the given width that contains x.
func Bin(width, x float64) uint64 {
	const limit = 1 << 62 // An out-of-range conversion to int64 is machine-dependent.
	return uint64(int64(max(-limit, min(math.Floor(x/width), limit))))
}

// BinName names a result of Bin.
func BinName(width float64, index uint64) string {
	from := float64(float64(int64(index)) * width)
	return fmt.Sprintf("[%g, %g)", from, from+width)
}

// Bucket returns the index of the interval between ascending borders that contains x.
func Bucket(borders []float64, x float64) uint64 {
	i, isBorder := slices.BinarySearch(borders, x)
	if isBorder {
		i++ // An interval includes its lower boundary.
	}
	return uint64(i)
}

// BucketName names a result of Bucket.
func BucketName(borders []float64, index uint64) string {
	i, last := int(index), len(borders)-1
	switch {
	case i == 0:
		return fmt.Sprintf("< %g", borders[0])
	case i > last:
		return fmt.Sprintf(">= %g", borders[last])
	}
	return fmt.Sprintf("[%g, %g)", borders[i-1], borders[i])
}

// logMiddle biases exponents to be positive, so that negated ones can stand for negative numbers.
const logMiddle = 2000

// Log returns the index of the interval between two powers of two that contains x.
func Log(x float64) uint64 {
	_, exponent := math.Frexp(x) // exact on every machine
	switch {
	case x > 0:
		return uint64(int64(exponent + logMiddle))
	case x < 0:
		return uint64(int64(-exponent - logMiddle))
	}
	return 0
}

// LogName names a result of Log.
func LogName(index uint64) string {
	switch i := int(int64(index)); {
	case i > 0:
		return fmt.Sprintf("[%g, %g)", math.Ldexp(1, i-logMiddle-1), math.Ldexp(1, i-logMiddle))
	case i < 0:
		return fmt.Sprintf("(%g, %g]", -math.Ldexp(1, -i-logMiddle), -math.Ldexp(1, -i-logMiddle-1))
	}
	return "0"
}
