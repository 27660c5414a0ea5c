package kernel

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestSigmoidCrossEntropy(t *testing.T) {
	for _, n := range []int{0, 1, 300} {
		logits, labels, grad := make([]float32, n), make([]int32, n), make([]float32, n)
		want := 0.0
		for i := range logits {
			logits[i], labels[i] = float32(i%61-30)/3, int32(i%2)
			p := 1 / (1 + math.Exp(-float64(logits[i])))
			want -= math.Log(math.Abs(float64(1-labels[i]) - p))
		}
		got := SigmoidCrossEntropy(logits, labels, grad)
		if math.Abs(got-want) > 1e-6*want+1e-7*float64(n) { // ln(1 + e^-x) is only as accurate as 1 + e^-x
			t.Errorf("loss of %d logits is %v, want %v", n, got, want)
		}
		for i, g := range grad {
			p := 1 / (1 + math.Exp(-float64(logits[i])))
			if want := p - float64(labels[i]); math.Abs(float64(g)-want) > 1e-6 {
				t.Errorf("gradient at logit %v with label %d is %v, want %v", logits[i], labels[i], g, want)
			}
		}
	}
}

// TestSigmoidCrossEntropyExtremeLogits checks that a confident prediction has zero loss if it is right and a finite
// loss if it is wrong.
func TestSigmoidCrossEntropyExtremeLogits(t *testing.T) {
	for _, test := range []struct {
		logit float32
		label int32
		want  float64
	}{{1000, 1, 0}, {-1000, 0, 0}, {1000, 0, 1000}, {-1000, 1, 1000}} {
		grad := make([]float32, 1)
		if got := SigmoidCrossEntropy([]float32{test.logit}, []int32{test.label}, grad); got != test.want || !Finite(grad) {
			t.Errorf("logit %v with label %d: loss %v and gradient %v, want %v", test.logit, test.label, got, grad, test.want)
		}
	}
}

// TestSigmoidCrossEntropyBits compares the loss and the gradient with their definition, which has branches.
func TestSigmoidCrossEntropyBits(t *testing.T) {
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		for seed := range uint64(600) {
			rng := rand.New(rand.NewPCG(seed, 7))
			logits := fill(rng, int(seed), withZeros(90))
			if seed%2 == 1 {
				logits = fill(rng, rng.IntN(20), anyFloat)
			}
			labels := make([]int32, len(logits))
			for i := range labels {
				labels[i] = rng.Int32N(2)
			}
			want, wantGrad := referenceCrossEntropy(logits, labels)
			got := SigmoidCrossEntropy(logits, labels, logits)
			if math.Float64bits(got) != math.Float64bits(want) && (!math.IsNaN(got) || !math.IsNaN(want)) {
				t.Fatalf("%s, seed %d: loss %x, want %x", isa, seed, got, want)
			}
			if i := firstDifference(logits, wantGrad); i >= 0 {
				t.Fatalf("%s, seed %d: gradient %d is %x, want %x", isa, seed, i, logits[i], wantGrad[i])
			}
		}
	}
}

func referenceCrossEntropy(logits []float32, labels []int32) (loss float64, grad []float32) {
	var totals []float32
	for i, x := range logits {
		magnitude := math.Abs(float64(x))
		if (x > 0) != (labels[i] == 1) {
			loss += magnitude
		}
		e := []float32{float32(-magnitude)}
		Exp(e, e)
		total := e[0] + 1
		if x > 0 {
			e[0] = 1
		}
		grad, totals = append(grad, e[0]/total-float32(labels[i])), append(totals, total)
		if len(totals) == binaryBlock || i == len(logits)-1 {
			Log(totals, totals)
			for _, v := range totals {
				loss += float64(v)
			}
			totals = nil
		}
	}
	return loss, grad
}
