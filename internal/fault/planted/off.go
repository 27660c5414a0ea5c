//go:build !planted

package planted

// Built reports whether this build supports planted bugs.
const Built = false

// Is reports whether a bug is enabled, which it never is in this build.
func Is(Bug) bool { return false }

// Plant panics, because it requires the build tag "planted".
func Plant(Bug) { panic("planted: build with -tags planted") }

// Restless reports whether the coordinators move partitions unnecessarily, as a stress test.
func Restless() bool { return false }
