package boost

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
)

const (
	// missingBin holds the missing values of a number, and the rare and unseen keys of a category.
	missingBin = 255
	// The sample that determines the bins has about sampleRows rows, or sampleValues values if that is less.
	sampleRows   = 100_000
	sampleValues = 20_000_000
	// minCategoryRows is how often a key must occur in the sample to get a bin.
	minCategoryRows = 2
)

// Survey derives a Problem from one pass over all training rows, in order. Its memory is bounded.
type Survey struct {
	config      Config
	rows, added int
	share       uint64 // the share of the rows that are sampled
	sample      Rows
	labels      labelSummary
	tallies     []tally // by category; nil unless Config.EncodesCategories
	tallied     int     // the total number of sums in tallies
}

// labelSummary describes the labels and weights of all training rows.
type labelSummary struct {
	low, high, sum    float64 // sum is weighted
	weight, maxWeight float64
	squares           float64 // weighted; only with tallies
	exposure          float64 // the weighted sum of Rows.exposure
	classWeights      []float64
}

// NewSurvey returns a survey of a training set with the given number of rows.
func NewSurvey(config Config, rows int) (*Survey, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	if rows < 1 || rows > math.MaxInt32 {
		return nil, fmt.Errorf("trees: the training set must have 1 to %d rows, got %d", math.MaxInt32, rows)
	}
	var tallies []tally
	for range config.Categories * one(config.EncodesCategories) {
		tallies = append(tallies, tally{index: make(map[uint64]int)})
	}
	return &Survey{
		config: config.withDefaults(), rows: rows, tallies: tallies,
		share:  uint64(min(sampleRows, sampleValues/config.features())) << 32 / uint64(rows),
		labels: labelSummary{low: math.Inf(1), high: math.Inf(-1), classWeights: make([]float64, config.Classes)},
	}, nil
}

// Add adds the next rows. The result does not depend on how the rows are divided among calls.
func (s *Survey) Add(rows Rows) error {
	if err := rows.check(s.config); err != nil {
		return err
	}
	l, random := &s.labels, newStream(s.config.Seed, forBins, 0)
	for i, label := range rows.Labels {
		y, w := float64(label), float64(rows.weight(i))
		l.low = min(l.low, y)
		l.high = max(l.high, y)
		l.maxWeight = max(l.maxWeight, w)
		l.sum += float64(w * y)
		l.weight += w
		exposure := rows.exposure(s.config.Offset, i)
		l.exposure += float64(w * exposure)
		if s.config.Classes > 0 {
			l.classWeights[int(label)] += w
		}
		if n := len(s.tallies); n > 0 {
			s.tallyRow(s.added+i, rows.Keys[i*n:][:n], y/exposure, float64(w*exposure))
		}
		if random.picks(s.added+i, s.share) {
			row := rows.Slice(i, i+1)
			s.sample.Numbers = append(s.sample.Numbers, row.Numbers...)
			s.sample.Keys = append(s.sample.Keys, row.Keys...)
			s.sample.Labels = append(s.sample.Labels, label)
			s.sample.Weights = append(s.sample.Weights, rows.weight(i))
		}
	}
	s.added += rows.Len()
	return nil
}

// Problem is a Config together with the values derived from the whole training set: the bins, the base scores and the
// fixed-point scales. It is immutable.
type Problem struct {
	config    Config
	rows      int
	edges     [][]float32 // per number, ascending: bin b holds the values in (edges[b-1], edges[b]]
	keys      [][]uint64  // per category: the key of each bin
	encodings []*encoding // per category: nil unless it takes the place of keys
	objective objective
}

// Finish returns the problem, after all rows were added.
func (s *Survey) Finish() (*Problem, error) {
	if s.added != s.rows {
		return nil, fmt.Errorf("trees: read %d of %d training rows", s.added, s.rows)
	}
	if s.labels.weight == 0 {
		return nil, errors.New("trees: all training rows have the weight 0; check the weight column")
	}
	c := s.config
	p := &Problem{config: c, rows: s.rows, objective: newObjective(c, s.labels, s.rows, s.sample)}
	var values, buffer []float32
	for f := range c.Numbers {
		values = values[:0]
		for i := f; i < len(s.sample.Numbers); i += c.Numbers {
			if x := s.sample.Numbers[i]; x == x {
				values = append(values, max(-math.MaxFloat32, min(x, math.MaxFloat32)))
			}
		}
		buffer = resize(buffer, len(values))
		radixSort(values, buffer)
		p.edges = append(p.edges, binEdges(values, c.Bins))
	}
	for f := range c.Categories {
		counts := map[uint64]int{}
		for i := f; i < len(s.sample.Keys); i += c.Categories {
			counts[s.sample.Keys[i]]++
		}
		maps.DeleteFunc(counts, func(_ uint64, n int) bool { return n < minCategoryRows })
		keys := slices.SortedFunc(maps.Keys(counts), func(a, b uint64) int {
			return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b))
		})
		var e *encoding
		unbinned := s.sample.Len()
		for _, key := range keys[:min(len(keys), c.Bins)] {
			unbinned -= counts[key]
		}
		if s.tallies != nil && len(s.tallies[f].keys) > c.Bins && float64(unbinned) > maxUnbinnedShare*float64(s.sample.Len()) {
			e, keys = s.encode(f), nil
		}
		p.keys = append(p.keys, slices.Clone(keys[:min(len(keys), c.Bins)]))
		p.encodings = append(p.encodings, e)
	}
	return p, nil
}

