package codec

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A sum has the same bits whether or not its operands have crossed the network, and values after the trained ones stay exact.
func TestFormatDoesNotDependOnPlacement(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		n := 1 + rng.IntN(3*chunkValues)
		trained := 1 + rng.IntN(n)
		f := Precision(1 + rng.IntN(2)).Of(trained)
		draw := func() []float32 {
			values := make([]float32, n)
			for i := range values {
				values[i] = float32(rng.NormFloat64())
			}
			return values
		}
		send := func(values []float32) []float32 { // in two frames
			cut, received := rng.IntN(trained)/32*32, make([]float32, n)
			encoded := make([]byte, f.Bytes(0, n))
			f.Encode(encoded, values, 0)
			f.Decode(received[:cut], encoded[:f.Bytes(0, cut)], 0)
			f.Decode(received[cut:], encoded[f.Bytes(0, cut):], cut)
			return received
		}
		left, right := draw(), draw()
		near, far := slices.Clone(left), send(left)
		f.Add(near, right, 0)
		f.Add(far, send(right), 0)
		f.Round(near, 0)
		far = send(far)
		if !slices.Equal(near, far) {
			t.Fatalf("%+v with %d values: the sums differ", f, n)
		}
		for i := range near {
			if exact := left[i] + right[i]; (i >= trained && near[i] != exact) || max(near[i]-exact, exact-near[i]) > 0.2 {
				t.Fatalf("%+v: sum %d is %v, want about %v", f, i, near[i], exact)
			}
		}
	}
}
