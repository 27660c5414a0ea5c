package formula

import "math"

// The last bits of math.Log, math.Exp and math.Pow differ between machines. The functions here use only operations
// that IEEE 754 defines exactly, and round each product explicitly so that no compiler fuses it with a sum.

// ln 2 is split so that the product of the high part and an exponent is exact.
const (
	ln2High = 0x1.62e42feep-1
	ln2Low  = math.Ln2 - ln2High
)

// Log returns the natural logarithm of a positive number, with the same bits on every machine.
func Log(x float64) float64 { return logarithm(x) }

// Exp returns e to the power of a finite number, with the same bits on every machine.
func Exp(x float64) float64 { return exponential(x) }

// Pow returns x to the power of y, with the same bits on every machine, or NaN if that is not a finite real number.
func Pow(x, y float64) float64 {
	if v := realPower(number(x), number(y)); v.Is {
		return v.Number
	}
	return math.NaN()
}

// logarithm sums the series ln m = 2 (s + s³/3 + s⁵/5 + …), where s = (m-1)/(m+1) and m is the mantissa of x.
func logarithm(x float64) float64 {
	if x <= 0 {
		return math.NaN()
	}
	m, exponent := math.Frexp(x)
	if m < math.Sqrt2/2 {
		m, exponent = 2*m, exponent-1
	}
	s := (m - 1) / (m + 1)
	square, sum := float64(s*s), 0.0
	for n := 25.0; n > 0; n -= 2 {
		sum = float64(sum*square) + 1/n
	}
	e := float64(exponent)
	return float64(e*ln2High) + (float64(2*s*sum) + float64(e*ln2Low))
}

// exponential sums the Taylor series of the remainder r in x = k ln 2 + r.
func exponential(x float64) float64 {
	x = min(max(x, -800), 800) // Outside this range the result is 0 or infinite anyway.
	k := math.Round(x / math.Ln2)
	r, sum := x-float64(k*ln2High)-float64(k*ln2Low), 1.0
	for n := 16.0; n > 0; n-- {
		sum = 1 + float64(sum*r)/n
	}
	return math.Ldexp(sum, int(k))
}

// realPower computes a**b for any exponent. The result is missing if it is not a finite real number.
func realPower(a, b Value) Value {
	x, y := a.Number, b.Number
	isWhole := y == math.Trunc(y)
	switch {
	case isWhole && y >= 0 && y <= 100:
		return power(a, b)
	case x == 0 && y > 0:
		return number(0)
	case isWhole && y < 0 && y >= -100:
		return number(1 / power(a, b.negated()).Number)
	case y == 0.5:
		return number(math.Sqrt(x))
	case x < 0 && isWhole:
		return number((1 - float64(2*math.Abs(math.Mod(y, 2)))) * exponential(float64(y*logarithm(-x))))
	case x <= 0:
		return Value{}
	}
	return number(exponential(float64(y * logarithm(x))))
}
