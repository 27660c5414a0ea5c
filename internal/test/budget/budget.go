// Package budget reduces the slowest tests in a quick run, such as that of 'make test'. A quick run has the flag -short
// and is not in CI. CI passes that flag too, because it also selects the end-to-end tests and the number of rapid's
// checks, but runs these tests at full size.
//
// Package soak is the counterpart for sizes that are too large for CI.
package budget

import (
	"os"
	"testing"
)

// IsQuick reports whether this is a quick run. It must not be called before the flags are parsed.
func IsQuick() bool { return testing.Short() && os.Getenv("CI") != "true" }

// Size returns quick in a quick run, and full otherwise.
func Size[T any](quick, full T) T {
	if IsQuick() {
		return quick
	}
	return full
}

// FullOnly skips a test in a quick run.
func FullOnly(t testing.TB) {
	t.Helper()
	if IsQuick() {
		t.Skip("too slow for a quick run; omit -short, or set CI=true")
	}
}
