// Package cores spreads work across the CPUs of a task. Each is for an occasional pass over memory, and Team for the phases
// of every training step.
package cores

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// minValues is the least work for which waking another thread pays off: about a millisecond.
const minValues = 2 << 20

// For returns the number of threads for some items that together read the given number of float32 values.
func For(items, values int) int {
	if useful := min(items, values/minValues); useful > 1 {
		return min(useful, runtime.GOMAXPROCS(0))
	}
	return 1
}

// Each calls do for every item, and returns when all calls have. Calls with the same thread are never concurrent.
func Each(threads, items int, do func(thread, item int)) {
	var taken atomic.Int64
	work := func(thread int) {
		for {
			item := int(taken.Add(1)) - 1
			if item >= items {
				return
			}
			do(thread, item)
		}
	}
	var running sync.WaitGroup
	for thread := 1; thread < threads; thread++ {
		running.Go(func() { work(thread) })
	}
	work(0)
	running.Wait()
}
