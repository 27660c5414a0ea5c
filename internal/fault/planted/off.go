//go:build !planted

package planted

// Built says whether bugs can be planted.
const Built = false

// Is reports whether a bug is planted.
func Is(Bug) bool { return false }

// Plant is for programs built with the tag "planted".
func Plant(Bug) { panic("planted: build with -tags planted") }

// Restless reports whether the coordinators move partitions without a reason.
func Restless() bool { return false }
