package formula

import (
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// A float64 represents every integer below maxFloatInteger exactly. Up to maxInteger, Value.rest holds the rounding
// error.
const (
	maxFloatInteger = 1 << 53
	maxInteger      = 1 << 64
)

// Exact returns the number x, which was parsed from text. If text is a signed or unsigned integer of up to 64 bits, the
// value keeps all its digits.
func Exact(x float64, text string) Value {
	if math.Abs(x) < maxFloatInteger || math.Abs(x) > maxInteger {
		return number(x)
	}
	if n, ok := parseInteger(text); ok {
		return integer(n)
	}
	return number(x)
}

// parseInteger parses an integer, which may have an all-zero fraction.
func parseInteger(text string) (*big.Int, bool) {
	intPart, fraction, _ := strings.Cut(strings.TrimSpace(text), ".")
	if strings.Trim(fraction, "0") != "" {
		return nil, false
	}
	return new(big.Int).SetString(intPart, 10)
}

// integer returns n exactly if it has up to 64 bits, and otherwise the nearest float64.
func integer(n *big.Int) Value {
	x, _ := n.Float64()
	v := number(x)
	if n.BitLen() <= 64 && math.Abs(x) >= maxFloatInteger {
		rounded := v.big()
		v.rest = int32(rounded.Sub(n, rounded).Int64())
	}
	return v
}

// isInteger reports whether a number is an integer of up to 64 bits.
func (v Value) isInteger() bool {
	size := math.Abs(v.Number)
	return v.Number == math.Trunc(v.Number) && (size < maxInteger || (size == maxInteger && v.rest != 0))
}

// big returns an integer value with all its digits.
func (v Value) big() *big.Int {
	n, _ := big.NewFloat(v.Number).Int(nil)
	return n.Add(n, big.NewInt(int64(v.rest)))
}

// FitsFloat reports whether a float64 holds the number without rounding.
func (v Value) FitsFloat() bool { return v.rest == 0 }

// digits formats a number without an exponent.
func (v Value) digits() string {
	switch {
	case v.Number == 0:
		return "0" // also for -0
	case math.Abs(v.Number) >= maxFloatInteger && v.isInteger():
		return v.big().String()
	}
	return strconv.FormatFloat(v.Number, 'f', -1, 64)
}

func (v Value) negated() Value {
	v.Number, v.rest = -v.Number, -v.rest
	return v
}

// withExactIntegers extends a float operation to be exact for large integers. intOp returns nil if the result is not an
// integer.
func withExactIntegers(floatOp func(a, b Value) Value, intOp func(x, y *big.Int) *big.Int) func(a, b Value) Value {
	return func(a, b Value) Value {
		v := floatOp(a, b)
		size := max(math.Abs(a.Number), math.Abs(b.Number), math.Abs(v.Number))
		if !v.Is || size < maxFloatInteger || !a.isInteger() || !b.isInteger() {
			return v
		}
		if n := intOp(a.big(), b.big()); n != nil {
			return integer(n)
		}
		return v
	}
}

var (
	exactSum = withExactIntegers(func(a, b Value) Value { return number(a.Number + b.Number) },
		func(x, y *big.Int) *big.Int { return x.Add(x, y) })
	exactProduct = withExactIntegers(func(a, b Value) Value { return number(a.Number * b.Number) },
		func(x, y *big.Int) *big.Int { return x.Mul(x, y) })
	exactQuotient = withExactIntegers(func(a, b Value) Value { return number(a.Number / b.Number) },
		func(x, y *big.Int) *big.Int {
			if _, remainder := x.QuoRem(x, y, new(big.Int)); remainder.Sign() != 0 {
				return nil
			}
			return x
		})
	exactRemainder = withExactIntegers(func(a, b Value) Value { return number(math.Mod(a.Number, b.Number)) },
		func(x, y *big.Int) *big.Int { return x.Rem(x, y) })
	exactPower = withExactIntegers(realPower, func(x, y *big.Int) *big.Int {
		if y.Sign() < 0 || y.Cmp(big.NewInt(64)) > 0 {
			return nil
		}
		return x.Exp(x, y, nil)
	})
)

// exactOperations are the arithmetic operators of typed formulas.
var exactOperations = map[string]func(a, b Value) Value{
	"+": exactSum, "*": exactProduct, "/": exactQuotient, "%": remainder, "**": exactPower, "^": exactPower,
	"-": func(a, b Value) Value { return exactSum(a, b.negated()) },
}

// remainder computes a % b. It fails if the dividend has lost its low digits, which determine the result.
func remainder(a, b Value) Value {
	if math.Abs(a.Number) >= maxInteger && !a.isInteger() {
		return failure(nil, fmt.Errorf("the operand %.6g has more than 64 bits, so the remainder would be inexact; "+
			"apply %% to smaller numbers", a.Number))
	}
	return exactRemainder(a, b)
}

// roundWith wraps floor or ceil so that exact integers pass through unchanged.
func roundWith(f func(x float64) float64) func(a []Value) Value {
	return func(a []Value) Value {
		if a[0].isInteger() {
			return a[0]
		}
		return number(f(a[0].Number))
	}
}

func exactAbs(a []Value) Value {
	if a[0].Number < 0 {
		return a[0].negated()
	}
	return a[0]
}

// exactRound rounds halves away from zero. Negative decimals round to tens, hundreds and so on.
func exactRound(a []Value) Value {
	x, decimals := a[0], 0
	if len(a) > 1 {
		decimals = int(min(max(a[1].Number, -308), 308))
	}
	scale := math.Pow10(max(decimals, -decimals))
	switch {
	case decimals >= 0 && math.Abs(x.Number*scale) >= maxFloatInteger:
		return x // x has no digits at that precision.
	case decimals >= 0:
		return number(math.Round(x.Number*scale) / scale)
	case !x.isInteger() || scale >= maxInteger:
		return number(math.Round(x.Number/scale) * scale)
	}
	rem := exactRemainder(x, number(scale))
	x = exactSum(x, rem.negated())
	rem = exactAbs([]Value{rem})
	if Compare(rem, number(scale/2)) < 0 {
		return x
	}
	return exactSum(x, number(math.Copysign(scale, a[0].Number)))
}
