package drift

import (
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
)

const (
	// SampleRecords is the size of the training sample. Its sampling error adds about 0.001 to a PSI.
	SampleRecords = 10_000
	// MaxNumbers and MaxCategories bound the columns of a baseline, which is part of every copy of the model's schema.
	MaxNumbers    = 256
	MaxCategories = 64
	// maxQuantileBins is the number of equally populated bins for the values that have no dedicated bin.
	maxQuantileBins = 10
	// minBinCount is the smallest average count of the quantile bins. It applies if few values lack a dedicated bin,
	// because the G-test is unreliable for nearly empty bins.
	minBinCount = 10
	// A category has bins for up to maxKeys of its most frequent values, provided that each has a share of minKeyShare
	// and occurs minKeyCount times. Rarer values would be selected by chance, and would then appear to have become less
	// frequent.
	maxKeys     = 20
	minKeyShare = 0.01
	minKeyCount = 10
)

// Sampler keeps a uniform sample of the records added to it (reservoir sampling, Vitter's Algorithm R). The sample
// depends only on the records and their order. The zero value is ready to use.
type Sampler struct {
	seen    uint64
	random  rand.PCG
	numbers [][]float32 // by record
	keys    [][]uint64
}

// Next counts a record and returns buffers for its values, or ok == false if it is not sampled. The caller fills both
// slices. Their lengths must be the same in all calls.
func (s *Sampler) Next(numNumbers, numKeys int) (numbers []float32, keys []uint64, ok bool) {
	slot := s.seen
	s.seen++
	if slot < SampleRecords {
		s.numbers = append(s.numbers, make([]float32, numNumbers))
		s.keys = append(s.keys, make([]uint64, numKeys))
	} else {
		slot = s.random.Uint64() % s.seen
		if slot >= SampleRecords {
			return nil, nil, false
		}
	}
	return s.numbers[slot], s.keys[slot], true
}

// SamplerState is the content of a Sampler, in a form that can be stored.
type SamplerState struct {
	Seen    uint64
	Random  *rand.PCG
	Numbers [][]float32
	Keys    [][]uint64
}

// State returns the content of s, which it shares.
func (s *Sampler) State() SamplerState { return SamplerState{s.seen, &s.random, s.numbers, s.keys} }

// Restore makes s continue from a state.
func (s *Sampler) Restore(state SamplerState) {
	*s = Sampler{seen: state.Seen, numbers: state.Numbers, keys: state.Keys}
	if state.Random != nil {
		s.random = *state.Random
	}
}

// nonMissing returns the non-missing values of numeric column i in ascending order.
func (s *Sampler) nonMissing(i int) []float32 {
	values := make([]float32, 0, len(s.numbers))
	for _, record := range s.numbers {
		if x := record[i]; x == x {
			values = append(values, x)
		}
	}
	slices.Sort(values)
	return values
}

// Number returns the distribution of numeric column i.
func (s *Sampler) Number(name string, i int) Column {
	c := Column{Name: name}
	if values := s.nonMissing(i); len(values) > 0 {
		c.Edges = binEdges(values)
	}
	c.Counts = make([]uint64, len(c.Edges)+2)
	for _, record := range s.numbers {
		c.Counts[c.NumberBin(record[i])]++
	}
	return c
}

// Median returns the upper median of numeric column i. ok is false if all its values are missing.
func (s *Sampler) Median(i int) (median float32, ok bool) {
	values := s.nonMissing(i)
	if len(values) == 0 {
		return 0, false
	}
	return values[len(values)/2], true
}

// binEdges divides ascending values into bins. A point mass, which is a value that would fill more than one quantile,
// gets its own bin. The quantiles are those of the remaining values, so a mostly zero column has bins for its nonzero
// values.
func binEdges(values []float32) []float32 {
	edges := []float32{math.Nextafter32(values[0], -math.MaxFloat32)}
	var rest []float32
	for start, end := 0, 0; start < len(values); start = end {
		for end < len(values) && values[end] == values[start] {
			end++
		}
		if (end-start)*maxQuantileBins > len(values) {
			edges = append(edges, values[max(start-1, 0)], values[start])
		} else {
			rest = append(rest, values[start:end]...)
		}
	}
	bins := maxQuantileBins
	if len(rest) < len(values) {
		bins = binsFor(len(rest))
	}
	for k := 1; k <= bins && len(rest) > 0; k++ { // the smallest value that at least k/bins of the rest do not exceed
		edges = append(edges, rest[(k*len(rest)+bins-1)/bins-1])
	}
	slices.Sort(edges)
	return slices.Compact(edges)
}

// binsFor returns the number of bins for n records whose values have no dedicated bin.
func binsFor(n int) int { return max(1, min(n/minBinCount, maxQuantileBins)) }

// Category returns the distribution of categorical column i. missing lists the keys of missing values. If countKeys is
// false, only the missing rate is recorded.
func (s *Sampler) Category(name, category string, i int, missing []uint64, countKeys bool) Column {
	c := Column{Name: name, Category: category}
	counts, otherCount := make(map[uint32]int), 0
	for _, record := range s.keys {
		if countKeys && !slices.Contains(missing, record[i]) {
			counts[uint32(record[i])]++
			otherCount++
		}
	}
	minCount := max(minKeyCount, int(minKeyShare*float64(len(s.keys))))
	maps.DeleteFunc(counts, func(_ uint32, n int) bool { return n < minCount })
	c.Keys = slices.SortedFunc(maps.Keys(counts), func(a, b uint32) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	c.Keys = c.Keys[:min(len(c.Keys), maxKeys)]
	slices.Sort(c.Keys)
	for _, key := range c.Keys {
		otherCount -= counts[key]
	}
	c.Counts = make([]uint64, len(c.Keys)+binsFor(otherCount)+1)
	for _, record := range s.keys {
		if slices.Contains(missing, record[i]) {
			c.Counts[c.MissingBin()]++
		} else {
			c.Counts[c.KeyBin(record[i])]++
		}
	}
	return c
}

// Moments returns the mean and standard deviation of numeric column i, or nil if it is constant.
func (s *Sampler) Moments(i int) *Moments {
	values := s.nonMissing(i)
	var sum, sumSquares float64
	for _, x := range values {
		sum += float64(x)
	}
	mean := sum / float64(len(values))
	for _, x := range values {
		d := float64(x) - mean
		sumSquares += float64(d * d) // The conversion prevents a fused multiply-add, so all machines store the same bits.
	}
	if !(sumSquares > 0) {
		return nil
	}
	return &Moments{Mean: mean, Deviation: math.Sqrt(sumSquares / float64(len(values)))}
}
