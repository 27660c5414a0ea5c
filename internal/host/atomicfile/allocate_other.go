//go:build !linux

package atomicfile

import "os"

// Allocate gives an empty file its place on the disk, where the file system can. Here it never does.
func Allocate(*os.File, int64) error { return nil }
