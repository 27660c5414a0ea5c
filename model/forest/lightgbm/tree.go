package lightgbm

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"strconv"

	"github.com/weir-ml/weir/model/forest"
)

// The bits of decision_type.
const (
	categoricalFlag = 1
	defaultLeftFlag = 2

	missingMask = 12
	missingNone = 0 // NaN counts as 0
	missingZero = 4 // NaN and 0 take the default direction
	missingNaN  = 8 // NaN takes the default direction
)

// readNodes returns the splits of a tree followed by its leaves, whose values it divides by divisor.
func readNodes(f *fields, divisor float64) ([]forest.Node, error) {
	numLeaves := f.int("num_leaves", 1, forest.MaxNodes/2)
	values := f.floats("leaf_value", numLeaves)
	if f.err != nil {
		return nil, f.err
	}
	numSplits := numLeaves - 1
	nodes := make([]forest.Node, numSplits+numLeaves)
	for i, value := range values {
		nodes[numSplits+i].Value = value / divisor
	}
	if numSplits == 0 {
		return nodes, nil
	}
	features := f.ints("split_feature", numSplits)
	thresholds := f.floats("threshold", numSplits)
	left := f.ints("left_child", numSplits)
	right := f.ints("right_child", numSplits)
	decisions := f.ints("decision_type", numSplits)
	gains := f.floats("split_gain", numSplits)
	covers := append(f.floats("internal_count", numSplits), f.floats("leaf_count", numLeaves)...)
	sets := readSets(f, numSplits)
	if f.err != nil {
		return nil, f.err
	}
	for i, cover := range covers {
		nodes[i].Cover = cover
	}
	child := func(index int32) int32 {
		if index < 0 { // the complement of a leaf's index
			return int32(numSplits) + min(^index, int32(numLeaves))
		}
		return index
	}
	nextSet := 0
	for i := range numSplits {
		n := &nodes[i]
		// LightGBM stores gains as float32, which overflows for large labels.
		n.Left, n.Right, n.Feature, n.Gain = child(left[i]), child(right[i]), features[i], min(gains[i], math.MaxFloat32)
		switch decision := decisions[i]; {
		case n.IsLeaf() || decision < 0 || decision >= missingMask:
			return nil, fmt.Errorf("split %d has an invalid child or decision_type", i)
		case decision&categoricalFlag == 0:
			setThreshold(n, thresholds[i], decision)
		case nextSet == len(sets) || thresholds[i] != float64(nextSet): // The splits use the sets in order.
			return nil, fmt.Errorf("split %d refers to the wrong set of categories", i)
		default:
			n.Categories, n.Threshold = sets[nextSet], math.Inf(-1) // The threshold applies if the set is empty.
			nextSet++
		}
	}
	return nodes, nil
}

func setThreshold(n *forest.Node, threshold float64, decision int32) {
	// LightGBM replaces an input within ZeroBand of 0 with 0. Moving the threshold out of that band has the same effect.
	switch {
	case threshold >= 0 && threshold < forest.ZeroBand:
		threshold = forest.ZeroBand
	case threshold < 0 && threshold >= -forest.ZeroBand:
		threshold = math.Nextafter(-forest.ZeroBand, -1)
	}
	n.Threshold, n.MissingLeft = threshold, decision&defaultLeftFlag != 0
	switch decision & missingMask {
	case missingNone:
		n.MissingLeft = threshold >= 0
	case missingZero:
		n.ZeroIsMissing = true
	case missingNaN:
	}
}

// readSets decodes the bitsets of a tree's category splits.
func readSets(f *fields, numSplits int) [][]int32 {
	numSets := f.int("num_cat", 0, numSplits)
	if numSets == 0 {
		return nil
	}
	bounds := f.ints("cat_boundaries", numSets+1)
	if f.err != nil {
		return nil
	}
	words := list(f, "cat_threshold", int(bounds[numSets]), func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 32) })
	if f.err != nil {
		return nil
	}
	sets := make([][]int32, numSets)
	for i := range sets {
		if bounds[i] < 0 || bounds[i] > bounds[i+1] || int(bounds[i+1]) > len(words) {
			f.err = errors.New("cat_boundaries is not in increasing order")
			return nil
		}
		for j, word := range words[bounds[i]:bounds[i+1]] {
			for ; word != 0; word &= word - 1 {
				sets[i] = append(sets[i], int32(32*j+bits.TrailingZeros64(word)))
			}
		}
	}
	return sets
}
