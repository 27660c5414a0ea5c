// Package approx defines the approximation constants shared by package kernel's portable code and its assembly
// generator. Changing one changes result bits and therefore requires a new name in kernel.Numerics.
//
// The coefficients were derived for this package by least-squares fits on Chebyshev nodes. They were rounded to float32
// from the lowest degree up, refitting the remaining ones after each rounding.
package approx

// Constants for the range reduction x = n·ln 2 + r.
const (
	Log2E = 1.44269504
	// Ln2High has 16 significant bits, so n·Ln2High is exact. Ln2Low is ln 2 - Ln2High.
	Ln2High = 0.693145751953125
	Ln2Low  = 1.42860682e-06
	// RoundToInt is 1.5·2^23. Adding it to a small number leaves the nearest integer in the low bits of the sum.
	RoundToInt     = 12582912
	RoundToIntBits = 0x4b400000
)

// Coefficients of (e^r - 1 - r) / r² for |r| ≤ ln(2)/2, named by their degree in the series of e^r. The relative error
// of e^r - 1 is below 2^-30.
const (
	Exp2 = 0.5
	Exp3 = 0.166666672
	Exp4 = 0.0416664779
	Exp5 = 0.00833319221
	Exp6 = 0.00139337103
	Exp7 = 0.000199584538
)

// Coefficients of (ln(1+f) - f) / f² for |f| ≤ 1/3, named by their degree in the series of ln(1+f). The relative error
// of ln(1+f) is below 2^-26.
const (
	Log2  = -0.5
	Log3  = 0.333332717
	Log4  = -0.249998823
	Log5  = 0.200073034
	Log6  = -0.166766807
	Log7  = 0.14054513
	Log8  = -0.122365884
	Log9  = 0.137551457
	Log10 = -0.126662388
	// TwoThirdsBits is the bit pattern of float32(2/3), the lower bound of 1+f.
	TwoThirdsBits = 0x3f2aaaab
)

// The coefficients of the error function: formula 7.1.26 of Abramowitz and Stegun, Handbook of Mathematical Functions.
const (
	ErfP = 0.3275911
	Erf1 = 0.254829592
	Erf2 = -0.284496736
	Erf3 = 1.421413741
	Erf4 = -1.453152027
	Erf5 = 1.061405429
)
