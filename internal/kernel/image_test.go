package kernel

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestBackwardSparse checks that the result is that of the definition, or else that the gradient is unchanged.
func TestBackwardSparse(t *testing.T) {
	useISA(t, isaNames[bestISA()])
	for seed := range uint64(48) {
		rng := rand.New(rand.NewPCG(seed, 10))
		const numImages = 2
		c := NewConvolution(Image{3 + rng.IntN(3), 3 + rng.IntN(3), 16 << rng.IntN(2)}, 3, 32<<rng.IntN(2))
		if !c.CanSkipZeros() {
			t.Skip("no AVX-512 on this CPU or in this build")
		}
		images, weight := fill(rng, numImages*c.in.size(), withZeros(70)), fill(rng, c.depth*c.units, normalFloat)
		grad, delta := fill(rng, len(weight), normalFloat), fill(rng, numImages*c.numPatches*c.units, withZeros(20))
		mayDecline := seed%8 < 4
		switch seed % 8 {
		case 0:
			images[rng.IntN(len(images))] = float32(math.Inf(1))
		case 1:
			weight[rng.IntN(len(weight))] = float32(math.NaN())
		case 2: // The weight gradient underflows.
			clear(grad)
			Scale(0x1p-90, images)
			Scale(0x1p-90, delta)
		case 3:
			clear(delta)
			grad[rng.IntN(len(grad))] = float32(math.Copysign(0, -1))
		case 4: // The image gradient underflows.
			Scale(0x1p-90, weight)
			Scale(0x1p-90, delta)
		case 5:
			delta[rng.IntN(len(delta))], delta[rng.IntN(len(delta))] = float32(math.Inf(-1)), float32(math.NaN())
		}
		wantGrad, imageGrads := slices.Clone(grad), fill(rng, len(images), normalFloat)
		wantImageGrads := imageGrads
		switch {
		case c.BackwardSparse(grad, imageGrads, images, weight, delta):
			wantImageGrads = referenceBackward(c, wantGrad, images, weight, delta)
		case !mayDecline:
			t.Fatalf("seed %d: declined", seed)
		}
		got, want := slices.Concat(grad, imageGrads), slices.Concat(wantGrad, wantImageGrads)
		if i := firstDifference(got, want); i >= 0 {
			t.Fatalf("seed %d: element %d of the gradients is %x, want %x", seed, i, got[i], want[i])
		}
	}
}

// referenceBackward adds the weight gradient to grad and returns the gradient of the images.
func referenceBackward(c *Convolution, grad, images, weight, delta []float32) []float32 {
	imageGrads := make([]float32, len(images))
	width, run := c.in.Width-c.side+1, c.side*c.in.Channels
	for i := range len(delta) / c.units {
		image, y, x := i/c.numPatches, i%c.numPatches/width, i%width
		for p := range c.depth {
			at := image*c.in.size() + ((y+p/run)*c.in.Width+x)*c.in.Channels + p%run
			var sum float32
			for unit, d := range delta[i*c.units:][:c.units] {
				grad[p*c.units+unit] = fma32(images[at], d, grad[p*c.units+unit])
				sum = fma32(d, weight[p*c.units+unit], sum)
			}
			imageGrads[at] += sum
		}
	}
	return imageGrads
}

func TestMaxPool2x2(t *testing.T) {
	useISA(t, isaNames[bestISA()])
	withTies := func(rng *rand.Rand) float32 {
		return []float32{anyFloat(rng), 0, float32(math.Copysign(0, -1)), -1}[rng.IntN(4)]
	}
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 11))
		s := Image{2 + rng.IntN(5), 2 + rng.IntN(5), 8 * (1 + rng.IntN(3))}
		in, inGrad := fill(rng, s.size(), withTies), fill(rng, s.size(), normalFloat)
		outGrad := fill(rng, (s.Height/2)*(s.Width/2)*s.Channels, anyFloat)
		out, wantOut, wantGrad := make([]float32, len(outGrad)), make([]float32, len(outGrad)), slices.Clone(inGrad)
		if !MaxPool2x2(out, in, s) || !MaxPool2x2Grad(inGrad, in, outGrad, out, s) {
			t.Skip("no AVX2 on this CPU or in this build")
		}
		for i, g := range outGrad {
			window, row := i/s.Channels, s.Width*s.Channels
			first := window/(s.Width/2)*2*row + window%(s.Width/2)*2*s.Channels + i%s.Channels
			members := []int{first, first + s.Channels, first + row, first + row + s.Channels}
			wantOut[i] = max(in[members[0]], in[members[1]], in[members[2]], in[members[3]])
			for _, at := range members {
				wantGrad[at] = 0
				if in[at] == wantOut[i] {
					wantGrad[at], g = g, 0
				}
			}
		}
		got, want := slices.Concat(out, inGrad), slices.Concat(wantOut, wantGrad)
		if i := firstDifference(got, want); i >= 0 {
			t.Fatalf("seed %d, %v: element %d of the output and the gradient is %x, want %x", seed, s, i, got[i], want[i])
		}
	}
}
