package kernel

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestAddToHistograms(t *testing.T) {
	const stride = 17
	rng := rand.New(rand.NewPCG(1, 2))
	pairs, bins := make([][2]int32, 500), make([]uint8, 500*stride)
	for i := range pairs {
		pairs[i] = [2]int32{int32(rng.Uint32()), int32(rng.Uint32())}
	}
	for i := range bins {
		bins[i] = uint8(rng.Uint32())
	}
	for _, length := range []int{0, 1, 2, 17, 1025} {
		rows := make([]int32, length)
		for i := range rows {
			rows[i] = rng.Int32N(int32(len(pairs)))
		}
		for n := range stride + 1 {
			want := make([][256][2]int64, stride+1) // Those after the first n must stay zero.
			for _, row := range rows {
				for j, bin := range bins[row*stride:][:n] {
					want[j][bin][0] += int64(pairs[row][0])
					want[j][bin][1] += int64(pairs[row][1])
				}
			}
			for _, isa := range append(vectorISAs(), "portable") {
				useISA(t, isa)
				got := make([][256][2]int64, len(want))
				AddToHistograms(got[:n], bins, stride, pairs, rows)
				if !slices.Equal(got, want) {
					t.Errorf("%s: %d histograms of %d rows have wrong sums", isa, n, length)
				}
			}
		}
	}
}

func TestAddToHistogramsPanicsOnRowOutOfRange(t *testing.T) {
	for _, row := range []int32{-1, 2} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("row %d of 2 was accepted", row)
				}
			}()
			AddToHistograms(make([][256][2]int64, 1), make([]uint8, 2), 1, make([][2]int32, 2), []int32{0, row})
		}()
	}
}
