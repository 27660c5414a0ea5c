// Package invariant asserts the rules of the design documents in the code that must uphold them.
//
// A violation is a bug in Weir, and panics. A condition must therefore hold for every frame and file, however malformed:
// validate input first, and return an error. A condition that holds only if the other processes are correct belongs in
// the checkers of test/sim.
package invariant

import (
	"fmt"
	"testing"
)

// Costly is true in test binaries, which include the simulator. It guards each condition that takes more than a few
// comparisons to evaluate. Such a condition must neither allocate nor change any state.
var Costly = testing.Testing()

// Check panics unless a condition holds. rule is the id of the rule that requires it, as a string literal, so that
// test/lint can look it up.
func Check(holds bool, rule string) {
	if !holds {
		violate(rule, "")
	}
}

// Equal is Check for two values, which the panic reports.
func Equal[T comparable](got, want T, rule string) {
	if got != want {
		violate(rule, fmt.Sprintf(": got %v, want %v", got, want))
	}
}

// violate is not inlined, which keeps the failure path out of the callers.
//
//go:noinline
func violate(rule, detail string) {
	panic("invariant: rule " + rule + " is violated" + detail + "; report this as a bug in Weir")
}
