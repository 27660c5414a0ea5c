package kernel

import (
	"math"
	"testing"
)

func TestSoftThreshold(t *testing.T) {
	nan, inf := float32(math.NaN()), float32(math.Inf(1))
	w := []float32{3, -3, 0.5, -0.5, 0, nan, inf}
	SoftThreshold(w, 0.5)
	if want := []float32{2.5, -2.5, 0, 0, 0, nan, inf}; firstDifference(w, want) >= 0 {
		t.Errorf("got %v, want %v", w, want)
	}
	// The thresholds are 1/(√4 + 0.5), 1/(√0.25 + 0.5), and none where there was no gradient.
	w = []float32{1, -1.5, 9}
	SoftThresholdAdagrad(w, []float32{4, 0.25, 0}, 1, 0.5)
	if want := []float32{0.6, -0.5, 9}; firstDifference(w, want) >= 0 {
		t.Errorf("adagrad: got %v, want %v", w, want)
	}
	// The bias correction of the first step is 1/(1 - 0.75).
	w = []float32{1, -1.5, 9}
	SoftThresholdAdam(w, []float32{1, 0.0625, 0}, 1, 0.75, 0.5, 1)
	if want := []float32{0.6, -0.5, 9}; firstDifference(w, want) >= 0 {
		t.Errorf("adam: got %v, want %v", w, want)
	}
}