// radixSort sorts numbers, several times faster than slices.Sort. It overwrites a buffer of the same length.
func radixSort(values, buffer []float32) {
	for shift := 0; shift < 32; shift += 8 { // After an even number of passes, the result is in the caller's values.
		digit := func(x float32) uint8 { return uint8((rank(x) ^ math.MinInt32) >> shift) }
		var next [256]int
		for _, x := range values {
			next[digit(x)]++
		}
		start := 0
		for d, count := range next {
			next[d], start = start, start+count
		}
		for _, x := range values {
			d := digit(x)
			buffer[next[d]] = x
			next[d]++
		}
		values, buffer = buffer, values
	}
}

// binEdges divides sorted values into bins of about equal size, or one bin per distinct value if there are few.
func binEdges(sorted []float32, bins int) (edges []float32) {
	var ends []int // the ends of the runs of equal values
	for i := range sorted {
		if i+1 == len(sorted) || sorted[i] != sorted[i+1] {
			ends = append(ends, i+1)
		}
	}
	// A value that fills a bin by itself, such as the zero of a sparse column, does not count toward the size of the
	// other bins.
	isHeavy := func(run int) bool { return runLength(ends, run)*bins >= len(sorted) }
	lightRows, heavyRuns := 0, 0
	for run := range ends {
		if isHeavy(run) {
			heavyRuns++
		} else {
			lightRows += runLength(ends, run)
		}
	}
	filled := 0
	for run := 0; run+1 < len(ends) && len(edges)+1 < bins; run++ {
		if isHeavy(run) {
			heavyRuns--
		} else {
			filled += runLength(ends, run)
		}
		left := bins - len(edges)
		if len(ends)-run <= left || isHeavy(run) || isHeavy(run+1) || filled*(left-heavyRuns) >= lightRows {
			below, above := sorted[ends[run]-1], sorted[ends[run]]
			edge := float32((float64(below) + float64(above)) / 2)
			if edge >= above {
				edge = below
			}
			edges = append(edges, edge)
			lightRows, filled = lightRows-filled, 0
		}
	}
	return edges
}

func runLength(ends []int, run int) int {
	if run == 0 {
		return ends[0]
	}
	return ends[run] - ends[run-1]
}

// Config returns the configuration, with its defaults.
func (p *Problem) Config() Config { return p.config }

// bins returns the number of bins of a feature, not counting missingBin.
func (p *Problem) bins(feature int) int {
	if feature < p.config.Numbers {
		return len(p.edges[feature]) + 1
	}
	if e := p.encodings[feature-p.config.Numbers]; e != nil {
		return e.count
	}
	return len(p.keys[feature-p.config.Numbers])
}

// isUnordered reports whether a feature is split into sets of bins instead of at a threshold.
func (p *Problem) isUnordered(feature int) bool {
	return feature >= p.config.Numbers && p.encodings[feature-p.config.Numbers] == nil
}

// binner converts rows to bins.
type binner struct {
	encodings []*encoding
	edges     [][256]int32 // per number: the ranks of its edges, padded with the largest rank
	codes     []map[uint64]uint8
}

func newBinner(p *Problem) *binner {
	b := &binner{encodings: p.encodings, edges: make([][256]int32, len(p.edges))}
	for f, edges := range p.edges {
		for i := range b.edges[f] {
			b.edges[f][i] = math.MaxInt32
		}
		for i, edge := range edges {
			b.edges[f][i] = rank(edge)
		}
	}
	for _, keys := range p.keys {
		codes := make(map[uint64]uint8, len(keys))
		for bin, key := range keys {
			codes[key] = uint8(bin)
		}
		b.codes = append(b.codes, codes)
	}
	return b
}

// rank maps numbers to integers of the same order, which allows a binary search without branches.
func rank(x float32) int32 {
	bits := int32(math.Float32bits(x))
	sign := bits >> 31
	return (bits&math.MaxInt32 ^ sign) - sign
}

// searchEdges sets each bin, which must be 0, to the number of edges below a rank. The binary searches advance together,
// so that none waits for its previous step.
func searchEdges(bins []uint8, ranks []int32, edges *[256]int32) {
	bins = bins[:len(ranks)]
	for step := uint8(128); step > 0; step >>= 1 {
		for i, r := range ranks {
			bins[i] += step & uint8((int64(edges[bins[i]+step-1])-int64(r))>>63)
		}
	}
}

// appendTo appends the bins of at most blockRows rows to one column per feature. foldOf returns the fold of a row.
func (b *binner) appendTo(columns [][]uint8, rows Rows, foldOf func(i int) int) {
	var ranks [blockRows]int32
	for f := range b.edges {
		var bins [blockRows]uint8
		for i := range rows.Len() {
			ranks[i] = rank(rows.Numbers[i*len(b.edges)+f])
		}
		searchEdges(bins[:], ranks[:rows.Len()], &b.edges[f])
		for i := range rows.Len() {
			if x := rows.Numbers[i*len(b.edges)+f]; x != x {
				bins[i] = missingBin
			}
		}
		columns[f] = append(columns[f], bins[:rows.Len()]...)
	}
	for c, codes := range b.codes {
		f := len(b.edges) + c
		if e := b.encodings[c]; e != nil {
			for i := range rows.Len() {
				columns[f] = append(columns[f], e.bin(rows.Keys[i*len(b.codes)+c], foldOf(i)))
			}
			continue
		}
		for i := c; i < len(rows.Keys); i += len(b.codes) {
			bin, ok := codes[rows.Keys[i]]
			if !ok {
				bin = missingBin
			}
			columns[f] = append(columns[f], bin)
		}
	}
}
