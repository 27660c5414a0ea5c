package program

import (
	"testing"

	"github.com/weir-ml/weir/internal/plugin"
)

// A machine that lacks the job's instruction set uses its own, so the worker sees a numerics mismatch rather than
// SIGILL.
func TestCapabilityFallsBackToMachineDefault(t *testing.T) {
	for numerics, want := range map[string]string{
		"torch 2.13.0 cpu default threads 1": "default", "torch 2.13.0 cpu avx1024 threads 1": plugin.Capability(), "go f32-fma-v1 amd64": plugin.Capability(), "": plugin.Capability(),
	} {
		if got := capabilityOf(numerics); got != want {
			t.Errorf("capabilityOf(%q) = %s, want %s", numerics, got, want)
		}
	}
}
