package program

import (
	"testing"

	"github.com/weir-ml/weir/internal/plugin"
)

// A machine that lacks the instructions of a training computes by its own, and the worker hears of another class instead of a signal.
func TestInstructionsAreThoseOfTheMachine(t *testing.T) {
	for numerics, want := range map[string]string{
		"torch 2.13.0 cpu default threads 1": "default", "torch 2.13.0 cpu avx1024 threads 1": plugin.Capability(), "go f32-fma-v1 amd64": plugin.Capability(), "": plugin.Capability(),
	} {
		if got := capabilityOf(numerics); got != want {
			t.Errorf("%q computes by %s, want %s", numerics, got, want)
		}
	}
}
