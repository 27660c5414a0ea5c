//go:build !linux

package raw

// PreferHugePages has an effect only on Linux.
func PreferHugePages[T any]([]T) {}
