//go:build !linux

package cores

import "runtime"

// yield lets other goroutines run. Only Linux is asked to run another process.
func yield() { runtime.Gosched() }
