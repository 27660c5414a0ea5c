package dataloader

import (
	"math"
	"testing"
)

func sampleOf(n int, value func(i int) float64) *evenSample {
	s := &evenSample{limit: maxHistogramSample}
	for i := range n {
		s.add(value(i))
	}
	return s
}

func TestHistogram(t *testing.T) {
	for name, c := range map[string]struct {
		sample   *evenSample
		integers bool
		from, to float64
		bins     int
	}{
		"one bin per integer in a small range": {sampleOf(100_000, func(i int) float64 { return float64(i % 5) }), true, -0.5, 4.5, 5},
		"equal number of integers per bin":     {sampleOf(900, func(i int) float64 { return float64(20 + i%40) }), true, 19.5, 59.5, 20},
		"many numbers":                         {sampleOf(1000, func(i int) float64 { return float64(i) }), true, 0, 999, maxBins},
		"one value":                            {sampleOf(10, func(int) float64 { return 2.5 }), false, 2.5, 2.5, 1},
		"one extreme value": {sampleOf(900, func(i int) float64 {
			if i == 7 {
				return 1e12
			}
			return float64(i % 100)
		}), false, 0, 99, maxBins},
	} {
		h := c.sample.histogram(c.integers)
		if h.From != c.from || h.To != c.to || len(h.Shares) != c.bins {
			t.Errorf("%s: %+v", name, h)
		}
		sum := 0.0
		for _, share := range h.Shares {
			sum += share
		}
		if sum > 1+1e-9 || sum < 0.95 {
			t.Errorf("%s: the shares add up to %v", name, sum)
		}
	}
	if h := new(evenSample).histogram(false); h != nil {
		t.Errorf("without values: %+v", h)
	}
}

// If half of the values are 1, so are about half of the sampled values.
func TestEvenSampleIsUnbiased(t *testing.T) {
	s := sampleOf(100_000, func(i int) float64 { return float64(i / 50_000) })
	ones := 0.0
	for _, x := range s.values {
		ones += x
	}
	if n := len(s.values); n < maxHistogramSample/2 || n > maxHistogramSample || math.Abs(ones/float64(n)-0.5) > 0.01 {
		t.Errorf("%v of %d values", ones, n)
	}
}
