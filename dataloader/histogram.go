package dataloader

import (
	"math"
	"slices"
)

// Histogram describes the distribution of numbers or times in bins of equal width. It is computed from about a thousand
// evenly spaced records, so a share may be off by a percent or two.
type Histogram struct {
	// From and To are the outer edges of the first and last bins: numbers, or Unix times in seconds.
	From float64 `json:"from"`
	To   float64 `json:"to"`
	// Shares are the fractions of values in each bin. They may sum to less than 1: a few extreme values are excluded,
	// because they would squeeze all others into one bin.
	Shares []float64 `json:"shares"`
}

const (
	maxHistogramSample = 1024 // sample size of a histogram; smaller in wide tables
	minHistogramSample = 64
	maxBins            = 24
	tailFraction       = 0.01 // fraction of values at each end that may be excluded as extreme
)

// evenSample keeps an evenly spaced sample of a stream of values. When it is full, it drops every second value and
// doubles its stride.
type evenSample struct {
	values []float64
	limit  int
	stride int // distance between kept values
	seen   int
}

func (s *evenSample) add(x float64) {
	s.stride = max(s.stride, 1)
	s.seen++
	if (s.seen-1)%s.stride != 0 {
		return
	}
	s.values = append(s.values, x)
	if len(s.values) < max(s.limit, minHistogramSample) {
		return
	}
	kept := 0
	for i := 0; i < len(s.values); i += 2 {
		s.values[kept] = s.values[i]
		kept++
	}
	s.values = s.values[:kept]
	s.stride *= 2
}

// histogram returns nil if the sample is empty. If the values are integers in a small range, each bin covers the same
// number of integers.
func (s *evenSample) histogram(integers bool) *Histogram {
	if len(s.values) == 0 {
		return nil
	}
	sorted := slices.Sorted(slices.Values(s.values))
	last := len(sorted) - 1
	low, high := sorted[0], sorted[last]
	// Exclude a tail that extends farther than the inner range is wide.
	numTrimmed := int(math.Ceil(tailFraction * float64(last)))
	if innerRange := sorted[last-numTrimmed] - sorted[numTrimmed]; innerRange > 0 {
		if low < sorted[numTrimmed]-innerRange {
			low = sorted[numTrimmed]
		}
		if high > sorted[last-numTrimmed]+innerRange {
			high = sorted[last-numTrimmed]
		}
	}
	h := &Histogram{From: low, To: high}
	bins := maxBins
	switch {
	case integers && high-low < maxBins*maxBins: // In a wider range, unequal numbers of integers per bin are not visible.
		width := math.Ceil((high - low + 1) / maxBins)
		bins = int(math.Ceil((high - low + 1) / width))
		h.From, h.To = low-0.5, low-0.5+float64(float64(bins)*width)
	case low == high:
		bins = 1
	}
	h.Shares = make([]float64, bins)
	width := (h.To - h.From) / float64(bins)
	for _, x := range sorted {
		if x < low || x > high {
			continue
		}
		bin := 0
		if width > 0 {
			bin = min(int((x-h.From)/width), bins-1)
		}
		h.Shares[bin]++
	}
	for i := range h.Shares {
		h.Shares[i] /= float64(len(sorted))
	}
	return h
}
