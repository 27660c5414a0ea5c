package shard

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// exactNorm returns the squared norm of values in partitions of a size. Each term passes through its encoding.
func exactNorm(t *testing.T, values []float32, size int) float64 {
	var terms []NormTerm
	for part := range slices.Chunk(values, size) {
		var squares Squares
		squares.Add(part)
		encoded := squares.Term().Append(nil)
		if _, _, ok := CutNormTerm(encoded[:len(encoded)-1]); ok {
			t.Fatal("an incomplete term was accepted")
		}
		term, rest, ok := CutNormTerm(encoded)
		if !ok || len(rest) > 0 {
			t.Fatalf("cannot decode %x", encoded)
		}
		terms = append(terms, term)
	}
	return AddNormTerms(terms)
}

func TestExactNormDoesNotDependOnThePartitions(t *testing.T) {
	draw := rand.New(rand.NewPCG(1, 2))
	for _, exponent := range []int{-30, 0, 61} {
		values, want := make([]float32, 1001), 0.0
		for i := range values {
			values[i] = float32(math.Ldexp(draw.NormFloat64(), exponent-draw.IntN(60)))
			want += float64(values[i]) * float64(values[i])
		}
		whole := exactNorm(t, values, len(values))
		if !(math.Abs(whole/want-1) < 1e-9) {
			t.Errorf("squared norm = %g, want %g", whole, want)
		}
		for _, size := range []int{1, 7, 500} {
			if got := exactNorm(t, values, size); got != whole {
				t.Errorf("in partitions of %d: got %g, want %g", size, got, whole)
			}
		}
	}
}

func TestExactNormOfExtremeValuesIsNotFinite(t *testing.T) {
	for _, value := range []float64{math.NaN(), math.Inf(-1), 0x1p64} {
		if got := exactNorm(t, []float32{1, 0, float32(value)}, 2); isFinite(got) {
			t.Errorf("with %g: got %g", value, got)
		}
	}
}

func BenchmarkSquares(b *testing.B) {
	draw := rand.New(rand.NewPCG(1, 2))
	values := make([]float32, normBlock)
	for i := range values {
		values[i] = float32(draw.NormFloat64())
	}
	b.SetBytes(4 * normBlock)
	var squares Squares
	for b.Loop() {
		squares.Add(values)
	}
}
