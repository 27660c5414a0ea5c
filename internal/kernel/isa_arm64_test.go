//go:build !noasm

package kernel

import "testing"

// initialISA is read before any test selects another instruction set.
var initialISA = ISA()

// TestNEONIsTheDefault also ensures that the comparisons with the portable code are not skipped.
func TestNEONIsTheDefault(t *testing.T) {
	if initialISA != "neon" {
		t.Errorf("ISA() = %q, want neon", initialISA)
	}
	const want = `kernel: class "avx2" is not supported on this CPU (available: portable, neon)`
	if err := SetISA("avx2"); err == nil || err.Error() != want {
		t.Errorf("SetISA(avx2) = %v, want %s", err, want)
	}
}
