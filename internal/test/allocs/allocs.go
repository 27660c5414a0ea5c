// Package allocs measures heap allocations. Decoder tests use it to check that memory use is proportional to the actual
// size of untrusted input, regardless of the lengths that the input claims. Start with Limit.
package allocs

import (
	"runtime/metrics"
	"testing"
)

// slack allows for fixed-size buffers and for allocations by other goroutines.
const slack = 1 << 20

// Limit calls decode and fails the test if it allocates more than factor times inputBytes, plus 1 MiB. Memory that is
// freed again still counts.
func Limit(tb testing.TB, inputBytes, factor int, decode func()) {
	tb.Helper()
	before := totalAllocated()
	decode()
	if got, limit := totalAllocated()-before, uint64(inputBytes*factor+slack); got > limit {
		tb.Errorf("decoding %d bytes allocated %d bytes, want at most %d", inputBytes, got, limit)
	}
}

// totalAllocated returns the number of bytes allocated since the process started.
func totalAllocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
