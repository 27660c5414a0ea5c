//go:build !linux

package atomicfile

import "os"

// Allocate does nothing, because preallocation is implemented only on Linux.
func Allocate(*os.File, int64) error { return nil }
