// Package startgc postpones the first garbage collection of the process that imports it.
//
// The package initializers of the binary allocate more than the 4 MB at which the runtime first collects, and most of
// that memory stays in use. Collecting it delays every task and every command. Only the first collection is postponed,
// the memory limit still applies, and child processes inherit nothing.
//
// The package works by its initializer, because main runs too late. It must import only the standard library, so that it is
// initialized before the packages that allocate the most.
package startgc

import (
	"os"
	"runtime"
	"runtime/debug"
)

// startPercent makes the first collection start at a heap of about 16 MB, because the runtime scales its minimum with GOGC.
const startPercent = 400

func init() {
	if os.Getenv("GOGC") != "" {
		return
	}
	usual := debug.SetGCPercent(startPercent)
	// The first collection finds this object unreachable. It has a pointer, so the allocator does not combine it with others.
	runtime.AddCleanup(new(*byte), func(percent int) { debug.SetGCPercent(percent) }, usual)
}
