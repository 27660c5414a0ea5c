package boost

import (
	"math"
	"slices"
)

// A category with more values than bins is binned by the mean label of each value, and then split like a number
// (Micci-Barreca 2001). A training row gets the mean of the other folds, because its own label would make the feature
// look better than it is. Every replica surveys the same rows in the same order, so all derive the same bins (GB1).
const (
	folds = 5
	// A category is encoded if more than this fraction of its rows have a value without a bin.
	maxUnbinnedShare = 0.05
	// MaxCategoryValues limits the values of one category. Values that first occur after the limit is reached count as missing.
	MaxCategoryValues = 1 << 18
	// maxTallies limits the sums of all categories to 128 MiB. Values that first occur after this limit is reached also
	// count as missing.
	maxTallies = 1 << 24
	// The prior of a mean has the weight of minPriorRows to maxPriorRows rows.
	minPriorRows, maxPriorRows = 0.5, 100
)

// tally sums the labels of the values of one category.
type tally struct {
	index map[uint64]int
	keys  []uint64 // in order of first occurrence
	// sums holds, for each key and fold, the weight and then the weighted sum of each output's label.
	sums []float64
}

// tallyRow adds a training row to the tallies of its categories. With an offset, y is a rate, and w includes the exposure.
func (s *Survey) tallyRow(row int, keys []uint64, y, w float64) {
	width, output, fold := 1+s.config.outputs(), 0, s.config.foldOf(row)
	if s.config.Classes > 2 {
		output, y = int(y), 1
	}
	s.labels.squares += float64(w * y * y)
	for c, key := range keys {
		t := &s.tallies[c]
		i, ok := t.index[key]
		if !ok {
			i = len(t.keys)
			if i == MaxCategoryValues || s.tallied >= maxTallies {
				continue
			}
			t.index[key], t.keys, t.sums = i, append(t.keys, key), append(t.sums, make([]float64, folds*width)...)
			s.tallied += folds * width
		}
		sums := t.sums[(i*folds+fold)*width:]
		sums[0] += w
		sums[1+output] += float64(w * y)
	}
}

func (c Config) foldOf(row int) int { return int(newStream(c.Seed, forFolds, 0).at(row) % folds) }

// allFolds stands for the fold of a row that is not trained on.
const allFolds = folds

// without sets dst to the sums of key i in all folds but one.
func (t *tally) without(dst []float64, i, fold int) {
	clear(dst)
	for f := range folds {
		if f == fold {
			continue
		}
		for j, x := range t.sums[(i*folds+f)*len(dst):][:len(dst)] {
			dst[j] += x
		}
	}
}

// encoding holds the bins of an encoded category.
type encoding struct {
	index map[uint64]int
	keys  []uint64
	bins  [][folds + 1]uint8 // by key, and by the fold of the row
	count int                // the number of bins
}

// bin returns the bin of a key in a row of the given fold.
func (e *encoding) bin(key uint64, fold int) uint8 {
	if i, ok := e.index[key]; ok {
		return e.bins[i][fold]
	}
	return missingBin
}

// codes returns the keys that have a bin outside of training, and those bins.
func (e *encoding) codes() (keys []uint64, codes []int32) {
	for i, key := range e.keys {
		if bin := e.bins[i][allFolds]; bin != missingBin {
			keys, codes = append(keys, key), append(codes, int32(bin))
		}
	}
	return keys, codes
}

// encode derives the encoding of a category.
func (s *Survey) encode(category int) *encoding {
	t, means := &s.tallies[category], s.meanLabels()
	prior, sums := s.priorWeight(t, means), make([]float64, 1+len(means))
	// score is the smoothed distance from the overall mean. With several classes, values are ordered by the class with
	// the largest distance.
	score := func(i, fold int) float32 {
		t.without(sums, i, fold)
		if sums[0] == 0 {
			return float32(math.NaN())
		}
		best, distance := 0, math.Inf(-1)
		for output, mean := range means {
			if d := (sums[1+output] - float64(mean*sums[0])) / (sums[0] + prior); d > distance {
				best, distance = output, d
			}
		}
		return float32(float64(best) + distance)
	}
	var sample []float32 // a sample of the scores as training rows have them, so that they fill every bin
	for at := category; at < len(s.sample.Keys); at += s.config.Categories {
		if i, ok := t.index[s.sample.Keys[at]]; ok {
			sample = append(sample, score(i, len(sample)%folds))
		}
	}
	sample = slices.DeleteFunc(sample, func(x float32) bool { return x != x })
	slices.Sort(sample)
	var edges []float32
	for class := 1; class < min(len(means), s.config.Bins); class++ { // No bin mixes two classes.
		edges = append(edges, math.Nextafter32(float32(class), 0))
	}
	edges = append(edges, binEdges(sample, s.config.Bins-len(edges))...)
	slices.Sort(edges)
	e := &encoding{index: t.index, keys: t.keys, bins: make([][folds + 1]uint8, len(t.keys)), count: len(edges) + 1}
	for i := range e.bins {
		for fold := range e.bins[i] {
			e.bins[i][fold] = missingBin
			if x := score(i, fold); x == x {
				bin, _ := slices.BinarySearch(edges, x)
				e.bins[i][fold] = uint8(bin)
			}
		}
	}
	return e
}

// meanLabels returns the weighted mean of each output's label.
func (s *Survey) meanLabels() []float64 {
	sums := []float64{s.labels.sum}
	if s.config.Classes > 2 {
		sums = slices.Clone(s.labels.classWeights)
	}
	for i := range sums {
		sums[i] /= s.labels.exposure
	}
	return sums
}

// priorWeight returns the weight that pulls the mean of a value toward the overall mean. It is the label's variance
// within values divided by its variance between values, both estimated by an analysis of variance.
func (s *Survey) priorWeight(t *tally, means []float64) float64 {
	total := s.labels.squares
	between := 0.0
	sums := make([]float64, 1+len(means))
	for _, mean := range means {
		total -= float64(s.labels.exposure * mean * mean)
	}
	for i := range t.keys {
		t.without(sums, i, allFolds)
		for output, mean := range means {
			d := sums[1+output] - float64(mean*sums[0])
			if sums[0] > 0 {
				between += d * d / sums[0]
			}
		}
	}
	within := max(total-between, 0) / float64(max(s.rows-len(t.keys), 1))
	rows := float64(maxPriorRows)
	if signal := between - float64(float64(len(t.keys)-1)*within); signal > 0 {
		rows = max(minPriorRows, min(within*float64(s.rows)/signal, maxPriorRows))
	}
	return rows * s.labels.exposure / float64(s.rows)
}
