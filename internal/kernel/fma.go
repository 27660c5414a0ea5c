package kernel

import "math"

// fma32 returns a·b + c rounded once to float32.
//
// The product of two float32 values is exact in float64, but the sum is rounded, and rounding it again to float32 can
// differ from rounding once. Double rounding matters only if the float64 sum is halfway between two float32 values; all
// other sums take the fast path.
func fma32(a, b, c float32) float32 {
	sum := float64(a)*float64(b) + float64(c)
	if mayBeHalfway(sum) {
		return fmaRoundToOdd(a, b, c)
	}
	return float32(sum)
}

// fmaRow sets y[i] to fma32(alpha, x[i·stride], y[i]). It is the hot loop of the portable build. Unrolling by four
// doubles its speed, because the compiler does not inline fma32 and, on amd64, a conversion has a false dependency on
// its destination register.
func fmaRow(alpha float32, x []float32, stride int, y []float32) {
	factor := float64(alpha)
	i := 0
	for ; i+4 <= len(y); i += 4 {
		block, offset := (*[4]float32)(y[i:]), i*stride
		sum0 := factor*float64(x[offset]) + float64(block[0])
		sum1 := factor*float64(x[offset+stride]) + float64(block[1])
		sum2 := factor*float64(x[offset+2*stride]) + float64(block[2])
		sum3 := factor*float64(x[offset+3*stride]) + float64(block[3])
		if mayBeHalfway(sum0) || mayBeHalfway(sum1) || mayBeHalfway(sum2) || mayBeHalfway(sum3) {
			for j, c := range block {
				block[j] = fma32(alpha, x[offset+j*stride], c)
			}
			continue
		}
		*block = [4]float32{float32(sum0), float32(sum1), float32(sum2), float32(sum3)}
	}
	for ; i < len(y); i++ {
		y[i] = fma32(alpha, x[i*stride], y[i])
	}
}

// mayBeHalfway reports whether x may be exactly halfway between two float32 values. A normal float32 drops the low 29
// bits of a float64, which are 100…0 at the halfway point. A denormal drops more, so the function conservatively
// returns true for every nonzero x in that range.
func mayBeHalfway(x float64) bool {
	const smallestNormal = (1023 - 126) << 53 // 2^-126, shifted left by one to drop the sign
	bits := math.Float64bits(x)
	return bits<<35 == 1<<63 || bits<<1-1 < smallestNormal-1
}

// fmaRoundToOdd returns a·b + c rounded once to float32. It rounds the sum to odd in float64: an inexact sum gets a last
// bit of 1, so it is never halfway between two float32 values.
// Source: Boldo & Melquiond 2008, "Emulation of FMA and correctly rounded sums: proved algorithms using rounding to odd".
//
//go:noinline
func fmaRoundToOdd(a, b, c float32) float32 {
	product, addend := float64(a)*float64(b), float64(c)
	sum := product + addend
	addendPart := sum - product
	roundoff := (product - (sum - addendPart)) + (addend - addendPart) // exact rounding error; NaN if the sum is not finite
	bits := math.Float64bits(sum)
	if bits&1 == 0 && (roundoff > 0 || roundoff < 0) {
		if (roundoff > 0) == (sum > 0) {
			bits++
		} else {
			bits--
		}
	}
	return float32(math.Float64frombits(bits))
}
