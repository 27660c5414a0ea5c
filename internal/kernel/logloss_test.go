package kernel

import (
	"math"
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
