// Package allocs measures heap allocations. Tests of decoders use it: what comes from a file or from the network must
// not cost much more memory than it has bytes, whatever lengths it claims. Start with Limit.
package allocs

import (
	"runtime/metrics"
	"testing"
)

// slack is what a small input may cost: buffers of a fixed size, and what other goroutines take meanwhile.
const slack = 1 << 20

// Limit runs a decoder and fails the test if it takes more than times the bytes of its input, and a mebibyte, from the heap. What is
// freed meanwhile counts as well.
func Limit(tb testing.TB, inputBytes, times int, decode func()) {
	tb.Helper()
	before := taken()
	decode()
	if got, most := taken()-before, uint64(inputBytes*times+slack); got > most {
		tb.Errorf("%d bytes of input took %d bytes from the heap, at most %d are fair", inputBytes, got, most)
	}
}

// taken is the number of bytes that were allocated since the process began.
func taken() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
