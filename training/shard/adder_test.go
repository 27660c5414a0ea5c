package shard

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/training/codec"
)

func normalValues(random *rand.Rand, n int) []float32 {
	values := make([]float32, n)
	for i := range values {
		values[i] = float32(random.NormFloat64())
	}
	return values
}

func TestOnePassEqualsSeparatePasses(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for trial := range 200 {
		length := 1 + random.IntN(3*blockValues)
		averages := random.IntN(2) * random.IntN(length)
		adder := Adder{Format: codec.Precision(random.IntN(3)).Of(length - averages)}
		var parts []Contribution
		want := Fold(Subtree{0, 1 + random.IntN(13)}, func(s Subtree) ([]float32, bool) {
			if s.numLeaves() > 1 && random.IntN(5) > 0 {
				return nil, false
			}
			gradient := normalValues(random, length)
			if random.IntN(10) == 0 {
				gradient[random.IntN(length)] = 1e30 // Only its square overflows, which is harmless in an average.
			}
			parts = append(parts, Contribution{Name: Name{Subtree: s}, Gradient: gradient})
			return slices.Clone(gradient), true
		}, func(left, right []float32) []float32 {
			adder.Format.Add(left, right, 0)
			return left
		})
		wantScan := Scan{IsFinite: !Rejects(want, averages, 1, nil)}
		wantScan.Fingerprint.Add(raw.Words(raw.Bytes(want)))
		for _, sum := range [][]float32{make([]float32, length), parts[0].Gradient} {
			if scan := adder.SumAndScan(parts, sum, averages); scan != wantScan || !slices.Equal(sum, want) {
				t.Fatalf("trial %d: the sum of %d parts or its scan differs", trial, len(parts))
			}
		}
	}
}

func TestRetainedUpdateOutlivesABorrowedGradient(t *testing.T) {
	const length, averages = 2*blockValues + 100, 200
	for name, release := range map[string]func(){"temporary": nil, "lasting": func() {}} {
		cfg := testConfig(t, 1, length)
		cfg.Averages = averages
		p := newPartition(t, cfg)
		gradient := normalValues(rand.New(rand.NewPCG(3, 4)), length)
		want := squaredNorm(0, gradient, averages, nil)
		if _, err := p.Add(Contribution{Name: Name{Subtree: Subtree{0, 1}}, Gradient: gradient, Borrowed: true, Release: release}); err != nil {
			t.Fatal(err)
		}
		u := p.Reduce()
		p.Retain(&u)
		if release == nil {
			gradient[0] = float32(math.NaN())
		}
		if got := p.NormTerm(&u).Rounded; got != want || (u.Gradient != nil) != (release == nil) {
			t.Errorf("%s: got the squared norm %v, want %v; %d values were copied", name, got, want, len(u.Gradient))
		}
	}
}
