package kernel

import "testing"

// TestFTRLKeepsParametersAtZero checks that a parameter stays exactly 0 while its summed gradient does not exceed l1,
// and that a parameter without gradients keeps its initial value.
func TestFTRLKeepsParametersAtZero(t *testing.T) {
	w, z, n := []float32{0, 0, 0.25}, make([]float32, 3), make([]float32, 3)
	for range 3 {
		FTRL(w, z, n, []float32{0.3, -0.4, 0}, 0.1, 1, 1, 0)
	}
	if w[0] != 0 || !(w[1] > 0) || w[2] != 0.25 {
		t.Errorf("w = %v, want 0, more than 0 and 0.25", w)
	}
}
