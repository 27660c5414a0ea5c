package sqlquery

import (
	"math"

	"github.com/weir-ml/weir/internal/text/formula"
)

// These functions take finite arguments, and return NaN outside their domain. Like the functions of package formula, they
// use only operations that IEEE 754 defines exactly, and round each product so that no compiler fuses it with a sum.

func ln(x float64) float64 { return formula.Log(x) }

func log2(x float64) float64 { return logBase(2, x) }

// log10 is exact for powers of 10, so that floor(log10(x)) counts digits.
func log10(x float64) float64 {
	y := ln(x) / math.Ln10
	if whole := math.Round(y); x > 0 && math.Pow10(int(whole)) == x {
		return whole
	}
	return y
}

func logBase(base, x float64) float64 {
	if base == 1 {
		return math.NaN()
	}
	y := ln(x) / ln(base)
	if whole := math.Round(y); !math.IsNaN(y) && formula.Pow(base, whole) == x {
		return whole
	}
	return y
}

func sin(x float64) float64 { return shiftedSine(x, 0) }

func cos(x float64) float64 { return shiftedSine(x, 1) }

// shiftedSine returns sin(x + quarters · π/2) from the Taylor series of the remainder r in x = k π/2 + r.
func shiftedSine(x float64, quarters int64) float64 {
	const (
		high   = 0x1.921fb54442d18p0 // π/2 = high + middle + low
		middle = 0x1.1a62633145c07p-54
		low    = math.Pi/2 - high - middle
	)
	if math.Abs(x) > 1e15 { // Neighboring values are a large part of a period apart.
		return math.NaN()
	}
	k := math.Round(x / high)
	r := math.FMA(-k, low, math.FMA(-k, middle, math.FMA(-k, high, x))) // An explicit FMA rounds once on every machine.
	quadrant := (int64(k) + quarters) & 3
	square, sum := float64(r*r), 1.0
	for n := float64(21 - quadrant&1); n > 1; n -= 2 {
		sum = 1 - float64(sum*square)/float64(n*(n-1))
	}
	if quadrant&1 == 0 {
		sum *= r
	}
	if quadrant >= 2 {
		return -sum
	}
	return sum
}

// atan halves the angle twice, and sums the series t − t³/3 + t⁵/5 − … of its tangent t.
func atan(x float64) float64 {
	if math.Abs(x) > 1 {
		return math.Copysign(math.Pi/2, x) - atan(1/x)
	}
	for range 2 {
		x /= 1 + math.Sqrt(1+float64(x*x))
	}
	square, sum := float64(x*x), 0.0
	for n := 27.0; n > 0; n -= 2 {
		sum = 1/n - float64(sum*square)
	}
	return float64(4 * x * sum)
}

func atan2(y, x float64) float64 {
	switch {
	case x == 0 && y == 0:
		return 0
	case x < 0:
		return atan(y/x) + math.Copysign(math.Pi, y)
	}
	return atan(y / math.Abs(x))
}

// cathetus returns √(1 − x²).
func cathetus(x float64) float64 { return math.Sqrt((1 - x) * (1 + x)) }
