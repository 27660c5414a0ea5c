package traffic

import (
	"math/bits"
	"time"
)

// Times is a latency histogram. The first bucket is for latencies below 128 µs, each doubling after that has four
// buckets of equal width, and the last is for 67 s and above.
type Times [timesLength]uint64

const (
	timesFirst   = 7 // 2^7 µs
	timesOctaves = 19
	timesLength  = 1 + 4*timesOctaves + 1
)

// TimesIndex returns the bucket for a latency.
func TimesIndex(d time.Duration) int {
	micros := uint64(max(d.Microseconds(), 0))
	octave := bits.Len64(micros) - 1 - timesFirst
	switch {
	case octave < 0:
		return 0
	case octave >= timesOctaves:
		return timesLength - 1
	}
	return 1 + 4*octave + int(micros>>(octave+timesFirst-2)&3)
}

// timesBound returns the upper bound of a bucket.
func timesBound(i int) time.Duration {
	octave, quarter := i/4, i%4
	return time.Duration(4+quarter) << (octave + timesFirst - 2) * time.Microsecond
}

// Add adds the bucket counts from a gateway's report, which may omit trailing zeros.
func (t *Times) Add(counts []uint64) {
	for i, n := range counts {
		t[min(i, timesLength-1)] += n
	}
}

// Count returns the number of requests.
func (t *Times) Count() (n uint64) {
	for _, c := range t {
		n += c
	}
	return n
}

// Quantile returns an upper bound for the q-quantile that is at most 25% too high, or 0 if there are no requests.
func (t *Times) Quantile(q float64) time.Duration {
	total := t.Count()
	if total == 0 {
		return 0
	}
	var cumulative uint64
	for i, n := range t {
		cumulative += n
		if float64(cumulative) >= q*float64(total) {
			return timesBound(i)
		}
	}
	return timesBound(timesLength - 1)
}

// countAbove returns the number of requests in the buckets entirely above limit.
func (t *Times) countAbove(limit time.Duration) (n uint64) {
	for _, c := range t[TimesIndex(limit)+1:] {
		n += c
	}
	return n
}
